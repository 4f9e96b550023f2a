//! Who owns which field (`metadata.managedFields`), as far as a write of the registry is concerned.

use super::WriteRequest;
use keelson_apply::managed::{self, Reset, Versions, Write};
use keelson_apply::schema_cursor::SchemaCursor;
use keelson_kinds::{Kind, Representation, conversion};
use keelson_machinery::status::ApiError;
use keelson_machinery::{convert, meta, resources, tree};
use keelson_upstream::KubernetesVersion;
use serde_json::Value;
use std::sync::OnceLock;

/// The manager of the server's own writes.
pub const SERVER: &str = "kube-apiserver";

/// The schema of a kind's objects.
fn node(kind: &Kind) -> Result<SchemaCursor<'_>, ApiError> {
    match &kind.representation {
        Representation::BuiltIn { type_id, .. } => Ok(SchemaCursor::of_type(*type_id)),
        Representation::Custom(custom) => custom.schema().map(SchemaCursor::of_resource),
    }
}

/// The other versions of a kind.
///
/// Field management cannot wait for a conversion webhook. It fails at the first conversion that is missing, and runs again
/// once that has been fetched.
struct Others<'a> {
    kind: &'a Kind,
    fetched: Vec<(Conversion, Value)>,
    missing: OnceLock<Conversion>,
}

/// An object and the version that is wanted of it.
type Conversion = (Value, String);

/// Calls of a conversion webhook for the fields of one write.
const CONVERSIONS_MAX: usize = 64;

impl<'a> Others<'a> {
    fn new(kind: &'a Kind) -> Self {
        Others {
            kind,
            fetched: Vec::new(),
            missing: OnceLock::new(),
        }
    }

    fn by_webhook(&self, wanted: Conversion) -> Result<Value, String> {
        if let Some((_, converted)) = self.fetched.iter().find(|(known, _)| *known == wanted) {
            return Ok(converted.clone());
        }
        self.missing.get_or_init(|| wanted);
        Err("not converted yet".into())
    }

    /// Fetches the conversion that the last run lacked. Returns whether there was one.
    async fn fetch_missing(&mut self) -> Result<bool, ApiError> {
        let Some((wanted, custom)) = self.missing.take().zip(self.kind.custom()) else {
            return Ok(false);
        };
        if self.fetched.len() >= CONVERSIONS_MAX {
            return Err(ApiError::internal("managed fields need too many conversions"));
        }
        let mut converted = wanted.0.clone();
        conversion::call_webhook(custom, &mut converted, &wanted.1).await?;
        self.fetched.push((wanted, converted));
        Ok(true)
    }
}

fn split(api_version: &str) -> (&str, &str) {
    api_version.split_once('/').unwrap_or(("", api_version))
}

impl Versions for Others<'_> {
    fn node(&self, api_version: &str) -> Option<SchemaCursor<'_>> {
        let (group, version) = split(api_version);
        match &self.kind.representation {
            Representation::BuiltIn { .. } => {
                resources::by_resource(group, version, &self.kind.plural).map(|r| SchemaCursor::of_type(r.type_id))
            }
            Representation::Custom(custom) if self.kind.group == group => {
                custom.schema_of(version).ok().map(SchemaCursor::of_resource)
            }
            Representation::Custom(_) => None,
        }
    }

    fn check_version(&self, api_version: &str) -> Result<(), String> {
        if self.kind.custom().is_some() && split(api_version).0 == self.kind.group && self.node(api_version).is_none() {
            return Err(format!(
                "request to convert CR to an invalid group/version: {api_version}"
            ));
        }
        Ok(())
    }

    fn convert(&self, object: &Value, api_version: &str) -> Result<Value, String> {
        let mut object = object.clone();
        let to = split(api_version);
        match &self.kind.representation {
            Representation::BuiltIn { .. } => {
                let from = object["apiVersion"].as_str().unwrap_or_default().to_owned();
                convert::convert(&self.kind.kind, split(&from), to, &mut object);
            }
            // The empty object that stands before a create has nothing to convert.
            Representation::Custom(custom)
                if custom.converter().is_some()
                    && object["metadata"].is_object()
                    && object["apiVersion"] != api_version =>
            {
                return self.by_webhook((object, to.1.to_owned()));
            }
            Representation::Custom(_) => {
                if let Some(fields) = object.as_object_mut() {
                    fields.insert("apiVersion".into(), api_version.into());
                }
            }
        }
        Ok(object)
    }
}

/// Where the kind has its replicas.
fn replicas(kind: &Kind) -> Vec<&str> {
    match kind.custom().and_then(|c| c.definition.scale.as_ref()) {
        Some(scale) => scale.spec_replicas.iter().map(String::as_str).collect(),
        None => vec!["spec", "replicas"],
    }
}

/// Puts the entries about an object's replicas into its Scale. Entries that cannot be read belong to nobody, as
/// upstream has it.
pub(super) fn show_scale(kind: &Kind, object: &Value, scale: &mut Value) {
    let path = replicas(kind);
    let entries = managed::scale::to_scale(object, &|_| Some(&path)).unwrap_or_default();
    meta::set(scale, "managedFields", entries);
}

/// Puts the entries of a written Scale back into its object.
pub(super) fn keep_scale(kind: &Kind, scale: &Value, object: &mut Value) {
    let path = replicas(kind);
    let entries = managed::scale::to_object(object, scale, &kind.api_version(), &|_| Some(&path)).unwrap_or_default();
    meta::set(object, "managedFields", entries);
}

/// Calls `f` with what ownership needs to know of the write.
fn with_write<T>(ask: &WriteRequest, others: &Others, f: impl FnOnce(&Write) -> T) -> Result<T, ApiError> {
    let kind = &*ask.resource;
    let api_version = kind.api_version();
    let time = keelson_machinery::time::format(jiff::Timestamp::now());
    let (subresource, manager, time) = (&*ask.subresource, &*ask.manager, &*time);
    let write = match subresource {
        "scale" => Write {
            node: SchemaCursor::of_type(super::scale::type_id()?),
            api_version: "autoscaling/v1",
            kind: "Scale",
            versions: &(),
            subresource,
            manager,
            time,
            reset: Reset::Nothing,
        },
        _ => Write {
            node: node(kind)?,
            api_version: &api_version,
            kind: &kind.kind,
            versions: others,
            subresource,
            manager,
            time,
            reset: kind.strategy().reset_fields(kind, &ask.subresource),
        },
    };
    Ok(f(&write))
}

/// After a create, an update or a patch.
pub(super) async fn record(
    ask: &WriteRequest,
    kubernetes: KubernetesVersion,
    live: Option<&Value>,
    new: &mut Value,
) -> Result<(), ApiError> {
    let mut others = Others::new(&ask.resource);
    let sent = conversion::by_webhook(&ask.resource)
        .map(|_| new.clone())
        .unwrap_or_default();
    loop {
        let is_recorded = with_write(ask, &others, |write| managed::update(write, live, new))?;
        match others.fetch_missing().await {
            Ok(false) => {
                // Earlier versions of upstream drop all entries when they cannot update them.
                if !is_recorded && kubernetes >= KubernetesVersion::V1_37 {
                    tree::keep_in(new, live.unwrap_or(&Value::Null), "metadata", "managedFields");
                }
                return Ok(());
            }
            Ok(true) => new.clone_from(&sent),
            Err(error) => {
                // A write in the storage version must succeed without the webhook, for example to remove a finalizer.
                ask.warnings
                    .add([format!("managedFields were not updated: {}", error.message)]);
                tree::keep_in(new, live.unwrap_or(&Value::Null), "metadata", "managedFields");
                return Ok(());
            }
        }
    }
}

/// The live object with the body of an apply patch merged over it.
pub(super) async fn apply(
    ask: &WriteRequest,
    live: Option<&Value>,
    body: &Value,
    force: bool,
) -> Result<Value, ApiError> {
    let mut others = Others::new(&ask.resource);
    loop {
        let applied = with_write(ask, &others, |write| managed::apply(write, live, body, force))?;
        if !others.fetch_missing().await? {
            return applied;
        }
    }
}

/// What admission made of the entries counts only if it can be read.
pub(super) fn after_admission(ask: &WriteRequest, before: Option<Value>, new: &mut Value) {
    if new["metadata"].get("managedFields") == before.as_ref() {
        return;
    }
    let Err(why) = managed::check(new) else { return };
    let (name, kind) = (meta::name(new), &ask.resource.kind);
    ask.warnings.add([format!(
        ".metadata.managedFields was in an invalid state after admission; this could be caused by an outdated mutating admission controller; please fix your requests: failed to convert managed fields of {kind} {name:?}: {why}"
    )]);
    match before {
        Some(before) => meta::set(new, "managedFields", before),
        None => drop(meta::unset(new, "managedFields")),
    }
}

/// Lets a write that changes nothing but times change nothing.
pub(super) fn settle(kind: &Kind, live: &Value, new: &mut Value) -> Result<(), ApiError> {
    managed::keep_times(node(kind)?, live, new);
    Ok(())
}
