//! EndpointSlices: the addresses behind each Service that has a selector.
pub mod desired;
mod hints;
mod plan;
#[cfg(test)]
mod tests;
mod topology;

use crate::common::keyed::{Reconcile, enqueue_own, serve};
use crate::common::service_pods::{follow_pods, selected, selector};
use crate::common::slices::Slices;
use crate::common::{Context, Error, Outcome, key};
use k8s_openapi::api::core::v1::{Node, Pod, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::{Event, ObjectExt, Store, WorkQueue};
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
    enqueue_own(&services, &c.queue);
    follow_pods(&pods, services.store(), c.queue.clone());
    let h = c.clone();
    nodes.on_event(move |e| h.on_node(e));
    let h = c.clone();
    slices.on_event(move |e| h.on_slice(e));
    services.wait_synced().await;
    pods.wait_synced().await;
    nodes.wait_synced().await;
    slices.wait_synced().await;
    serve(&ctx, &c.queue, c.clone()).await;
}

impl Controller {
    /// Endpoints carry the zone of their node, and automatic hints depend on all nodes.
    fn on_node(&self, event: &Event<Node>) {
        for service in self.topology.observe(event) {
            self.queue.add(service);
        }
        let changed = match event {
            Event::Updated(old, new) => old.label(ZONE_LABEL) != new.label(ZONE_LABEL),
            Event::Added(n) | Event::Deleted(n) => n.label(ZONE_LABEL).is_some(),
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
}

impl Reconcile for Controller {
    async fn reconcile(&self, k: &str) -> Outcome {
        let Some(service) = self.services.get(k) else {
            // The garbage collector takes the slices.
            self.slices.forget(k);
            self.topology.forget(k);
            return Ok(None);
        };
        if selector(&service).is_none() {
            return Ok(None);
        }
        if let Some(wait) = self.slices.pending(k) {
            return Ok(Some(wait));
        }
        let pods = selected(&self.pods, &service);
        let zone = |node: &str| self.nodes.get(node)?.metadata.labels.as_ref()?.get(ZONE_LABEL).cloned();
        let mut wanted = match desired::desired(&service, &pods, zone) {
            Ok(wanted) => wanted,
            Err(why) => return self.ctx.refuse(&*service, &why),
        };
        self.topology.add_hints(&self.ctx, &self.nodes, &service, &mut wanted);
        let existing = self.slices.of(k);
        let mut plan = plan::plan(&service, wanted, &existing);
        if service.is_deleting() {
            plan.avoid_creations();
        }
        match self.slices.apply(k, plan).await {
            Ok(()) => Ok(None),
            // A slice or the namespace is gone, and the informers will say so.
            Err(e) if e.is_not_found() => Err(Error::Behind),
            Err(e) => {
                if !e.is_conflict() {
                    let message = format!("Error updating Endpoint Slices for Service {k}: {e}");
                    self.ctx
                        .event(&*service, "Warning", "FailedToUpdateEndpointSlices", message);
                }
                Err(Error::Client(e))
            }
        }
    }
}
