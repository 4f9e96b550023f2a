//! Announces the addresses of the ranges on the nodes' link.
//!
//! Each node that may serve an address is a candidate for it. The candidates elect the holder on the link itself, so
//! an address also moves while the API is down.

mod address;
mod candidate;
mod election;
mod packets;
#[cfg(test)]
mod tests;

use crate::Task;
use crate::objects::{self, NodeView, balanced};
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{Node, Service};
use keelson_client::informer::key_of;
use keelson_client::{Api, Client, Event, Informer, ListParams, ObjectExt, WorkQueue};
use std::collections::HashMap;
use std::net::IpAddr;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio_util::sync::CancellationToken;

/// Runs until `stop`, then gives its addresses up. The client needs to list and watch Services, EndpointSlices and Nodes.
#[inline(never)]
pub fn run(node_name: String, ranges: Vec<IpNet>, client: Client, stop: CancellationToken) -> Task {
    Box::pin(async move {
        let informers = stop.child_token();
        let _stop_informers = informers.clone().drop_guard();
        let mut tasks = JoinSet::new();
        stop.run_until_cancelled(follow(&node_name, &ranges, client, informers, &mut tasks))
            .await;
        tasks.shutdown().await;
    })
}

/// Competes for one address on its link, and holds it after a win, until the future is dropped. `is_inherited` says that
/// the program before this one has left it on the link.
#[inline(never)]
pub fn compete_for(ip: IpAddr, is_inherited: bool) -> Task {
    Box::pin(async move {
        let (_always, mut is_eligible) = watch::channel(true);
        if is_inherited && let Err(error) = candidate::compete(ip, true, &mut is_eligible).await {
            tracing::warn!(%ip, %error, "go on announcing the address");
        }
        candidate::run(ip, is_eligible).await
    })
}

async fn follow(node_name: &str, ranges: &[IpNet], client: Client, stop: CancellationToken, tasks: &mut JoinSet<()>) {
    let queue = WorkQueue::<String>::new("announcer");
    let balancers = ListParams::fields("spec.type=LoadBalancer");
    let services = Informer::<Service>::new(Api::all(client.clone()), balancers)
        .batched(keelson_client::node::SERVICE_FIELDS)
        .run(stop.clone());
    let is_needed = CancellationToken::new();
    let (changed, needed) = (queue.clone(), is_needed.clone());
    services.on_event(move |event| {
        changed.add(key_of(&**event.object()));
        needed.cancel();
    });
    is_needed.cancelled().await;

    let nodes = objects::watch_nodes(&client, ListParams::fields(format!("metadata.name={node_name}")), &stop);
    let (changed, store) = (queue.clone(), services.store());
    nodes.on_event(move |event| {
        if !matches!(event, Event::Updated(old, new) if NodeView::of(old) == NodeView::of(new)) {
            store.keys().iter().for_each(|key| changed.add(key.to_string()));
        }
    });
    let labelled = Informer::<Node>::new(Api::all(client.clone()), ListParams::labels(objects::ENABLE_LABEL))
        .batched("metadata(labels)")
        .run(stop.clone());
    let has_label = |node: &Node| node.label(objects::ENABLE_LABEL).is_some();
    let changed = queue.clone();
    let store = services.store();
    labelled.on_event(move |event| {
        if !matches!(event, Event::Updated(old, new) if has_label(old) == has_label(new)) {
            store.keys().iter().for_each(|key| changed.add(key.to_string()));
        }
    });
    let slices = objects::watch_slices(&client, &stop);
    let (changed, store) = (queue.clone(), services.store());
    slices.on_event(move |event| {
        if let Some(key) = objects::service_of(event.object()).filter(|key| store.contains(key)) {
            changed.add(key);
        }
    });
    tokio::join!(nodes.wait_synced(), labelled.wait_synced(), slices.wait_synced());

    // The addresses of a Service, and whether this node may announce them.
    let wanted = |key: &str| -> Option<(Vec<IpAddr>, bool)> {
        let (service, node) = (
            services.store().get(key)?,
            NodeView::of(&*nodes.store().get(node_name)?),
        );
        let has_endpoints = !objects::is_local(balanced(&service)?)
            || objects::endpoint_nodes(&slices.store(), key)
                .preferred()
                .contains(node_name);
        let is_selected =
            node.is_selected(objects::pool(&service)) || !labelled.store().list().iter().any(|node| has_label(node));
        let mut addresses = objects::ingress_ips(&service);
        addresses.retain(|ip| ranges.iter().any(|range| range.contains(ip)) && !node.addresses.contains(ip));
        Some((addresses, node.serves && is_selected && has_endpoints))
    };
    let mut candidates = HashMap::<String, HashMap<IpAddr, (AbortHandle, watch::Sender<bool>)>>::new();
    while let Some(key) = queue.get().await {
        let (addresses, is_eligible) = wanted(&key).unwrap_or_default();
        let mut running = candidates.remove(&key).unwrap_or_default();
        running
            .extract_if(|ip, _| !addresses.contains(ip))
            .for_each(|(_, (task, _))| task.abort());
        for ip in addresses {
            let (_, eligibility) = running.entry(ip).or_insert_with(|| {
                let (sender, receiver) = watch::channel(is_eligible);
                (tasks.spawn(candidate::run(ip, receiver)), sender)
            });
            eligibility.send_replace(is_eligible);
        }
        queue.done(&key);
        if !running.is_empty() {
            candidates.insert(key, running);
        }
        while tasks.try_join_next().is_some() {}
    }
}
