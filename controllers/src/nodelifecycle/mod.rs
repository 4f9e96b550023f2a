//! Nodes whose kubelet is silent become Unknown, and taints follow the nodes' conditions.
//!
//! Time is taken when a heartbeat is seen here, not from the heartbeat, so that clocks need not agree.
mod health;
mod labels;
mod lateness;
mod limiter;
mod pods;
#[cfg(test)]
mod tests;

pub use health::NodeEviction;

use crate::common::keyed::{Reconcile, serve};
use crate::common::{Context, Error, Outcome, key};
use health::{Zones, eviction_taint, is_evicting, ready, unknown_conditions, wanted_taints, zone};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use keelson_client::{Api, Event, Informer, ListParams, ObjectExt, Patch, PatchParams, Store, WorkQueue};
use keelson_pods::slim::SlimPod;
use parking_lot::Mutex;
use serde_json::json;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

const LEASE_NAMESPACE: &str = "kube-node-lease";
/// A server that takes so long for a read may keep heartbeats waiting too. Nodes then get up to twice their time.
const OVERLOADED_READ: Duration = Duration::from_secs(1);
const NODE_INDEX: &str = "node";

struct Controller {
    ctx: Context,
    nodes: Store<Node>,
    leases: Store<Lease>,
    queue: WorkQueue<String>,
    /// When each node was last heard of.
    heard: Mutex<HashMap<String, Instant>>,
    lateness: Mutex<lateness::Lateness>,
    limiter: Mutex<limiter::Limiter>,
    zones: Mutex<Zones>,
    /// Whether an eviction waits for more healthy nodes.
    is_holding_back: AtomicBool,
}

/// Adds the index of pods by node, which several controllers use.
pub fn index_pods_by_node(pods: &Store<SlimPod>) {
    pods.add_index(NODE_INDEX, |p| {
        let name = p.spec.as_ref().and_then(|s| s.node_name.clone());
        name.filter(|n| !n.is_empty()).into_iter().collect()
    });
}

pub fn pods_on(pods: &Store<SlimPod>, node: &str) -> Vec<Arc<SlimPod>> {
    pods.by_index(NODE_INDEX, node)
}

pub async fn run(ctx: Context) {
    tokio::join!(pods::run(ctx.clone()), run_nodes(ctx));
}

async fn run_nodes(ctx: Context) {
    let nodes = ctx.factory.informer::<Node>();
    let pods = ctx.factory.informer::<SlimPod>();
    let leases = Informer::new(
        Api::<Lease>::namespaced(ctx.factory.client.clone(), LEASE_NAMESPACE),
        ListParams::default(),
    )
    .with_fields("spec");
    let c = Arc::new(Controller {
        nodes: nodes.store(),
        leases: leases.store(),
        queue: WorkQueue::new("node_lifecycle_controller"),
        heard: Mutex::default(),
        lateness: Mutex::default(),
        limiter: Mutex::default(),
        zones: Mutex::default(),
        is_holding_back: AtomicBool::default(),
        ctx: ctx.clone(),
    });
    let h = c.clone();
    leases.on_event(move |e| {
        // The renewed time is the sender's; that it changed is what counts.
        let renewed = match e {
            Event::Added(_) => true,
            Event::Updated(old, new) => old.spec != new.spec,
            Event::Deleted(_) => false,
        };
        if renewed {
            h.hear_again(e.object().name());
        }
    });
    let leases = leases.run(ctx.factory.stop.clone());
    let h = c.clone();
    nodes.on_event(move |e| h.on_node(e));
    nodes.wait_synced().await;
    leases.wait_synced().await;
    pods.wait_synced().await;
    ctx.stand_by(&c.queue).await;
    // A master that was busy with its start, or was lost, may have kept the heartbeats waiting.
    c.heard.lock().values_mut().for_each(|heard| *heard = Instant::now());
    serve(&ctx, &c.queue, c.clone()).await;
}

fn heartbeat(n: &Node) -> Option<k8s_openapi::apimachinery::pkg::apis::meta::v1::Time> {
    health::condition(n, "Ready")?.last_heartbeat_time.clone()
}

impl Controller {
    fn hear(&self, node: &str) {
        if let Some(last) = self.heard.lock().insert(node.to_owned(), Instant::now()) {
            self.lateness.lock().note(last.elapsed());
        }
    }

    /// Records a renewal of a known node's Lease.
    ///
    /// A kubelet may renew its Lease after the deletion of its Node. A new Node counts as heard by itself.
    fn hear_again(&self, node: &str) {
        if let Some(heard) = self.heard.lock().get_mut(node) {
            let last = std::mem::replace(heard, Instant::now());
            self.lateness.lock().note(last.elapsed());
        }
    }

    /// Asks the server, because the watch of a busy master can be a minute behind.
    async fn has_unseen_renewal(&self, node: &str, heard: Instant) -> Result<bool, Error> {
        let seen = self.leases.get(&format!("{LEASE_NAMESPACE}/{node}"));
        // The manager may only list Leases.
        let params = ListParams {
            field_selector: format!("metadata.name={node}"),
            ..ListParams::default()
        };
        let stored = Api::<Lease>::namespaced(self.ctx.factory.client.clone(), LEASE_NAMESPACE)
            .list(&params)
            .await?;
        let is_newer = stored
            .items
            .first()
            .is_some_and(|stored| seen.is_none_or(|seen| seen.spec != stored.spec));
        Ok(is_newer || self.heard.lock().get(node) != Some(&heard))
    }

    fn on_node(&self, event: &Event<Node>) {
        let node = event.object();
        let name = node.metadata.name.clone().unwrap_or_default();
        if self.count(event) {
            self.wake_waiting();
        }
        match event {
            Event::Deleted(_) => {
                self.heard.lock().remove(&name);
                let message = format!("Node {name} event: Removing Node {name} from Controller");
                self.ctx.event(&**node, "Normal", "RemovingNode", message);
                return;
            }
            Event::Added(_) => {
                self.hear(&name);
                let message = format!("Node {name} event: Registered Node {name} in Controller");
                self.ctx.event(&**node, "Normal", "RegisteredNode", message);
            }
            Event::Updated(old, new) => {
                if heartbeat(old) != heartbeat(new) {
                    self.hear(&name);
                }
                let same = old.spec == new.spec && zone(old) == zone(new) && conditions(old) == conditions(new);
                if same && labels::outdated(new).is_empty() {
                    return;
                }
                if ready(old) != ready(new) {
                    self.tell_change(old, new);
                }
            }
        }
        self.queue.add(name);
    }

    /// Returns whether the event changes the pace of any zone.
    fn count(&self, event: &Event<Node>) -> bool {
        let (mut zones, limits) = (self.zones.lock(), &self.ctx.options.node_eviction);
        let before = zones.paces(limits);
        match event {
            Event::Added(new) => zones.count(new, 1),
            Event::Updated(old, new) => {
                zones.count(old, -1);
                zones.count(new, 1);
            }
            Event::Deleted(old) => zones.count(old, -1),
        }
        zones.paces(limits) != before
    }

    fn wake_waiting(&self) {
        // The pace may resume while no node waits.
        if self.is_holding_back.swap(false, Relaxed) {
            self.count_zones();
        }
        for n in self.nodes.list() {
            if eviction_taint(&n).is_some() || is_evicting(&n) {
                self.queue.add(key(&n.metadata));
            }
        }
    }

    fn tell_change(&self, old: &Node, new: &Node) {
        if ready(old) == "True" {
            let name = new.name();
            let message = format!("Node {name} status is now: NodeNotReady");
            self.ctx.event(new, "Normal", "NodeNotReady", message);
        }
    }

    /// Whether the node may be evicted now, or when.
    fn may_evict(&self, node: &Node) -> Result<(), Option<Duration>> {
        self.count_zones();
        let turn = self.limiter.lock().take(&zone(node), is_evicting(node), Instant::now());
        self.is_holding_back.fetch_or(turn == Err(None), Relaxed);
        turn
    }

    fn count_zones(&self) {
        let paces = self.zones.lock().paces(&self.ctx.options.node_eviction);
        self.limiter.lock().set(paces, Instant::now());
    }

    async fn taint(&self, node: &Node, now: Timestamp) -> Result<Option<Duration>, Error> {
        let (evict, wait) = if eviction_taint(node).is_none() {
            (false, None)
        } else {
            match self.may_evict(node) {
                Ok(()) => (true, None),
                Err(wait) => (false, wait),
            }
        };
        if let Some(new) = wanted_taints(node, evict, now) {
            let patch = json!({
                "metadata": {"uid": node.metadata.uid, "resourceVersion": node.metadata.resource_version},
                "spec": {"taints": new},
            });
            let api = Api::<Node>::all(self.ctx.client.clone());
            api.patch(node.name(), &PatchParams::default(), &Patch::Merge(patch))
                .await?;
        }
        Ok(wait)
    }

    /// A failure waits for the node's next event: its backoff would delay the look at the node's heartbeats.
    async fn update_labels(&self, node: &Node) {
        let labels = labels::outdated(node);
        if labels.is_empty() {
            return;
        }
        let patch = Patch::Merge(json!({"metadata": {"uid": node.metadata.uid, "labels": labels}}));
        let api = Api::<Node>::all(self.ctx.client.clone());
        if let Err(error) = api.patch(node.name(), &PatchParams::default(), &patch).await {
            tracing::warn!(node = node.name(), %error, "update the beta labels of a node");
        }
    }
}

impl Reconcile for Controller {
    async fn reconcile(&self, name: &str) -> Outcome {
        let Some(node) = self.nodes.get(name) else {
            return Ok(None);
        };
        let grace = match health::condition(&node, "Ready") {
            Some(_) => self.ctx.options.node_monitor_grace_period,
            None => self.ctx.options.node_startup_grace_period,
        };
        let heard = *self.heard.lock().entry(name.to_owned()).or_insert_with(Instant::now);
        let nodes = self.nodes.len();
        let extended = self.lateness.lock().extend(grace, nodes);
        let silent_in = extended.checked_sub(heard.elapsed()).filter(|d| !d.is_zero());
        let now = Timestamp::now();
        if silent_in.is_none() {
            let unknown = unknown_conditions(&node, now);
            if !unknown.is_empty() {
                let asked = Instant::now();
                if self.has_unseen_renewal(name, heard).await? {
                    self.hear(name);
                    return Ok(Some(grace));
                }
                if asked.elapsed() > OVERLOADED_READ && heard.elapsed() < grace.saturating_mul(2) {
                    return Ok(Some(grace / 5));
                }
                // A status that the cache has not seen yet is a heartbeat.
                let metadata = json!({"uid": node.metadata.uid, "resourceVersion": node.metadata.resource_version});
                let patch = json!({"metadata": metadata, "status": {"conditions": unknown}});
                let api = Api::<Node>::all(self.ctx.client.clone());
                api.patch_status(name, &PatchParams::default(), &Patch::Strategic(patch))
                    .await?;
                tracing::info!(node = name, "node is silent; its status is unknown now");
                // The change itself brings the node back here, with its taints.
                return Ok(None);
            }
        }
        let wait = self.taint(&node, now).await?;
        self.update_labels(&node).await;
        // Once it is known to be silent, only a heartbeat changes anything, and that is an event.
        Ok(silent_in.into_iter().chain(wait).min())
    }
}

/// Conditions without their heartbeats.
fn conditions(n: &Node) -> Vec<(String, String)> {
    let list = n.status.iter().flat_map(|s| s.conditions.iter().flatten());
    list.map(|c| (c.type_.clone(), c.status.clone())).collect()
}
