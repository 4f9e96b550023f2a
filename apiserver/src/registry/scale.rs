//! The `scale` subresource of workloads, and of custom kinds that say where their replicas stand.

use super::{MODIFIED, RACE_RETRIES_MAX, Registry, WriteRequest, managed_fields};
use keelson_admission::Operation;
use keelson_kinds::Kind;
use keelson_kinds::crd::Scale;
use keelson_machinery::labels::Selector;
use keelson_machinery::schema::TypeId;
use keelson_machinery::status::{ApiError, FieldError};
use keelson_machinery::{meta, resources};
use serde_json::{Value, json};

pub(super) fn type_id() -> Result<TypeId, ApiError> {
    resources::type_of("autoscaling", "v1", "Scale").ok_or_else(|| ApiError::internal("no type Scale"))
}

/// `autoscaling/v1` Scale of an object, with who owns its replicas.
fn scale_of(kind: &Kind, o: &Value) -> Result<Value, ApiError> {
    if let Some(paths) = custom(kind) {
        // What a reader is told of an object that does not say how many it wants.
        if paths.read(o).map_err(ApiError::internal)?.is_none() {
            let path = paths.spec_replicas.join(".");
            let why = format!("the spec replicas field \".{path}\" does not exist");
            return Err(ApiError::internal(why));
        }
    }
    scale_to_change(kind, o)
}

/// The Scale that a write starts from: its object may not say yet how many it wants.
pub(super) fn scale_to_change(kind: &Kind, o: &Value) -> Result<Value, ApiError> {
    let mut scale = match custom(kind) {
        Some(paths) => paths.read_to_change(o).map_err(ApiError::internal)?,
        None => {
            let m = &o["metadata"];
            json!({
                "kind": "Scale", "apiVersion": "autoscaling/v1",
                "metadata": {
                    "name": m["name"], "namespace": m["namespace"], "uid": m["uid"],
                    "resourceVersion": m["resourceVersion"], "creationTimestamp": m["creationTimestamp"],
                },
                "spec": {"replicas": o["spec"]["replicas"].as_i64().unwrap_or(0)},
                "status": {
                    "replicas": o["status"]["replicas"].as_i64().unwrap_or(0),
                    "selector": selector_of(&o["spec"]["selector"]),
                },
            })
        }
    };
    managed_fields::show_scale(kind, o, &mut scale);
    Ok(scale)
}

/// Where a custom kind says that its numbers stand.
fn custom(kind: &Kind) -> Option<&Scale> {
    kind.custom()?.definition.scale.as_ref()
}

/// The selector of a workload as text.
fn selector_of(selector: &Value) -> String {
    if selector
        .get("matchLabels")
        .or_else(|| selector.get("matchExpressions"))
        .is_some()
    {
        let parsed = serde_json::from_value(selector.clone()).ok();
        let parsed = parsed.and_then(|s| Selector::from_structured(&s).ok());
        return parsed.map(|s| s.to_string()).unwrap_or_default();
    }
    // A ReplicationController's selector is a plain map.
    let pairs = selector.as_object().into_iter().flatten();
    let pairs = pairs.map(|(k, v)| format!("{k}={}", v.as_str().unwrap_or_default()));
    pairs.collect::<Vec<_>>().join(",")
}

/// Writes the number of replicas where the kind has it.
fn set_replicas(kind: &Kind, object: &mut Value, replicas: i64) -> Result<(), ApiError> {
    match custom(kind) {
        Some(paths) => paths.set_replicas(object, replicas).map_err(ApiError::internal)?,
        None => object["spec"]["replicas"] = replicas.into(),
    }
    Ok(())
}

/// Refuses an apply to the Scale of a custom object where upstream fails, so that no test relies on its success.
pub(super) fn check_applicable_upstream(before: &Value, after: &Value) -> Result<(), ApiError> {
    let has_managers = !before["metadata"]["managedFields"].is_null();
    if has_managers && plain(before.clone()) == plain(after.clone()) {
        return Ok(());
    }
    let message = "failed to convert the Scale to proper version: as in Kubernetes, the scale of a custom object cannot \
                   be changed by server-side apply. Use a merge patch or an update";
    Err(ApiError::new(500, "", message))
}

impl Registry {
    pub(super) async fn get_scale(&self, ask: &WriteRequest) -> Result<Value, ApiError> {
        let current = self.current(ask).await?.ok_or_else(|| ask.not_found())?;
        scale_of(&ask.resource, &current.value).map(plain)
    }

    /// `owned`: the Scale says already who owns its fields.
    pub(super) async fn update_scale(&self, ask: &WriteRequest, scale: &Value, owned: bool) -> Result<Value, ApiError> {
        let wanted = super::update::required_revision(scale)?;
        if meta::resource_version(scale) == "0" {
            super::update::check_unconditional(ask)?;
        }
        // Admission sees the Scale, not the workload.
        let main = WriteRequest {
            subresource: String::new(),
            internal: true,
            ..ask.clone()
        };
        for _ in 0..RACE_RETRIES_MAX {
            let mut current = self.current(&main).await?.ok_or_else(|| ask.not_found())?;
            let (mut scale, old) = (scale.clone(), scale_to_change(&ask.resource, &current.value)?);
            super::update::check_uid(ask, &scale, meta::uid(&old))?;
            if !owned {
                managed_fields::record(ask, self.features.version(), Some(&old), &mut scale).await?;
            }
            self.admit_whole(ask, Operation::Update, &mut scale, Some(&old)).await?;
            let replicas = scale["spec"]["replicas"].as_i64().unwrap_or(0);
            if let Some(paths) = custom(&ask.resource) {
                // The number itself is looked at when the object is validated.
                paths.check_set(replicas).map_err(ApiError::bad_request)?;
            } else if !(0..=i64::from(i32::MAX)).contains(&replicas) {
                let e = FieldError::invalid("spec.replicas", &replicas.into(), "must be greater than or equal to 0");
                return Err(ApiError::invalid("autoscaling", "Scale", &ask.name, &[e]));
            }
            if wanted.is_some_and(|revision| revision != current.revision) {
                return Err(ask.conflict(MODIFIED));
            }
            let mut new = current.value.clone();
            set_replicas(&ask.resource, &mut new, replicas)?;
            managed_fields::keep_scale(&ask.resource, &scale, &mut new);
            if let Some(written) = self.write(&main, &mut current, new, true).await? {
                let object = written.into_tree(&ask.resource)?;
                return scale_of(&ask.resource, &object).map(plain);
            }
        }
        Err(ask.conflict(MODIFIED))
    }
}

/// As clients see it: who owns what is told by the object itself.
fn plain(mut scale: Value) -> Value {
    meta::unset(&mut scale, "managedFields");
    scale
}
