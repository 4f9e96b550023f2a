//! Unschedulable pods, grouped so that an event costs one question and one decision per group.
//!
//! The pods of a group are equal and were rejected for the same reason. An event wakes only the first. If that pod comes
//! back to the same group, the others would have failed too. If anything else becomes of it, the next pod is woken.
use crate::framework::{ClusterEvent, Locality, Plugin, PodId, PodInfo, digest_of};
use ahash::AHashMap;
use keelson_metrics::{Family, Gauge, Owner, Registry};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Why a pod waits.
#[derive(Default)]
pub struct Cause {
    /// The plugins whose hints wake the pod. Without any, every event does.
    pub plugins: Vec<Arc<dyn Plugin>>,
    pub message: String,
    /// PreEnqueue held the pod back.
    pub gated: bool,
    /// A plugin answered Pending, so the pod skips its backoff.
    pub pending: bool,
    /// The pod waits for victims to leave its nominated node.
    pub nominated: bool,
}

impl Cause {
    /// The key of the pod's group.
    pub(super) fn group_of(&self, pod: &PodInfo) -> u64 {
        let any = |locality| self.plugins.iter().any(|p| p.locality() == locality);
        let alone = self.nominated || self.plugins.is_empty() || pod.claims.is_some() || any(Locality::Opaque);
        let labels = any(Locality::Signature).then_some(pod.labels.id);
        digest_of((alone.then_some(pod.id), pod.class.id, labels, &self.message))
    }
}

struct Group {
    sample: Arc<PodInfo>,
    cause: Cause,
    /// In the order of their arrival.
    members: BTreeMap<u64, PodId>,
}

pub(super) struct Groups {
    groups: AHashMap<u64, Group>,
    by_plugin: Arc<Family<Gauge>>,
}

impl Group {
    fn report(&self, by_plugin: &Family<Gauge>, pods: i64) {
        for plugin in &self.cause.plugins {
            by_plugin
                .with_owner(Owner::CLUSTER, &[plugin.name(), &self.sample.class.scheduler_name])
                .add(pods);
        }
    }
}

impl Groups {
    pub fn new(metrics: &Registry) -> Self {
        let by_plugin = metrics.gauges(
            "scheduler_unschedulable_pods",
            "Pods that a plugin holds up.",
            &["plugin", "profile"],
        );
        Groups {
            groups: AHashMap::default(),
            by_plugin,
        }
    }

    pub fn join(&mut self, key: u64, ticket: u64, pod: &Arc<PodInfo>, cause: Cause) {
        let group = self.groups.entry(key).or_insert_with(|| Group {
            sample: pod.clone(),
            cause,
            members: BTreeMap::new(),
        });
        group.members.insert(ticket, pod.id);
        group.report(&self.by_plugin, 1);
    }

    pub fn leave(&mut self, key: u64, ticket: u64) {
        let Some(group) = self.groups.get_mut(&key) else { return };
        group.members.remove(&ticket);
        group.report(&self.by_plugin, -1);
        if group.members.is_empty() {
            self.groups.remove(&key);
        }
    }

    pub fn first(&self, key: u64) -> Option<PodId> {
        self.groups.get(&key)?.members.values().next().copied()
    }

    /// The keys of the groups that the event may help, the one that has waited longest first.
    pub fn helped_by(&self, event: &ClusterEvent, nominees_too: bool) -> Vec<u64> {
        let helps = |Group { sample, cause, .. }: &Group| {
            (nominees_too || !cause.nominated)
                && (cause.plugins.is_empty() || cause.plugins.iter().any(|p| p.queueing_hint(sample, event)))
        };
        let helped = self.groups.iter().filter(|(_, group)| helps(group));
        let by_age: BTreeMap<_, _> = helped.map(|(key, group)| (group.members.keys().next(), *key)).collect();
        by_age.into_values().collect()
    }
}

/// The registry may outlive the scheduler and serve the next one.
impl Drop for Groups {
    fn drop(&mut self) {
        self.groups
            .values()
            .for_each(|group| group.report(&self.by_plugin, -(group.members.len() as i64)));
    }
}
