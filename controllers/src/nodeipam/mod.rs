//! Gives each node that has none a part of the pod network; runs only where `cluster_cidr` is set.
mod pool;

pub use pool::{NodeRanges, Pool};

use crate::common::keyed::{Reconcile, done, serve};
use crate::common::{Context, Error, Outcome, key};
use ipnet::IpNet;
use k8s_openapi::api::core::v1::Node;
use keelson_client::{Api, Event, Patch, PatchParams, Store, WorkQueue};
use parking_lot::Mutex;
use serde_json::json;
use std::collections::HashMap;
use std::sync::Arc;

fn cidr(n: &Node) -> Option<&str> {
    let cidr = n.spec.as_ref()?.pod_cidr.as_deref();
    cidr.filter(|c| !c.is_empty())
}

struct Controller {
    ctx: Context,
    nodes: Store<Node>,
    pools: Vec<Pool>,
    /// Given, and perhaps not yet seen on the node.
    given: Mutex<HashMap<String, Vec<IpNet>>>,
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
        pools,
        given: Mutex::default(),
        ctx: ctx.clone(),
    });
    // What nodes have must be known before anything is given.
    nodes.wait_synced().await;
    let (h, q) = (c.clone(), queue.clone());
    nodes.on_event(move |e| match e {
        Event::Deleted(n) => {
            h.given.lock().remove(&key(&n.metadata));
        }
        e if cidr(e.object()).is_none() => q.add(key(&e.object().metadata)),
        _ => {}
    });
    serve(&ctx, &queue, c).await;
}

impl Reconcile for Controller {
    async fn reconcile(&self, name: &str) -> Outcome {
        let Some(node) = self.nodes.get(name).filter(|n| cidr(n).is_none()) else {
            return Ok(None);
        };
        let Some(parts) = self.give(name) else {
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

impl Controller {
    /// A part of each pool; the same ones again if the node's patch has failed.
    fn give(&self, name: &str) -> Option<Vec<IpNet>> {
        let mut given = self.given.lock();
        if let Some(parts) = given.get(name) {
            return Some(parts.clone());
        }
        let mut taken = self.ctx.options.node_ranges.reserved.clone();
        taken.extend(given.values().flatten());
        for spec in self.nodes.list().iter().filter_map(|n| n.spec.as_ref()) {
            let all = spec.pod_cidrs.iter().flatten().chain(&spec.pod_cidr);
            taken.extend(all.filter_map(|text| text.parse::<IpNet>().ok()));
        }
        let parts: Vec<IpNet> = self
            .pools
            .iter()
            .map(|pool| pool.free(&mut taken))
            .collect::<Option<_>>()?;
        given.insert(name.to_owned(), parts.clone());
        Some(parts)
    }
}
