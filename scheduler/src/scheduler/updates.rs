//! Applies what the watches report to cache and queue.
use super::Scheduler;
use crate::decode::DecodedPod;
use crate::framework::{ClusterEvent, Node, PodId, PodInfo};
use crate::watch::Update;
use std::sync::Arc;
use std::time::Instant;

impl Scheduler {
    pub(super) fn apply(&mut self, batch: Vec<Update>) {
        for update in batch {
            match update {
                Update::Pod(DecodedPod {
                    pod, node: Some(node), ..
                }) => self.put_bound_pod(pod, &node),
                Update::Pod(DecodedPod { pod, .. }) => self.put_pending_pod(pod),
                Update::PodGone(id) => self.remove_pod(id),
                Update::AllPods(listed) => {
                    let known = self.cluster.pod_ids().chain(self.queue.ids());
                    let gone: Vec<_> = known.filter(|id| !listed.contains(id)).collect();
                    gone.into_iter().for_each(|id| self.remove_pod(id));
                }
                Update::Node(node) => self.put_node(node),
                Update::NodeGone(name) => self.remove_node(&name),
                Update::AllNodes(listed) => {
                    let known = self.cluster.nodes().map(|info| &info.node.name);
                    let gone: Vec<_> = known.filter(|name| !listed.contains(*name)).cloned().collect();
                    gone.iter().for_each(|name| self.remove_node(name));
                }
                Update::Object(event) => self.tell(event),
                Update::Synced => {
                    self.unsynced -= 1;
                    if self.unsynced == 0 {
                        tracing::info!(
                            nodes = self.cluster.len(),
                            pods = self.cluster.pod_ids().len(),
                            "scheduler runs"
                        );
                    }
                }
            }
        }
        self.shared.metrics.cached_nodes.set(self.cluster.len() as i64);
        self.shared.metrics.cached_pods.set(self.cluster.pod_ids().len() as i64);
    }

    pub(super) fn tell(&mut self, event: ClusterEvent) {
        self.queue.on_event(&event, true, Instant::now());
    }

    fn put_node(&mut self, new: Arc<Node>) {
        let differs = |old: &Node| {
            (&old.labels, &old.taints, old.unschedulable, &old.allocatable)
                != (&new.labels, &new.taints, new.unschedulable, &new.allocatable)
                || old.declared_features != new.declared_features
        };
        match self.cluster.put_node(new.clone()) {
            None => self.tell(ClusterEvent::NodeAdded(new)),
            Some(old) if differs(&old) => self.tell(ClusterEvent::NodeUpdated { old, new }),
            Some(_) => {}
        }
    }

    fn remove_node(&mut self, name: &str) {
        for nominee in self.cluster.node(name).iter().flat_map(|node| &node.nominated) {
            self.queue.wake(nominee.id, "NodeDelete", Instant::now());
        }
        // A binding that waits for its volumes is cancelled, and its pod gets another node.
        for pod in self.cluster.node(name).iter().flat_map(|node| &node.pods) {
            self.delayed.remove(&pod.id);
        }
        if let Some(node) = self.cluster.remove_node(name) {
            self.tell(ClusterEvent::NodeRemoved(node));
        }
    }

    fn put_bound_pod(&mut self, new: Arc<PodInfo>, node: &str) {
        self.stop_waiting(new.id);
        let facts = |p: &PodInfo| {
            (
                p.class.id,
                p.labels.id,
                p.started_s,
                p.terminating,
                p.preempted,
                p.pending.is_some(),
            )
        };
        match self.cluster.pod(new.id) {
            // Somebody else has bound a pod that was assumed here.
            Some((on, old)) if on.name() != node => self.tell(ClusterEvent::AssignedPodRemoved(old.clone())),
            Some((_, old)) if facts(old) == facts(&new) && old.claims == new.claims => return,
            _ => {}
        }
        let differs = |old: &PodInfo| {
            (old.labels.id, old.terminating, &old.class.requests)
                != (new.labels.id, new.terminating, &new.class.requests)
        };
        let old = self.cluster.put_pod(new.clone(), node);
        if old.as_ref().is_none_or(|old| old.pending.is_some()) {
            self.tell(ClusterEvent::AssignedPodAdded(new.clone()));
        }
        if let Some(old) = old.filter(|old| differs(old)) {
            self.tell(ClusterEvent::AssignedPodUpdated { old, new });
        }
    }

    fn put_pending_pod(&mut self, pod: Arc<PodInfo>) {
        // A pod loses its node only when the datastore is restored from a backup.
        let unbound = self.cluster.pod(pod.id).is_some_and(|(_, old)| old.pending.is_none());
        if pod.terminating || unbound {
            self.remove_pod(pod.id);
        }
        if pod.terminating || !self.profiles.contains_key(&pod.class.scheduler_name) {
            return;
        }
        let old = self.queue.put(pod.clone(), Instant::now());
        if self.cluster.pod(pod.id).is_some() {
            return;
        }
        // The cache is ahead of the API with its own nominations, so only a change in the API replaces one.
        let cached = self.cluster.withdraw(pod.id);
        let changed = old.is_none_or(|old| old.nominated_node() != pod.nominated_node());
        let node = if changed {
            pod.nominated_node()
        } else {
            cached.as_deref()
        };
        if let Some(node) = node {
            self.cluster.nominate(pod.clone(), node);
        }
        if cached.is_some() && cached.as_deref() != node {
            self.tell(ClusterEvent::AssignedPodRemoved(pod));
        }
    }

    fn stop_waiting(&mut self, id: PodId) {
        let Some(pod) = self.queue.remove(id, Instant::now()) else {
            return;
        };
        self.statuses.forget(id);
        self.delayed.remove(&id);
        if self.cluster.withdraw(id).is_some() {
            self.tell(ClusterEvent::AssignedPodRemoved(pod));
        }
    }

    fn remove_pod(&mut self, id: PodId) {
        self.stop_waiting(id);
        self.unplace(id);
    }

    /// Takes a pod off its node, and wakes the pods that may use the room.
    pub(super) fn unplace(&mut self, id: PodId) {
        let now = Instant::now();
        // A victim's room is for the nominees of its node. Waking all nominees would make mass preemption quadratic.
        let was_victim = self.cluster.victims.remove(&id);
        if let Some((node, _)) = self.cluster.pod(id) {
            node.nominated
                .iter()
                .for_each(|nominee| self.queue.wake(nominee.id, "AssignedPodDelete", now));
        }
        if let Some(pod) = self.cluster.remove_pod(id) {
            self.queue
                .on_event(&ClusterEvent::AssignedPodRemoved(pod), !was_victim, now);
        }
    }
}
