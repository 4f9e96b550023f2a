//! Returns a cluster to a Save. The difference is written as new revisions, past finalizers and admission, so that
//! watches see ordinary events.

use super::TestGroup;
use super::saves::{SavedState, StoredObject};
use crate::registry::{Base, Registry, WriteRequest};
use futures::{StreamExt, TryStreamExt};
use keelson_kinds::Kind;
use keelson_kinds::stored::{self, keys};
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{entries, text};
use keelson_storage::Guarded;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::HashSet;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// The number of writes in flight. A datastore in another process stores them together.
const CONCURRENT_WRITES: usize = 128;
/// How often the difference is computed. A write loses only to an Event's expiry, or to one that was already sent.
const ATTEMPTS_MAX: usize = 5;

/// One write of a reset.
#[derive(Clone, Copy)]
enum Step<'a> {
    Delete(&'a StoredObject),
    Restore {
        saved: &'a StoredObject,
        current: Option<&'a StoredObject>,
    },
}

impl Step<'_> {
    fn object(&self) -> &StoredObject {
        match self {
            Step::Delete(object) | Step::Restore { saved: object, .. } => object,
        }
    }

    /// Returns whether other objects cannot exist without this one.
    fn holds_objects(&self) -> bool {
        let kind = &self.object().kind;
        kind.is("", "namespaces") || kind.is("apiextensions.k8s.io", "customresourcedefinitions")
    }
}

/// Returns whether an update could have made `saved` of `current`. Otherwise the object is deleted and created.
fn can_be_updated(current: &StoredObject, saved: &StoredObject) -> bool {
    let decode = |object: &StoredObject| match object.kind.custom() {
        Some(_) => serde_json::from_slice::<Value>(&object.record.value).ok(),
        None => stored::decode(&object.kind, &object.record.value, 0).ok(),
    };
    let (Some(current), Some(saved)) = (decode(current), decode(saved)) else {
        return false;
    };
    let is_spec = |(field, _): &(&String, &Value)| !matches!(field.as_str(), "metadata" | "status" | "apiVersion");
    let has_same_spec = entries(&current).filter(is_spec).eq(entries(&saved).filter(is_spec));
    let generation = meta::generation(&saved);
    meta::uid(&current) == meta::uid(&saved)
        && (meta::deletion_timestamp(&current).is_none() || meta::deletion_timestamp(&saved).is_some())
        && (has_same_spec || generation == 0 || generation != meta::generation(&current))
}

/// Returns the writes in four phases. Owners go before their dependents and return after them, so that the controller
/// under test has no reason to create a dependent.
fn plan<'a>(current: &'a SavedState, saved: &'a SavedState) -> [Vec<Step<'a>>; 4] {
    let added = current
        .objects
        .iter()
        .filter(|(key, _)| !saved.objects.contains_key(*key));
    let mut deletions: Vec<_> = added.map(|(_, object)| Step::Delete(object)).collect();
    let mut restorations = Vec::new();
    for (key, saved) in &saved.objects {
        let mut current = current.objects.get(key);
        if current.is_some_and(|current| current.record.value == saved.record.value) {
            continue;
        }
        if let Some(replaced) = current.take_if(|current| !can_be_updated(current, saved)) {
            deletions.push(Step::Delete(replaced));
        }
        restorations.push(Step::Restore { saved, current });
    }
    deletions.sort_by_key(|step| step.object().record.create_revision);
    restorations.sort_by_key(|step| Reverse(step.object().record.create_revision));
    let (deleted_holders, deleted_others) = deletions.into_iter().partition(Step::holds_objects);
    let (restored_holders, restored_others) = restorations.into_iter().partition(Step::holds_objects);
    [deleted_others, deleted_holders, restored_holders, restored_others]
}

impl TestGroup {
    /// Carries out a Reset, and returns it with its status.
    pub async fn reset(
        self: Arc<Self>,
        registry: &Registry,
        request: &WriteRequest,
        mut reset: Value,
    ) -> Result<Value, ApiError> {
        let saved = self.saved_state(text(&reset["spec"]["save"]))?;
        let registry = registry
            .this
            .upgrade()
            .ok_or_else(|| ApiError::internal("the API server has stopped"))?;
        let request = request.clone();
        // A client that hangs up must not leave half a reset, with the components stopped.
        let task = tokio::spawn(async move {
            let _no_rounds = self.rounds.write().await;
            let _exclusive = self.writes.write().await;
            self.controls.components.borrow().cancel();
            let status = self.restore(&registry, &request, &saved).await;
            self.controls.components.send_replace(CancellationToken::new());
            status
        });
        reset["status"] = task.await.map_err(ApiError::internal)??;
        Ok(reset)
    }

    async fn restore(
        &self,
        registry: &Registry,
        request: &WriteRequest,
        saved: &SavedState,
    ) -> Result<Value, ApiError> {
        let mut deleted = 0;
        let mut restored = 0;
        for _ in 0..ATTEMPTS_MAX {
            let current = self.read_state(registry).await?;
            let mut is_complete = true;
            for steps in plan(&current, saved) {
                let writes =
                    futures::stream::iter(0..steps.len()).map(|index| self.write(registry, request, steps[index]));
                let outcomes: Vec<Guarded> = writes.buffered(CONCURRENT_WRITES).try_collect().await?;
                for outcome in steps.iter().zip(outcomes) {
                    match outcome {
                        (_, Guarded::Conflict { .. }) => is_complete = false,
                        (Step::Delete(_), _) => deleted += 1,
                        (Step::Restore { .. }, _) => restored += 1,
                    }
                }
                wait_for_caches(registry, &steps).await;
            }
            if is_complete {
                let released = &current.node_ports - &saved.node_ports;
                registry.allocators.ports.amend(&saved.node_ports, &released).await?;
                return Ok(json!({"deleted": deleted, "restored": restored}));
            }
        }
        Err(ApiError::internal(
            "the reset is incomplete, because another server keeps writing to the datastore",
        ))
    }

    async fn write(
        &self,
        registry: &Registry,
        reset_request: &WriteRequest,
        step: Step<'_>,
    ) -> Result<Guarded, ApiError> {
        let StoredObject { kind, record } = step.object();
        let (namespace, name) = keys::split(&record.key, &keys::prefix(kind), kind.namespaced).unwrap_or_default();
        let request = WriteRequest {
            user: reset_request.user.clone(),
            manager: "keelson-test-reset".into(),
            ..Registry::internal(kind, namespace, name)
        };
        let (current, new) = match step {
            Step::Delete(current) => (Some(current), None),
            Step::Restore { saved, current } => (current, Some(saved.record.value.clone())),
        };
        let base = current.map(|current| Base {
            revision: current.record.mod_revision,
            bytes: current.record.value.clone(),
        });
        Ok(self.store(registry, &request, base.unwrap_or_default(), new).await?)
    }
}

/// Waits until the watch caches have the writes. The watches of a kind end with its definition, and the components
/// start again from these caches.
async fn wait_for_caches(registry: &Registry, steps: &[Step<'_>]) {
    let prefixes: HashSet<&str> = steps.iter().map(|step| &*step.object().kind.storage_prefix).collect();
    let catalogue = registry.catalogue();
    let kinds: Vec<&Arc<Kind>> = catalogue
        .kinds()
        .filter(|kind| prefixes.contains(&*kind.storage_prefix))
        .collect();
    for kind in kinds {
        if let Ok(cache) = registry.cacher(kind)
            && cache.count().is_some()
            && let Err(error) = cache.caught_up().await
        {
            // A conversion webhook that is down must not prevent the reset that removes it.
            tracing::warn!(?kind, %error, "a watch cache has not followed a reset");
        }
    }
}
