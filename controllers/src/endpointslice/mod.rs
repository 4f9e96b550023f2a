//! EndpointSlices: the addresses behind each Service that has a selector.
pub mod desired;
mod hints;
mod plan;
#[cfg(test)]
mod tests;
mod topology;

use crate::common::service_pods::{matters, selector, selects};
use crate::common::slices::Slices;
use crate::common::{Context, Error, Outcome, key};
use k8s_openapi::api::core::v1::{Node, Pod, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::events::object_ref;
use keelson_client::{Event, Store, WorkQueue};
use std::sync::Arc;

/// Value of the label `endpointslice.kubernetes.io/managed-by`.
pub const MANAGED_BY: &str = "endpointslice-controller.k8s.io";
pub const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

struct Controller {
    ctx: Context,
    services: Store<Service>,
    pods: Store<Pod>,
    nodes: Store<Node>,
    slices: Slices,
    topology: topology::Topology,
    queue: WorkQueue<String>,
}

pub async fn run(ctx: Context) {
    let services = ctx.factory.informer::<Service>();
    let pods = ctx.factory.informer::<Pod>();
    let nodes = ctx.factory.informer::<Node>();
    let slices = ctx.factory.informer::<EndpointSlice>();
    let c = Arc::new(Controller {
        services: services.store(),
        pods: pods.store(),
        nodes: nodes.store(),
        slices: Slices::new(&ctx, slices.store(), MANAGED_BY),
        topology: Default::default(),
        queue: WorkQueue::new("endpoint_slice"),
        ctx: ctx.clone(),
    });
    let q = c.queue.clone();
    services.on_event(move |e| q.add(key(&e.object().metadata)));
    let h = c.clone();
    pods.on_event(move |e| h.on_pod(e));
    let h = c.clone();
    nodes.on_event(move |e| h.on_node(e));
    let h = c.clone();
    slices.on_event(move |e| h.on_slice(e));
    services.wait_synced().await;
    pods.wait_synced().await;
    nodes.wait_synced().await;
    slices.wait_synced().await;
    let queue = c.queue.clone();
    ctx.work(&queue, move |k| {
        let c = c.clone();
        async move { c.reconcile(&k).await }
    })
    .await;
}

impl Controller {
    fn on_pod(&self, event: &Event<Pod>) {
        let old = match event {
            Event::Updated(old, new) if !matters(old, new) => return,
            Event::Updated(old, _) => Some(old),
            _ => None,
        };
        let pod = event.object();
        for s in self
            .services
            .list_namespace(pod.metadata.namespace.as_deref().unwrap_or_default())
        {
            if selects(&s, pod.metadata.labels.as_ref()) || old.is_some_and(|o| selects(&s, o.metadata.labels.as_ref()))
            {
                self.queue.add(key(&s.metadata));
            }
        }
    }

    /// Endpoints carry the zone of their node, and automatic hints depend on all nodes.
    fn on_node(&self, event: &Event<Node>) {
        for service in self.topology.observe(event) {
            self.queue.add(service);
        }
        let zone = |n: &Node| n.metadata.labels.as_ref().and_then(|l| l.get(ZONE_LABEL)).cloned();
        let changed = match event {
            Event::Updated(old, new) => zone(old) != zone(new),
            Event::Added(n) | Event::Deleted(n) => zone(n).is_some(),
        };
        if changed {
            for s in self.services.list() {
                self.queue.add(key(&s.metadata));
            }
        }
    }

    fn on_slice(&self, event: &Event<EndpointSlice>) {
        for service in self.slices.observe(event) {
            self.queue.add(service);
        }
    }

    async fn reconcile(&self, k: &str) -> Outcome {
        let Some(service) = self.services.get(k) else {
            // The garbage collector takes the slices.
            self.slices.forget(k);
            self.topology.forget(k);
            return Ok(None);
        };
        if selector(&service).is_none() || service.metadata.deletion_timestamp.is_some() {
            return Ok(None);
        }
        if let Some(wait) = self.slices.pending(k) {
            return Ok(Some(wait));
        }
        let namespace = service.metadata.namespace.as_deref().unwrap_or_default();
        let pods: Vec<_> = self
            .pods
            .list_namespace(namespace)
            .into_iter()
            .filter(|p| selects(&service, p.metadata.labels.as_ref()))
            .collect();
        let zone = |node: &str| self.nodes.get(node)?.metadata.labels.as_ref()?.get(ZONE_LABEL).cloned();
        let mut wanted = match desired::desired(&service, &pods, zone) {
            Ok(wanted) => wanted,
            Err(why) => return self.ctx.refuse(&*service, &why),
        };
        self.topology.add_hints(&self.ctx, &self.nodes, &service, &mut wanted);
        let existing = self.slices.of(k);
        let plan = plan::plan(&service, wanted, &existing);
        match self.slices.apply(k, plan).await {
            Ok(()) => Ok(None),
            // A slice or the namespace is gone, and the informers will say so.
            Err(e) if e.is_not_found() => Err(Error::Behind),
            Err(e) => {
                if !e.is_conflict() {
                    self.ctx.events.event(
                        &object_ref(&*service),
                        "Warning",
                        "FailedToUpdateEndpointSlices",
                        format!("Error updating Endpoint Slices for Service {k}: {e}"),
                    );
                }
                Err(Error::Client(e))
            }
        }
    }
}
