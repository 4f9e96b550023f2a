//! Gives each node that has none a part of the pod network; runs only where `cluster_cidr` is set.
mod ledger;
mod pool;

pub use pool::{NodeRanges, Pool};

use crate::common::keyed::{Reconcile, done, serve};
use crate::common::{Context, Error, Outcome, key};
use k8s_openapi::api::core::v1::Node;
use keelson_client::{Api, Event, Patch, PatchParams, Store, WorkQueue};
use ledger::Ledger;
use parking_lot::Mutex;
use serde_json::json;
use std::sync::Arc;

fn cidr(n: &Node) -> Option<&str> {
    let cidr = n.spec.as_ref()?.pod_cidr.as_deref();
    cidr.filter(|c| !c.is_empty())
}

struct Controller {
    ctx: Context,
    nodes: Store<Node>,
    ledger: Mutex<Ledger>,
}

pub async fn run(ctx: Context) {
    let text = ctx.options.cluster_cidr.as_deref().unwrap_or_default();
    let pools = match Pool::parse(text, &ctx.options.node_ranges) {
        Ok(pools) => pools,
        Err(error) => return tracing::error!(error, "nodes get no pod network"),
    };
    let nodes = ctx.factory.informer::<Node>();
    let queue = WorkQueue::<String>::new("cidrallocator_node");
    let c = Arc::new(Controller {
        nodes: nodes.store(),
        ledger: Mutex::new(Ledger::new(pools, &ctx.options.node_ranges.reserved)),
        ctx: ctx.clone(),
    });
    // What nodes have must be known before anything is given.
    nodes.wait_synced().await;
    let (h, q) = (c.clone(), queue.clone());
    nodes.on_event(move |event| {
        let (node, name) = (event.object(), key(&event.object().metadata));
        let texts = node
            .spec
            .iter()
            .flat_map(|spec| spec.pod_cidrs.as_deref().unwrap_or(spec.pod_cidr.as_slice()));
        match event {
            Event::Deleted(_) => h.ledger.lock().set(&name, Vec::new()),
            _ if cidr(node).is_none() => q.add(name),
            _ => h
                .ledger
                .lock()
                .set(&name, texts.filter_map(|text| text.parse().ok()).collect()),
        }
    });
    serve(&ctx, &queue, c).await;
}

impl Reconcile for Controller {
    async fn reconcile(&self, name: &str) -> Outcome {
        let Some(node) = self.nodes.get(name).filter(|n| cidr(n).is_none()) else {
            return Ok(None);
        };
        let Some(parts) = self.ledger.lock().give(name) else {
            let message = format!("Node {name} status is now: CIDRNotAvailable");
            self.ctx.event(&*node, "Normal", "CIDRNotAvailable", message);
            return Err(Error::Other(format!("no pod network is left for node {name}")));
        };
        let patch = json!({
            "metadata": {"uid": node.metadata.uid},
            "spec": {"podCIDR": parts.first(), "podCIDRs": parts},
        });
        let api = Api::<Node>::all(self.ctx.client.clone());
        done(api.patch(name, &PatchParams::default(), &Patch::Strategic(patch)).await)
    }
}
