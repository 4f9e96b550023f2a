//! Gives Services their addresses: keeps `status.loadBalancer` and the finalizer, and reports by events.

mod claims;
mod nodes;
mod sync;
#[cfg(test)]
mod tests;
mod write;

pub use write::release_all;

use crate::Task;
use crate::objects::{self, NodeView, balanced};
use crate::ports::Port;
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{Node, Service};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use keelson_client::informer::key_of;
use keelson_client::{Api, Client, Event, Informer, ListParams, ObjectExt, WorkQueue};
use nodes::Nodes;
use parking_lot::Mutex;
use std::sync::Arc;
use sync::Controller;
use tokio_util::sync::CancellationToken;

const FINALIZER: &str = "service.kubernetes.io/load-balancer-cleanup";
/// An index with the single value "".
const BALANCED: &str = "balanced";
const BY_NODE_PORT: &str = "node-port";

/// Runs the controller until `stop`. With no `ranges`, Services get the nodes' addresses. Only one may run at a time.
#[inline(never)]
pub fn run(ranges: Vec<IpNet>, client: Client, stop: CancellationToken) -> Task {
    Box::pin(async move {
        let informers = stop.child_token();
        let _stop_informers = informers.clone().drop_guard();
        stop.run_until_cancelled(follow(ranges, client, informers)).await;
    })
}

fn is_ours(service: &Service) -> bool {
    balanced(service).is_some() || (service.has_finalizer(FINALIZER) && !objects::is_foreign(service))
}

fn node_ports(service: &Service) -> Vec<String> {
    let ports = service.spec.iter().flat_map(|spec| spec.ports.iter().flatten());
    ports
        .filter_map(Port::node_port_of)
        .map(|port| port.to_string())
        .collect()
}

/// Keeps only the name of a Service that does not concern the controller.
fn trim(service: &mut Service) {
    if !is_ours(service) && node_ports(service).is_empty() {
        let ObjectMeta {
            name, namespace, uid, ..
        } = std::mem::take(service).metadata;
        service.metadata = ObjectMeta {
            name,
            namespace,
            uid,
            ..ObjectMeta::default()
        };
    }
}

/// Returns whether the event changed anything that matters.
fn apply(nodes: &mut Nodes, event: &Event<Node>) -> bool {
    let (name, view) = (key_of(&**event.object()), NodeView::of(event.object()));
    match event {
        Event::Deleted(_) => nodes.remove(&name),
        Event::Updated(old, _) if NodeView::of(old) == view => return false,
        Event::Added(_) | Event::Updated(..) => nodes.insert(&name, view),
    }
    true
}

async fn follow(ranges: Vec<IpNet>, client: Client, stop: CancellationToken) {
    let queue = WorkQueue::<String>::new("service");
    let services = Informer::<Service>::new(Api::all(client.clone()), ListParams::default())
        .with_transform(trim)
        .with_index(BALANCED, |service| {
            balanced(service).map(|_| String::new()).into_iter().collect()
        })
        .with_index(BY_NODE_PORT, node_ports)
        .run(stop.clone());
    let is_needed = CancellationToken::new();
    let (changed, needed) = (queue.clone(), is_needed.clone());
    services.on_event(move |event| {
        let may_hold_claims = match event {
            Event::Added(_) => false,
            Event::Updated(old, _) => is_ours(old),
            Event::Deleted(_) => needed.is_cancelled(),
        };
        if may_hold_claims || is_ours(event.object()) {
            changed.add(key_of(&**event.object()));
            needed.cancel();
        }
    });
    services.wait_synced().await;
    is_needed.cancelled().await;

    let nodes = Arc::new(Mutex::new(Nodes::default()));
    let node_informer = objects::watch_nodes(&client, ListParams::default(), &stop);
    let (known, changed, store) = (nodes.clone(), queue.clone(), services.store());
    node_informer.on_event(move |event| {
        if apply(&mut known.lock(), event) {
            store
                .by_index(BALANCED, "")
                .iter()
                .for_each(|service| changed.add(key_of(&**service)));
        }
    });
    let slices = objects::watch_slices(&client, &stop);
    let (changed, store) = (queue.clone(), services.store());
    slices.on_event(move |event| {
        let service = objects::service_of(event.object()).and_then(|key| store.get(&key));
        if let Some(service) = service.filter(|service| balanced(service).is_some_and(objects::is_local)) {
            changed.add(key_of(&*service));
        }
    });
    tokio::join!(node_informer.wait_synced(), slices.wait_synced());

    // One worker, because each decision depends on the claims of those before it.
    let mut controller = Controller::new(ranges, client, queue.clone(), services.store(), slices.store(), nodes);
    while let Some(key) = queue.get().await {
        match controller.sync(&key).await {
            Ok(()) => queue.forget(&key),
            Err(error) => {
                if !error.is_conflict() && !error.is_not_found() {
                    tracing::warn!(%error, service = key, "sync a load balancer; retrying");
                }
                queue.add_rate_limited(key.clone());
            }
        }
        queue.done(&key);
    }
}
