//! EndpointSlices: the addresses behind each Service that has a selector.
pub mod desired;
mod hints;
mod plan;
#[cfg(test)]
mod tests;
mod topology;

use crate::common::batching::Batching;
use crate::common::keyed::{Reconcile, enqueue_own, serve};
use crate::common::pod_control::namespace_terminating;
use crate::common::pods::node_name;
use crate::common::service_pods::{enqueue_services_of, follow_pods, may_serve, selected, selector};
use crate::common::slices::Slices;
use crate::common::trigger_time::{TriggerTimes, stamp};
use crate::common::{Context, Error, Outcome};
use crate::nodelifecycle::{index_pods_by_node, pods_on};
use k8s_openapi::api::core::v1::{Node, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::{Event, ObjectExt, Store, WorkQueue};
use keelson_pods::slim::SlimPod;
use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::Arc;

/// Value of the label `endpointslice.kubernetes.io/managed-by`.
pub const MANAGED_BY: &str = "endpointslice-controller.k8s.io";
pub const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

struct Controller {
    ctx: Context,
    services: Store<Service>,
    pods: Store<SlimPod>,
    nodes: Store<Node>,
    slices: Slices,
    topology: topology::Topology,
    triggers: TriggerTimes,
    batching: Batching,
    /// Services that have a pod on a node that does not exist.
    awaiting_node: Mutex<HashSet<String>>,
    queue: WorkQueue<String>,
}

pub async fn run(ctx: Context) {
    let services = ctx.factory.informer::<Service>();
    let pods = ctx.factory.informer::<SlimPod>();
    let nodes = ctx.factory.informer::<Node>();
    let slices = ctx.factory.informer::<EndpointSlice>();
    let c = Arc::new(Controller {
        services: services.store(),
        pods: pods.store(),
        nodes: nodes.store(),
        slices: Slices::new(&ctx, slices.store(), MANAGED_BY),
        topology: Default::default(),
        triggers: TriggerTimes::default(),
        batching: Batching::default(),
        awaiting_node: Mutex::default(),
        queue: WorkQueue::new("endpoint_slice"),
        ctx: ctx.clone(),
    });
    index_pods_by_node(&c.pods);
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
    c.queue.defer_waiting(|_| false);
    serve(&ctx, &c.queue, c.clone()).await;
}

impl Controller {
    /// Endpoints carry the zone of their node, and automatic hints depend on all nodes.
    fn on_node(&self, event: &Event<Node>) {
        for service in self.topology.observe(event) {
            self.queue.add(service);
        }
        if matches!(event, Event::Added(_)) {
            for service in self.awaiting_node.lock().drain() {
                self.queue.add(service);
            }
        }
        let changed = match event {
            Event::Updated(old, new) => old.label(ZONE_LABEL) != new.label(ZONE_LABEL),
            Event::Added(n) | Event::Deleted(n) => n.label(ZONE_LABEL).is_some(),
        };
        if changed {
            for pod in pods_on(&self.pods, event.object().name()) {
                enqueue_services_of(&pod, &self.services, &self.queue);
            }
        }
    }

    /// Leaves out the pods of deleted nodes. They look ready until they are collected, and their addresses lead nowhere.
    fn with_nodes(&self, k: &str, service: &Service, mut pods: Vec<Arc<SlimPod>>) -> Vec<Arc<SlimPod>> {
        if service.spec.as_ref().and_then(|s| s.publish_not_ready_addresses) == Some(true) {
            return pods;
        }
        // Noted first, so that a node that arrives during the search queues the Service again.
        self.awaiting_node.lock().insert(k.to_owned());
        let is_lost = |pod: &SlimPod| !node_name(pod).is_empty() && !self.nodes.contains(node_name(pod));
        match pods.iter().find(|pod| is_lost(pod) && may_serve(pod, true)) {
            Some(pod) => {
                let (name, node) = (pod.name(), node_name(pod));
                self.warn(
                    k,
                    service,
                    format!("skipping Pod {name} for Service {k}: Node {node} Not Found"),
                );
                pods.retain(|pod| !is_lost(pod));
            }
            None => {
                self.awaiting_node.lock().remove(k);
            }
        }
        pods
    }

    fn warn(&self, k: &str, service: &Service, why: impl std::fmt::Display) {
        let message = format!("Error updating Endpoint Slices for Service {k}: {why}");
        self.ctx
            .event(service, "Warning", "FailedToUpdateEndpointSlices", message);
    }

    fn on_slice(&self, event: &Event<EndpointSlice>) {
        for service in self.slices.observe(event) {
            self.queue.add(service);
        }
    }
}

impl Reconcile for Controller {
    async fn reconcile(&self, k: &str) -> Outcome {
        if let Some(wait) = self.batching.wait(k) {
            return Ok(Some(wait));
        }
        let Some(service) = self.services.get(k) else {
            // The garbage collector takes the slices.
            self.slices.forget(k);
            self.topology.forget(k);
            self.triggers.forget(k);
            self.awaiting_node.lock().remove(k);
            return Ok(None);
        };
        if selector(&service).is_none() {
            return Ok(None);
        }
        if let Some(wait) = self.slices.pending(k) {
            return Ok(Some(wait));
        }
        let pods = self.with_nodes(k, &service, selected(&self.pods, &service));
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
        let trigger = self.triggers.advance(k, &service, &pods);
        for slice in plan.create.iter_mut().chain(&mut plan.update) {
            stamp(&mut slice.metadata, trigger);
        }
        if !plan.create.is_empty() || !plan.update.is_empty() {
            self.batching.wrote(k, pods.len());
        }
        match self.slices.apply(k, plan).await {
            Ok(()) => Ok(None),
            // The Service is about to be deleted too.
            Err(error) if namespace_terminating(&error) => Ok(None),
            // A slice or the namespace is gone, and the informers will say so.
            Err(e) if e.is_not_found() => Err(Error::Behind),
            Err(e) => {
                if !e.is_conflict() {
                    self.warn(k, &service, &e);
                }
                Err(Error::Client(e))
            }
        }
    }
}
