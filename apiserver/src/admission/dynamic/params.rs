//! The parameter objects of policies, and who may refer to them.
use super::review::Review;
use super::{Dynamic, GROUP, matching};
use crate::admission::Request;
use crate::auth::Attributes;
use crate::kinds::{Catalogue, Kind};
use crate::objects::Objects;
use crate::storage::cacher::ListOptions;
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

    pub fn resolve<'a>(&self, catalogue: &'a Catalogue) -> Result<&'a Arc<Kind>, String> {
        let ParamKind { group, version, kind } = self;
        let found = catalogue.of(group, version).iter().find(|served| served.kind == *kind);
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
        let mut options = ListOptions {
            namespace: namespace?.to_owned(),
            labels: self.selector.clone()?,
            resource_version: "0".into(),
            ..ListOptions::default()
        };
        if !self.name.is_empty() {
            options
                .fields
                .terms
                .push(("metadata.name".into(), true, self.name.clone()));
        }
        let registry = review.dynamic.registry().map_err(|e| e.message)?;
        let found = registry.list_trees(kind, options).await.map_err(|e| e.message)?;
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
    let registry = dynamic.registry()?;
    let catalogue = registry.catalogue();
    let policy = match policies.and_then(|plural| catalogue.find(GROUP, &r.resource.version, &plural)) {
        Some(kind) => Objects::get(&registry, kind, "", text(&spec["policyName"]))
            .await?
            .unwrap_or_default(),
        None => object.clone(),
    };
    let (name, namespace) = match field {
        "paramRef" => (text(&spec[field]["name"]), text(&spec[field]["namespace"])),
        _ => ("*", "*"),
    };
    // What is not known yet could be anything.
    let kind = ParamKind::new(&policy["spec"]["paramKind"]);
    let resolved = kind.as_ref().and_then(|kind| kind.resolve(&catalogue).ok());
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
