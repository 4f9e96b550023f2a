//! The types of the variables of admission.
use crate::Type;
use crate::decl::{Decl, Kind, Order};
use std::sync::Arc;

/// The type of a variable. As upstream, objects become `dyn`.
pub(super) fn declare(output: &Type) -> Decl {
    Decl::new(match output {
        Type::Bool => Kind::Bool,
        Type::Int => Kind::Int,
        Type::Double => Kind::Double,
        Type::String => Kind::String,
        Type::Bytes => Kind::Bytes,
        Type::Duration => Kind::Duration,
        Type::Timestamp => Kind::DateTime,
        Type::List(of) => return list(declare(of)),
        Type::Map(entry) if matches!(entry.0, Type::String) => return map(declare(&entry.1)),
        _ => Kind::Any,
    })
}

fn string() -> Decl {
    Decl::new(Kind::String)
}

fn list(of: Decl) -> Decl {
    Decl::new(Kind::List {
        of: Arc::new(of),
        order: Order::Matters,
    })
}

fn map(of: Decl) -> Decl {
    Decl::new(Kind::Map(Arc::new(of)))
}

/// An object with the string fields `strings`, and `others`.
fn object(name: &str, strings: &[&'static str], others: Vec<(&'static str, Decl)>) -> Decl {
    let strings = strings.iter().map(|field| (*field, string()));
    Decl::object(&format!("kubernetes.{name}"), strings.chain(others))
}

pub(super) fn request() -> Decl {
    let kind = object("GroupVersionKind", &["group", "version", "kind"], vec![]);
    let resource = object("GroupVersionResource", &["group", "version", "resource"], vec![]);
    let user = vec![("groups", list(string())), ("extra", map(list(string())))];
    let others = vec![
        ("kind", kind.clone()),
        ("requestKind", kind),
        ("resource", resource.clone()),
        ("requestResource", resource),
        ("userInfo", object("UserInfo", &["username", "uid"], user)),
        ("dryRun", Decl::new(Kind::Bool)),
        ("options", Decl::new(Kind::Any)),
    ];
    let strings = ["name", "namespace", "operation", "subResource", "requestSubResource"];
    object("AdmissionRequest", &strings, others)
}

pub(super) fn namespace() -> Decl {
    let metadata = vec![
        ("labels", map(string())),
        ("annotations", map(string())),
        ("finalizers", list(string())),
        ("creationTimestamp", Decl::new(Kind::DateTime)),
        ("deletionTimestamp", Decl::new(Kind::DateTime)),
        ("deletionGracePeriodSeconds", Decl::new(Kind::Int)),
        ("generation", Decl::new(Kind::Int)),
    ];
    let names = ["name", "generateName", "namespace", "UID", "resourceVersion"];
    let metadata = object("NamespaceMetadata", &names, metadata);
    let spec = object("NamespaceSpec", &[], vec![("finalizers", list(string()))]);
    let time = vec![("lastTransitionTime", Decl::new(Kind::DateTime))];
    let condition = object("NamespaceCondition", &["type", "status", "reason", "message"], time);
    let status = object("NamespaceStatus", &["phase"], vec![("conditions", list(condition))]);
    object(
        "Namespace",
        &[],
        vec![("metadata", metadata), ("spec", spec), ("status", status)],
    )
}
