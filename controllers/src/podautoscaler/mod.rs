//! HorizontalPodAutoscalers: sets the replicas of a scale target so that its metrics meet their targets.
//!
//! Metrics cannot be watched, so each autoscaler is evaluated periodically, and when its spec changes. Recent proposals
//! are kept in memory only: after a restart, the stabilization windows begin again.
mod api;
mod behavior;
mod calculator;
mod evaluation;
mod metrics;
mod options;
mod sources;
#[cfg(test)]
mod tests;

pub use options::AutoscalerOptions;

use crate::common::keyed::{Reconcile, serve};
use crate::common::scale::Scales;
use crate::common::untyped::{Resource, field};
use crate::common::written::Written;
use crate::common::{Context, Error, Outcome, key};
use api::{Spec, Status};
use behavior::History;
use evaluation::Evaluation;
use k8s_openapi::api::core::v1::ObjectReference;
use keelson_client::{DynamicObject, Event, Informer, ListParams, ObjectExt, Store, WorkQueue};
use keelson_machinery::labels::Selector;
use keelson_pods::slim::SlimPod;
use keelson_upstream::Gate;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::json;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

const AUTOSCALERS: Resource = Resource("autoscaling", "v2", "horizontalpodautoscalers");

struct Controller {
    written: Written,
    ctx: Context,
    autoscalers: Store<DynamicObject>,
    pods: Store<SlimPod>,
    scales: Scales,
    /// The pod selector of each autoscaler's target, by key.
    selectors: Mutex<BTreeMap<String, Selector>>,
    memory: Mutex<HashMap<String, Memory>>,
}

/// What is kept of an autoscaler between evaluations.
struct Memory {
    uid: Option<String>,
    history: Option<History>,
    /// The last status, whether or not it could be written: a conflict must not lose `lastScaleTime`.
    status: Status,
}

pub async fn run(ctx: Context) {
    let api = AUTOSCALERS.api(&ctx.client, "");
    let autoscalers = Informer::dynamic(api, ListParams::default()).run(ctx.factory.stop.clone());
    let pods = ctx.factory.informer::<SlimPod>();
    crate::common::by_label::index_labels(&pods.store());
    let queue = WorkQueue::new("horizontalpodautoscaler");
    let q = queue.clone();
    autoscalers.on_event(move |event| match event {
        Event::Updated(old, new) if field(old, "spec") == field(new, "spec") => {}
        _ => q.add(key(&event.object().metadata)),
    });
    let controller = Controller {
        ctx: ctx.clone(),
        autoscalers: autoscalers.store(),
        pods: pods.store(),
        scales: Scales::new(ctx.client.clone()),
        selectors: Mutex::default(),
        memory: Mutex::default(),
        written: Written::default(),
    };
    pods.wait_synced().await;
    serve(&ctx, &queue, controller).await;
}

fn reference(autoscaler: &DynamicObject) -> ObjectReference {
    let metadata = &autoscaler.metadata;
    ObjectReference {
        api_version: Some("autoscaling/v2".into()),
        kind: Some("HorizontalPodAutoscaler".into()),
        namespace: metadata.namespace.clone(),
        name: metadata.name.clone(),
        uid: metadata.uid.clone(),
        resource_version: metadata.resource_version.clone(),
        field_path: None,
    }
}

impl Reconcile for Controller {
    async fn reconcile(&self, key: &str) -> Outcome {
        if self
            .autoscalers
            .get(key)
            .is_some_and(|object| self.written.is_behind(&object.metadata))
        {
            return Ok(Some(self.ctx.options.autoscaler.sync_period));
        }
        self.written.forget(key);
        let memory = self.memory.lock().remove(key);
        let Some(object) = self.autoscalers.get(key) else {
            self.selectors.lock().remove(key);
            return Ok(None);
        };
        let unreadable = |e| Error::Other(format!("read the autoscaler {key}: {e}"));
        let spec = Spec::deserialize(field(&object, "spec")).map_err(unreadable)?;
        let stored = Option::<Status>::deserialize(field(&object, "status"))
            .map_err(unreadable)?
            .unwrap_or_default();
        let uid = object.metadata.uid.clone();
        let (mut history, status) = memory
            .filter(|m| m.uid == uid)
            .map_or_else(|| (None, stored.clone()), |m| (m.history, m.status));
        let mut evaluation = Evaluation {
            controller: self,
            about: reference(&object),
            key,
            namespace: object.namespace(),
            spec: &spec,
            status,
        };
        let has_generation = self.ctx.options.features.has(Gate::HPAGeneration);
        evaluation.status.observed_generation = object.metadata.generation.filter(|_| has_generation);
        evaluation.run(&mut history).await;
        // A failed write waits for the next period too: an earlier evaluation could scale twice on the same samples.
        if evaluation.status != stored
            && let Err(error) = AUTOSCALERS
                .replace_status(&self.ctx.client, &object, json!(evaluation.status))
                .await
                .map(|written| self.written.note(&written.metadata))
            && !error.is_not_found()
        {
            evaluation.warn("FailedUpdateStatus", error.to_string());
        }
        let status = evaluation.status;
        self.memory
            .lock()
            .insert(key.to_owned(), Memory { uid, history, status });
        Ok(Some(self.ctx.options.autoscaler.sync_period))
    }
}

impl Controller {
    /// The keys of the autoscalers that select any of these pods.
    fn selecting(&self, namespace: &str, pods: &[Arc<SlimPod>]) -> Vec<String> {
        let prefix = format!("{namespace}/");
        let selectors = self.selectors.lock();
        selectors
            .range(prefix.clone()..)
            .take_while(|(key, _)| key.starts_with(&prefix))
            .filter(|(_, selector)| {
                pods.iter()
                    .any(|pod| selector.matches_map(pod.metadata.labels.as_ref()))
            })
            .map(|(key, _)| key.clone())
            .collect()
    }
}
