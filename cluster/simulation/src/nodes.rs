//! Brings every Node to life, and keeps its Lease.

use crate::addresses::{AddressPool, NODE_RANGE};
use crate::{Outcome, POWER_ANNOTATION, Simulation, WORKERS, create_once, is_manual, node_status, patch_version};
use k8s_openapi::api::core::v1::Node;
use keelson_client::{Client, Error, ObjectExt, Store, WorkQueue, untyped};
use keelson_machinery::meta;
use keelson_machinery::tree::same;
use serde_json::{Value, json};
use std::sync::Arc;

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";

struct Nodes {
    simulation: Simulation,
    store: Store<Node>,
    addresses: AddressPool,
}

/// Returns the internal address of a node.
pub fn address(node: &Node) -> Option<&str> {
    let mut addresses = node.status.as_ref()?.addresses.iter().flatten();
    Some(&addresses.find(|address| address.type_ == "InternalIP")?.address)
}

/// Returns whether a node looks after its pods.
pub fn is_running(node: &Node) -> bool {
    node.annotation(POWER_ANNOTATION) != Some("off")
        && node.annotation(crate::MANUAL_ANNOTATION) != Some("true")
        && node.status.as_ref().is_some_and(|status| status.addresses.is_some())
}

pub async fn run(simulation: &Simulation, store: Store<Node>, queue: WorkQueue<String>) {
    let addresses = AddressPool::default();
    for node in store.list() {
        addresses.adopt(node.name(), address(&node).unwrap_or_default());
    }
    let nodes = Arc::new(Nodes {
        simulation: simulation.clone(),
        store,
        addresses,
    });
    queue.run(WORKERS, move |name| nodes.clone().reconcile(name)).await;
}

impl Nodes {
    async fn reconcile(self: Arc<Self>, name: String) -> Outcome {
        let Some(typed) = self.store.get(&name) else {
            self.addresses.release(&name);
            return Ok(None);
        };
        let node = json!(typed);
        if is_manual(&node) {
            return Ok(None);
        }
        let address = address(&typed)
            .and_then(|text| text.parse().ok())
            .or_else(|| self.addresses.assign(&name, &name, NODE_RANGE));
        let address = address.ok_or_else(|| Error::Config("no address is left for a simulated node".into()))?;
        let options = &self.simulation.options;
        let client = self.simulation.node_client(&name);
        let is_on = meta::annotation(&node, POWER_ANNOTATION) != Some("off");
        if is_on {
            renew_lease(&client, &node).await?;
        }
        let wanted = node_status::completed(&node, node_status::node(&name, address, &options.features), is_on);
        if !same(&wanted["status"], &node["status"]) || wanted["metadata"]["labels"] != node["metadata"]["labels"] {
            patch_version(&client, &format!("/api/v1/nodes/{name}/status"), &node, wanted).await?;
        }
        Ok(is_on.then_some(options.lease_period))
    }
}

async fn renew_lease(client: &Client, node: &Value) -> Result<(), Error> {
    let name = meta::name(node);
    let owner = json!({"apiVersion": "v1", "kind": "Node", "name": name, "uid": meta::uid(node)});
    let lease = json!({"metadata": {"name": name, "ownerReferences": [owner]}, "spec": node_status::lease_spec(name)});
    match untyped::send(client, http::Method::PATCH, &format!("{LEASES}/{name}"), Some(&lease)).await {
        Err(error) if error.is_not_found() => create_once(client, LEASES, &lease).await,
        outcome => outcome.map(drop),
    }
}
