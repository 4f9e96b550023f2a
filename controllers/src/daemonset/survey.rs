//! A DaemonSet's pods sorted by node, and the status that they add up to. Pure.
use super::placement::{Fit, Template, target_node};
use crate::common::pods::{is_available, is_ready, is_terminal, node_name};
use k8s_openapi::api::apps::v1::{DaemonSetSpec, DaemonSetStatus};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use keelson_client::ObjectExt;
use keelson_pods::slim::SlimPod;
use std::collections::BTreeMap;
use std::sync::Arc;

/// One pod of the set.
#[derive(Clone, Copy)]
pub struct Daemon<'a> {
    pub pod: &'a Arc<SlimPod>,
    /// It has the current template.
    pub current: bool,
    /// It has been ready for `minReadySeconds`.
    pub available: bool,
}

/// One node, with the set's pods there.
pub struct Slot<'a> {
    pub node: &'a str,
    pub fit: Fit,
    /// Bound pods first, then the oldest.
    pub daemons: Vec<Daemon<'a>>,
}

impl<'a> Slot<'a> {
    /// The pods that are not being deleted.
    pub fn remaining(&self) -> impl Iterator<Item = Daemon<'a>> {
        self.daemons.iter().copied().filter(|d| !d.pod.is_deleting())
    }
}

/// Where a DaemonSet has pods, and where it should.
pub struct Survey<'a> {
    /// The nodes that have a pod or want one.
    pub slots: Vec<Slot<'a>>,
    /// Unbound pods whose node is gone. The pod garbage collector deletes only bound ones.
    pub stranded: Vec<&'a Arc<SlimPod>>,
    /// Deleted nodes that still have a pod, but no available one. They count against a rollout's budget.
    pub lost: usize,
}

impl<'a> Survey<'a> {
    /// `hash` names the current revision.
    pub fn new(
        spec: &DaemonSetSpec,
        template: &Template,
        hash: &str,
        nodes: &'a [Arc<Node>],
        pods: &'a [Arc<SlimPod>],
        now: Timestamp,
    ) -> Self {
        let mut by_node: BTreeMap<&str, Vec<Daemon>> = BTreeMap::new();
        // A deleted pod that has ended occupies nothing, however long a finalizer holds it.
        for pod in pods.iter().filter(|p| !p.is_deleting() || !is_terminal(p)) {
            if let Some(node) = target_node(pod) {
                by_node.entry(node).or_default().push(Daemon {
                    pod,
                    current: template.is_current(pod, hash),
                    available: is_available(pod, spec.min_ready_seconds.unwrap_or(0), now),
                });
            }
        }
        let slots = nodes.iter().filter_map(|node| {
            let (fit, node) = (template.fit(node), node.metadata.name.as_deref()?);
            let mut daemons = by_node.remove(node).unwrap_or_default();
            // Timestamps are whole seconds. Within one second, the old template came first.
            daemons.sort_by_key(|&Daemon { pod, current, .. }| {
                (
                    node_name(pod).is_empty(),
                    &pod.metadata.creation_timestamp,
                    current,
                    &pod.metadata.name,
                )
            });
            (fit == Fit::Wanted || !daemons.is_empty()).then_some(Slot { node, fit, daemons })
        });
        let slots = slots.collect();
        let serves = |daemon: &Daemon| daemon.available && !daemon.pod.is_deleting();
        let lost = by_node.values().filter(|daemons| !daemons.iter().any(serves)).count();
        let homeless = by_node.into_values().flatten().map(|daemon| daemon.pod);
        let stranded = homeless.filter(|pod| node_name(pod).is_empty() && !pod.is_deleting());
        Survey {
            slots,
            stranded: stranded.collect(),
            lost,
        }
    }

    /// The nodes that should have a pod.
    pub fn wanted(&self) -> impl Iterator<Item = &Slot<'a>> {
        self.slots.iter().filter(|slot| slot.fit == Fit::Wanted)
    }

    /// `old` with new counts. They count nodes, and each node is judged by its first pod.
    pub fn status(&self, old: DaemonSetStatus) -> DaemonSetStatus {
        let first = || self.wanted().filter_map(|slot| slot.daemons.first());
        let desired = count(self.wanted());
        let available = count(first().filter(|d| d.available));
        let unless_zero = |n| (n != 0).then_some(n);
        DaemonSetStatus {
            desired_number_scheduled: desired,
            current_number_scheduled: count(first()),
            number_misscheduled: count(self.slots.iter()) - desired,
            number_ready: count(first().filter(|d| is_ready(d.pod))),
            number_available: unless_zero(available),
            number_unavailable: unless_zero(desired - available),
            updated_number_scheduled: unless_zero(count(first().filter(|d| d.current))),
            ..old
        }
    }
}

/// A count in the API's type.
pub fn count(items: impl Iterator) -> i32 {
    i32::try_from(items.count()).unwrap_or(i32::MAX)
}
