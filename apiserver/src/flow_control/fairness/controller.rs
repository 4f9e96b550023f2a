//! Maintains the default objects, makes the stored objects take effect, and sets the condition `Dangling`.

use super::Fairness;
use crate::registry::{Registry, WriteRequest};
use futures::{StreamExt, stream};
use keelson_api_common::DeleteOptions;
use keelson_kinds::Kind;
use keelson_kinds::flow_defaults::{self, Specs};
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{self, items, text};
use keelson_machinery::{meta, time};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

/// While this annotation is true, the server owns the spec.
const AUTO_UPDATE: &str = "apf.kubernetes.io/autoupdate-spec";
const SPEC_MANAGER: &str = "api-priority-and-fairness-config-producer-v1";
const STATUS_MANAGER: &str = "api-priority-and-fairness-config-consumer-v1";
/// The shortest time between two syncs. It also slows down two servers that disagree about a default.
const SYNC_PAUSE: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_secs(2);
const CONCURRENT_WRITES_MAX: usize = 16;

enum Write {
    Create,
    Update,
    UpdateStatus,
    Delete,
}

/// Returns the kinds of priority levels and of FlowSchemas.
fn flow_control_kinds() -> Result<(&'static Arc<Kind>, &'static Arc<Kind>), ApiError> {
    let find = |plural| keelson_kinds::find("flowcontrol.apiserver.k8s.io", "v1", plural);
    find("prioritylevelconfigurations")
        .zip(find("flowschemas"))
        .ok_or_else(|| ApiError::internal("flow control is not served"))
}

fn auto_update(object: &Value) -> Option<bool> {
    match text(&object["metadata"]["annotations"][AUTO_UPDATE]) {
        "true" | "True" | "TRUE" | "t" | "T" | "1" => Some(true),
        "false" | "False" | "FALSE" | "f" | "F" | "0" => Some(false),
        _ => None,
    }
}

/// Returns the writes that restore the defaults, and that delete those of other versions.
fn repairs(kind: &Kind, stored: &[Value], defaults: &Specs) -> Vec<(Write, Value)> {
    let mut writes = Vec::new();
    for (name, spec) in defaults {
        let Some(have) = stored.iter().find(|object| meta::name(object) == *name) else {
            let metadata = json!({"name": name, "annotations": {AUTO_UPDATE: "true"}});
            let object =
                json!({"apiVersion": kind.api_version(), "kind": kind.kind, "metadata": metadata, "spec": spec});
            writes.push((Write::Create, object));
            continue;
        };
        let is_ours =
            flow_defaults::is_mandatory(name) || auto_update(have).unwrap_or(have["metadata"]["generation"] == 1);
        let mut wanted = have.clone();
        wanted["metadata"]["annotations"][AUTO_UPDATE] = is_ours.to_string().into();
        if is_ours {
            wanted["spec"] = flow_defaults::expected(spec, &have["spec"]);
        }
        if !tree::same(&wanted, have) {
            writes.push((Write::Update, wanted));
        }
    }
    let is_obsolete =
        |o: &&Value| auto_update(o) == Some(true) && defaults.iter().all(|(name, _)| *name != meta::name(o));
    writes.extend(
        stored
            .iter()
            .filter(is_obsolete)
            .map(|object| (Write::Delete, object.clone())),
    );
    writes
}

/// Returns the schema with the correct condition `Dangling`, or `None` if it already has that.
fn with_condition(schema: &Value, levels: &[Value]) -> Option<Value> {
    let level = text(&schema["spec"]["priorityLevelConfiguration"]["name"]);
    let (status, reason, outcome) = if levels.iter().any(|object| meta::name(object) == level) {
        ("False", "Found", "and it exists")
    } else {
        ("True", "NotFound", "but there is no such object")
    };
    let message = format!("This FlowSchema references the PriorityLevelConfiguration object named {level:?} {outcome}");
    let mut conditions = items(&schema["status"]["conditions"]).to_vec();
    if conditions
        .iter()
        .any(|c| c["type"] == "Dangling" && c["status"] == status && c["message"] == message)
    {
        return None;
    }
    conditions.retain(|condition| condition["type"] != "Dangling");
    conditions.push(json!({
        "type": "Dangling", "status": status, "reason": reason, "message": message,
        "lastTransitionTime": time::format(jiff::Timestamp::now()),
    }));
    let mut schema = schema.clone();
    tree::set(&mut schema, "status", "conditions", conditions.into());
    Some(schema)
}

/// The controller of the flow control objects.
pub struct Controller {
    pub registry: Arc<Registry>,
    /// The state to configure, or `None` if priority and fairness is turned off. The default objects exist in either case.
    pub fairness: Option<Arc<Fairness>>,
}

impl Controller {
    async fn write(&self, kind: &Arc<Kind>, write: Write, object: Value) -> Result<(), ApiError> {
        let registry: &Registry = &self.registry;
        let mut request = WriteRequest {
            manager: SPEC_MANAGER.to_owned(),
            ..Registry::internal(kind, "", meta::name(&object))
        };
        if matches!(write, Write::UpdateStatus) {
            request.manager = STATUS_MANAGER.to_owned();
            request.subresource = "status".to_owned();
        }
        let written = match write {
            Write::Create => registry.create(&request, object).await.map(drop),
            Write::Update | Write::UpdateStatus => registry.update(&request, object).await.map(drop),
            Write::Delete => {
                let resource_version = Some(text(&object["metadata"]["resourceVersion"]).to_owned());
                registry
                    .delete(
                        &request,
                        &DeleteOptions {
                            resource_version,
                            ..DeleteOptions::default()
                        },
                    )
                    .await
                    .map(drop)
            }
        };
        match written {
            // Another writer was faster, and its change causes the next sync.
            Err(error) if matches!(error.code, 404 | 409) => Ok(()),
            written => written,
        }
    }

    async fn write_all(&self, kind: &Arc<Kind>, writes: Vec<(Write, Value)>) -> Result<(), ApiError> {
        let writes = stream::iter(writes).map(|(write, object)| self.write(kind, write, object));
        let results: Vec<_> = writes.buffer_unordered(CONCURRENT_WRITES_MAX).collect().await;
        results.into_iter().collect()
    }

    async fn repair(&self, kind: &Arc<Kind>, defaults: Specs) -> Result<(), ApiError> {
        let stored = self.registry.objects().list(kind, "").await?;
        self.write_all(kind, repairs(kind, &stored, &defaults)).await
    }

    /// Brings the objects and the configuration up to date. A failed write does not hold back the configuration.
    pub async fn sync(&self) -> Result<(), ApiError> {
        let _no_reset = crate::test_group::exclude_resets(&self.registry).await;
        let (level_kind, schema_kind) = flow_control_kinds()?;
        let repaired = tokio::join!(
            self.repair(level_kind, flow_defaults::levels()),
            self.repair(schema_kind, flow_defaults::schemas())
        );
        if let Some(fairness) = &self.fairness {
            let schemas = self.registry.objects().list(schema_kind, "").await?;
            let levels = self.registry.objects().list(level_kind, "").await?;
            fairness.configure(&levels, &schemas);
            let changed = schemas.iter().filter_map(|schema| with_condition(schema, &levels));
            let writes = changed.map(|schema| (Write::UpdateStatus, schema)).collect();
            self.write_all(schema_kind, writes).await?;
        }
        repaired.0.and(repaired.1)
    }

    /// Syncs after every change until the server stops.
    pub async fn run(self) {
        while let Err(error) = self.follow().await {
            tracing::warn!(%error, "sync the configuration of priority and fairness");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn follow(&self) -> Result<(), ApiError> {
        let (level_kind, schema_kind) = flow_control_kinds()?;
        let mut levels = self.registry.objects().watch(level_kind).await?;
        let mut schemas = self.registry.objects().watch(schema_kind).await?;
        let queue = keelson_client::WorkQueue::new("priority_and_fairness_config_queue");
        queue.measure(&self.registry.metrics);
        loop {
            tokio::select! {
                Some(_) = levels.recv() => queue.add(()),
                Some(_) = schemas.recv() => queue.add(()),
                else => return Ok(()),
            }
            tokio::time::sleep(SYNC_PAUSE).await;
            while levels.try_recv().is_ok() || schemas.try_recv().is_ok() {}
            queue.get().await;
            self.sync().await?;
            queue.done(&());
        }
    }
}
