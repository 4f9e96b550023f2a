//! Access checks: `authorizer.group('').resource('pods').check('get').allowed()`.
//!
//! The functions only build a [`Check`]. The host of the run answers it.
use super::Row;
use crate::types::Native;
use crate::value::{Error, Evaluated, Value};
use keelson_machinery::names::{dns_label, dns_subdomain};
use std::sync::Arc;

/// A question to the authorizer. Its strings are shared, because every step of the builder copies it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Check {
    /// Namespace and name of the ServiceAccount to ask for, instead of the request's user.
    pub service_account: Option<(Arc<str>, Arc<str>)>,
    pub verb: Arc<str>,
    /// Empty in a check of a resource.
    pub path: Arc<str>,
    pub group: Arc<str>,
    pub resource: Arc<str>,
    pub subresource: Arc<str>,
    pub namespace: Arc<str>,
    pub name: Arc<str>,
    pub field_selector: Arc<str>,
    pub label_selector: Arc<str>,
}

/// The answer to a [`Check`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decision {
    pub allowed: bool,
    pub reason: Arc<str>,
    /// Empty unless the authorizer failed.
    pub error: Arc<str>,
}

/// The field of `authorizer` that holds a check of the request's own resource.
pub const REQUEST_RESOURCE: &str = "requestResource";

pub(super) const ROWS: &[Row] = &[
    (
        "serviceAccount",
        "",
        ".(Authorizer, string, string) -> Authorizer",
        service_account,
    ),
    ("path", "", ".(Authorizer, string) -> PathCheck", |a| {
        not_blank(a, "path")?;
        set(a, Native::PathCheck, |c| &mut c.path)
    }),
    ("group", "", ".(Authorizer, string) -> GroupCheck", |a| {
        set(a, Native::GroupCheck, |c| &mut c.group)
    }),
    ("resource", "", ".(GroupCheck, string) -> ResourceCheck", |a| {
        not_blank(a, "resource")?;
        narrow(a, |c| &mut c.resource)
    }),
    ("subresource", "", NARROW, |a| narrow(a, |c| &mut c.subresource)),
    ("namespace", "", NARROW, |a| narrow(a, |c| &mut c.namespace)),
    ("name", "", NARROW, |a| narrow(a, |c| &mut c.name)),
    ("fieldSelector", "", NARROW, |a| narrow(a, |c| &mut c.field_selector)),
    ("labelSelector", "", NARROW, |a| narrow(a, |c| &mut c.label_selector)),
    (
        "check",
        "",
        ".(PathCheck, string) | .(ResourceCheck, string) -> Decision",
        |a| set(a, Native::Decision, |c| &mut c.verb),
    ),
    ("allowed", "", ".(Decision) -> bool", |a| {
        read(a, |d| Value::Bool(d.allowed))
    }),
    ("reason", "", ".(Decision) -> string", |a| {
        read(a, |d| Value::text(d.reason.clone()))
    }),
    ("errored", "", ".(Decision) -> bool", |a| {
        read(a, |d| Value::Bool(!d.error.is_empty()))
    }),
    ("error", "", ".(Decision) -> string", |a| {
        read(a, |d| Value::text(d.error.clone()))
    }),
];
const NARROW: &str = ".(ResourceCheck, string) -> ResourceCheck";

type Field = fn(&mut Check) -> &mut Arc<str>;

fn set<'a>(args: &[Value<'a>], result: Native, field: Field) -> Evaluated<'a> {
    let [Value::Check(stage, before), Value::String(text)] = args else {
        return Err(Error::NO_OVERLOAD);
    };
    crate::work::take_bytes(text.len())?;
    let mut check = match stage {
        // The authorizer carries the request's resource, which a new check must not inherit.
        Native::Authorizer => Check {
            service_account: before.service_account.clone(),
            ..Check::default()
        },
        _ => (**before).clone(),
    };
    *field(&mut check) = Arc::from(&**text);
    Ok(Value::Check(result, Arc::new(check)))
}

fn narrow<'a>(args: &[Value<'a>], field: Field) -> Evaluated<'a> {
    set(args, Native::ResourceCheck, field)
}

fn not_blank(args: &[Value], what: &str) -> Result<(), Error> {
    match args.get(1).ok_or(Error::NO_OVERLOAD)?.as_str()?.trim() {
        "" => Err(Error::new(format!("{what} must not be empty"))),
        _ => Ok(()),
    }
}

fn service_account<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    let [
        Value::Check(Native::Authorizer, before),
        Value::String(namespace),
        Value::String(name),
    ] = &*args
    else {
        return Err(Error::NO_OVERLOAD);
    };
    if !dns_subdomain(name).is_empty() {
        return Err(Error::new("Invalid service account name"));
    }
    if !dns_label(namespace).is_empty() {
        return Err(Error::new("Invalid service account namespace"));
    }
    let check = Check {
        service_account: Some((Arc::from(&**namespace), Arc::from(&**name))),
        ..(**before).clone()
    };
    Ok(Value::Check(Native::Authorizer, Arc::new(check)))
}

fn read<'a>(args: &[Value<'a>], get: fn(&Decision) -> Value<'a>) -> Evaluated<'a> {
    match args {
        [Value::Decision(decision)] => Ok(get(decision)),
        _ => Err(Error::NO_OVERLOAD),
    }
}
