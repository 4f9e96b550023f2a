//! Reacts to what the control plane writes into the Node.
use crate::agent::Agent;
use k8s_openapi::api::core::v1::Node;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

const RETRY: Duration = Duration::from_secs(2);

/// Passes the pod CIDRs to the runtime. Sets `overwritten` when the node was taken for dead, as after a network
/// partition: its status must then be written although nothing changed here.
pub async fn run(agent: &Agent, overwritten: &AtomicBool) {
    let name = &agent.options.node_name;
    let informer = keelson_client::node::own_node(&agent.client, name, &agent.stop);
    let changed = Arc::new(Notify::new());
    let notify = changed.clone();
    informer.on_event(move |_| notify.notify_one());
    // Whoever chose the range in the options has configured the network with it.
    let mut passed = agent.options.pod_cidr.clone();
    let mut mirrored_resources = BTreeSet::new();
    loop {
        changed.notified().await;
        let Some(node) = informer.store().get(name) else {
            continue;
        };
        if is_unknown(&node) {
            overwritten.store(true, Ordering::Relaxed);
            agent.node_changed.notify_one();
        }
        if let Err(error) = super::extended_resources::make_allocatable(agent, &node, &mut mirrored_resources).await {
            tracing::warn!(%error, "make the node's extended resources allocatable");
            tokio::time::sleep(RETRY).await;
            changed.notify_one();
        }
        let cidrs = node
            .spec
            .as_ref()
            .and_then(|spec| Some(spec.pod_cidrs.as_ref()?.join(",")));
        if let Some(cidrs) = cidrs.filter(|cidrs| *cidrs != passed) {
            match agent.cri.set_pod_cidr(cidrs.clone()).await {
                Ok(()) => passed = cidrs,
                Err(error) => {
                    tracing::warn!(%error, "pass the pod CIDR to the runtime");
                    tokio::time::sleep(RETRY).await;
                    changed.notify_one();
                }
            }
        }
    }
}

fn is_unknown(node: &Node) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|c| c.type_ == "Ready" && c.status == "Unknown")
}
