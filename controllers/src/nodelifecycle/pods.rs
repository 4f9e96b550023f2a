//! The pods of an unreachable node are not ready.
//!
//! They have a queue of their own, so that a lost zone is tainted before its pods are written. They are written in the order
//! of their names: the pods of one owner then share a write of its status and of its endpoints.

use super::health::eviction_taint;
use super::pods_on;
use crate::common::keyed::{Reconcile, serve};
use crate::common::pods::{is_ready, node_name};
use crate::common::taints::UNREACHABLE;
use crate::common::{Context, Outcome, key, time};
use k8s_openapi::api::core::v1::Node;
use keelson_client::{Event, ObjectExt, Patch, PatchParams, Store, WorkQueue};
use keelson_pods::slim::SlimPod;
use parking_lot::Mutex;
use serde_json::json;
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

/// In place of a pod's key: the pods of the nodes that were lost since the last time are due.
const LOST_NODES: &str = "";

struct Marker {
    ctx: Context,
    nodes: Store<Node>,
    pods: Store<SlimPod>,
    queue: WorkQueue<String>,
    lost: Mutex<HashSet<String>>,
}

/// A kubelet that reports its node as not ready still reports on its pods, which go on serving.
fn is_unreachable(node: &Node) -> bool {
    eviction_taint(node) == Some(UNREACHABLE)
}

pub async fn run(ctx: Context) {
    let (nodes, pods) = (ctx.factory.informer::<Node>(), ctx.factory.informer::<SlimPod>());
    super::index_pods_by_node(&pods.store());
    let marker = Arc::new(Marker {
        ctx: ctx.clone(),
        nodes: nodes.store(),
        pods: pods.store(),
        queue: WorkQueue::new("node_lifecycle_controller_pods"),
        lost: Mutex::default(),
    });
    let handler = marker.clone();
    nodes.on_event(move |event| {
        if is_unreachable(event.object()) && !matches!(event, Event::Updated(old, _) if is_unreachable(old)) {
            handler.lost.lock().insert(event.object().name().to_owned());
            handler.queue.add(LOST_NODES.into());
        }
    });
    let handler = marker.clone();
    // The pods of the first list are found through their lost nodes.
    pods.on_event_once_synced(move |event| {
        if handler.is_due(event.object()) {
            handler.queue.add(key(&event.object().metadata));
        }
    });
    nodes.wait_synced().await;
    pods.wait_synced().await;
    serve(&ctx, &marker.queue, marker.clone()).await;
}

impl Marker {
    fn is_due(&self, pod: &SlimPod) -> bool {
        is_ready(pod) && self.nodes.get(node_name(pod)).is_some_and(|node| is_unreachable(&node))
    }

    async fn enqueue_lost(&self) {
        let (lost, mut keys) = (std::mem::take(&mut *self.lost.lock()), BTreeSet::new());
        for node in lost {
            keys.extend(pods_on(&self.pods, &node).iter().map(|pod| key(&pod.metadata)));
            tokio::task::yield_now().await;
        }
        keys.into_iter().for_each(|key| self.queue.add(key));
    }
}

impl Reconcile for Marker {
    async fn reconcile(&self, key: &str) -> Outcome {
        if key == LOST_NODES {
            self.enqueue_lost().await;
        }
        let Some(pod) = self.pods.get(key).filter(|pod| self.is_due(pod)) else {
            return Ok(None);
        };
        let condition = json!({"type": "Ready", "status": "False", "lastTransitionTime": time::now()});
        let patch = json!({"metadata": {"uid": pod.metadata.uid}, "status": {"conditions": [condition]}});
        let api = self.ctx.api_beside::<SlimPod>(&*pod);
        match api
            .patch_status(pod.name(), &PatchParams::default(), &Patch::Strategic(patch))
            .await
        {
            Ok(_) => self
                .ctx
                .event(&*pod, "Warning", "NodeNotReady", "Node is not ready".into()),
            Err(error) if error.is_outdated() => {}
            Err(error) => return Err(error.into()),
        }
        Ok(None)
    }
}
