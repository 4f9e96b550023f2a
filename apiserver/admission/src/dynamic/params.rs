//! The parameter objects of policies, and who may refer to them.
use super::review::Review;
use super::{Dynamic, GROUP, matching};
use crate::Request;
use keelson_api_common::Attributes;
use keelson_kinds::Kind;
use keelson_kinds::objects::Served;
use keelson_machinery::labels::Selector;
use keelson_machinery::status::{ApiError, FieldError};
use keelson_machinery::tree::{same, text};
use serde_json::Value;
use std::sync::Arc;

pub struct ParamKind {
    group: String,
    version: String,
    kind: String,
}

impl ParamKind {
    pub fn new(spec: &Value) -> Option<Self> {
        let api_version = spec["apiVersion"].as_str()?;
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        Some(ParamKind {
            group: group.to_owned(),
            version: version.to_owned(),
            kind: text(&spec["kind"]).to_owned(),
        })
    }

    pub fn resolve<'a>(&self, catalogue: &'a dyn Served) -> Result<&'a Arc<Kind>, String> {
        let ParamKind { group, version, kind } = self;
        let found = catalogue
            .in_group(group)
            .into_iter()
            .find(|served| served.version == *version && served.kind == *kind);
        found
            .ok_or_else(|| format!("failed to find resource referenced by paramKind: '{group}/{version}, Kind={kind}'"))
    }
}

pub struct ParamRef {
    name: String,
    namespace: String,
    selector: Result<Selector, String>,
    is_required: bool,
}

impl ParamRef {
    pub fn new(spec: &Value) -> Option<Self> {
        spec.is_object().then(|| ParamRef {
            name: text(&spec["name"]).to_owned(),
            namespace: text(&spec["namespace"]).to_owned(),
            selector: matching::selector(&spec["selector"]),
            is_required: spec["parameterNotFoundAction"] == "Deny",
        })
    }

    /// Reads the objects from the watch cache.
    pub async fn collect(&self, review: &Review<'_>, kind: &Arc<Kind>) -> Result<Vec<Value>, String> {
        let namespace = match (kind.namespaced, self.namespace.as_str(), review.request.namespace) {
            (true, "", "") => {
                Err("cannot use namespaced paramRef in policy binding that matches cluster-scoped resources")
            }
            (true, "", namespace) | (true, namespace, _) => Ok(namespace),
            (false, "", _) => Ok(""),
            (false, ..) => Err("paramRef.namespace must not be provided for a cluster-scoped `paramKind`"),
        };
        let caches = review.dynamic.caches().map_err(|e| e.message)?;
        let found = caches
            .select(kind, namespace?, &self.name, self.selector.clone()?)
            .await
            .map_err(|e| e.message)?;
        if found.is_empty() && self.is_required {
            return Err("no params found for policy binding with `Deny` parameterNotFoundAction".into());
        }
        Ok(found)
    }
}

/// Whoever points a policy or a binding at parameters must be allowed to read them, since messages can reveal them.
pub async fn authorize(dynamic: &Dynamic, r: &Request<'_>, object: &Value) -> Result<(), ApiError> {
    let (spec, old) = (&object["spec"], &r.old.unwrap_or(&Value::Null)["spec"]);
    let policies = r
        .resource
        .plural
        .strip_suffix("policybindings")
        .map(|start| format!("{start}policies"));
    let field = if policies.is_some() { "paramRef" } else { "paramKind" };
    if !spec[field].is_object() || (same(&spec[field], &old[field]) && spec["policyName"] == old["policyName"]) {
        return Ok(());
    }
    let caches = dynamic.caches()?;
    let catalogue = caches.served();
    let is_policy =
        |kind: &&Arc<Kind>| kind.version == r.resource.version && Some(&*kind.plural) == policies.as_deref();
    let policy = match catalogue.in_group(GROUP).into_iter().find(is_policy) {
        Some(kind) => match caches.read(kind, text(&spec["policyName"])).await {
            Err(error) if error.code == 404 => Value::Null,
            found => found?,
        },
        None => object.clone(),
    };
    let (name, namespace) = match field {
        "paramRef" => (text(&spec[field]["name"]), text(&spec[field]["namespace"])),
        _ => ("*", "*"),
    };
    // What is not known yet could be anything.
    let kind = ParamKind::new(&policy["spec"]["paramKind"]);
    let resolved = kind.as_ref().and_then(|kind| kind.resolve(&*catalogue).ok());
    let asked = Attributes {
        user: r.user.clone(),
        verb: if name.is_empty() { "list" } else { "get" }.into(),
        group: kind.as_ref().map_or("*", |kind| &kind.group).into(),
        version: kind.as_ref().map_or("*", |kind| &kind.version).into(),
        resource: resolved.map_or("*", |kind| &kind.plural).into(),
        namespace: namespace.into(),
        name: name.into(),
        is_resource: true,
        ..Attributes::default()
    };
    if dynamic.authorizer.authorize(&asked).await.is_allowed() {
        return Ok(());
    }
    let (user, verb) = (&r.user.name, &asked.verb);
    let why = match (field, resolved) {
        ("paramRef", Some(_)) => format!("does not have {verb:?} permission on the object referenced by paramRef"),
        ("paramRef", None) => format!("does not have {verb:?} permission for all groups, versions and resources"),
        _ => format!(
            "must have {verb:?} permission on all objects of the referenced paramKind (kind={}, apiVersion={})",
            text(&spec[field]["kind"]),
            text(&spec[field]["apiVersion"])
        ),
    };
    let error = FieldError::forbidden(format!("spec.{field}"), &format!("user {user} {why}"));
    Err(ApiError::invalid(GROUP, &r.resource.kind, r.name, &[error]))
}
