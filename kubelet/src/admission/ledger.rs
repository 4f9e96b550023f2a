//! What admitted pods hold, and whether another one fits.
use super::Refusal;
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::Pod;
use keelson_pods::Qos;
use keelson_pods::ports::{HostPorts, host_ports};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Amounts by resource name, in the order in which they are checked. CPU is in millicores.
pub type Amounts = Vec<(String, i64)>;

/// What one pod holds or asks for.
#[derive(Clone)]
pub struct Held {
    pub pod: Arc<Pod>,
    pub qos: Qos,
    requests: Amounts,
    ports: HostPorts,
}

impl Held {
    pub fn of(pod: &Arc<Pod>) -> Held {
        let mut requests = vec![("pods".to_owned(), 1)];
        for (name, (quantity, _)) in keelson_pods::requests(pod.as_ref(), keelson_pods::Options::default()) {
            let amount = if name == "cpu" {
                quantity.milli_value()
            } else {
                quantity.value()
            };
            requests.push((name.to_owned(), amount.max(0)));
        }
        Held {
            pod: pod.clone(),
            qos: Qos::of(pod.as_ref()),
            requests,
            ports: host_ports(pod),
        }
    }

    pub fn request(&self, resource: &str) -> i64 {
        self.requests
            .iter()
            .find(|(name, _)| name == resource)
            .map_or(0, |(_, amount)| *amount)
    }

    /// The resources of a preempted pod belong to its preemptor. It keeps its ports until it has ended.
    pub fn give_up_resources(&mut self) {
        self.requests.clear();
    }
}

/// A resource of which the node has too little for a pod.
pub struct Shortage {
    pub resource: String,
    pub missing: i64,
    pub refusal: Refusal,
}

#[derive(Default)]
pub struct Ledger {
    /// By uid.
    pub pods: BTreeMap<String, Held>,
    /// Resizes that wait for room, the oldest first.
    deferred: Vec<Held>,
}

impl Ledger {
    pub fn hold(&mut self, held: Held) {
        self.pods.insert(held.pod.uid().to_owned(), held);
    }

    fn others<'a>(&'a self, held: &'a Held) -> impl Iterator<Item = &'a Held> {
        self.pods.values().filter(|other| other.pod.uid() != held.pod.uid())
    }

    pub fn check_ports(&self, wants: &Held) -> Result<(), Refusal> {
        match self.others(wants).any(|other| other.ports.conflicts_with(&wants.ports)) {
            true => Err(Refusal::predicate(
                "NodePorts",
                "node(s) didn't have free ports for the requested pod ports",
            )),
            false => Ok(()),
        }
    }

    /// What the pod holds already is never short, so a pod can shrink on an overcommitted node.
    pub fn shortages(&self, wants: &Held, allocatable: &Amounts) -> Vec<Shortage> {
        let current = self.pods.get(wants.pod.uid());
        let shortage = |(name, capacity): &(String, i64)| {
            let requested = wants.request(name);
            if requested <= current.map_or(0, |held| held.request(name)) {
                return None;
            }
            let used = self
                .others(wants)
                .map(|other| other.request(name))
                .fold(0, i64::saturating_add);
            let missing = requested.saturating_add(used).saturating_sub(*capacity);
            (missing > 0).then(|| {
                let figures = format!("requested: {requested}, used: {used}, capacity: {capacity}");
                let message = format!("Node didn't have enough resource: {name}, {figures}");
                Shortage {
                    resource: name.clone(),
                    missing,
                    refusal: Refusal::new(format!("OutOf{name}"), message),
                }
            })
        };
        allocatable.iter().filter_map(shortage).collect()
    }

    /// A pod that waits already keeps its place.
    pub fn defer(&mut self, wants: Held) {
        match self
            .deferred
            .iter_mut()
            .find(|other| other.pod.uid() == wants.pod.uid())
        {
            Some(waiting) => *waiting = wants,
            None => self.deferred.push(wants),
        }
    }

    pub fn withdraw(&mut self, uid: &str) {
        self.deferred.retain(|wants| wants.pod.uid() != uid);
    }

    /// Gives free room to deferred resizes by priority, QoS class and age. Returns the uids of their pods.
    pub fn grant_deferred(&mut self, allocatable: &Amounts) -> Vec<String> {
        let mut granted = Vec::new();
        loop {
            let fitting = self
                .deferred
                .iter()
                .filter(|wants| self.shortages(wants, allocatable).is_empty());
            let next = fitting.min_by_key(|wants| {
                (
                    Reverse(wants.pod.spec().priority.unwrap_or(0)),
                    wants.qos != Qos::Guaranteed,
                )
            });
            let Some(wants) = next.cloned() else { return granted };
            self.withdraw(wants.pod.uid());
            granted.push(wants.pod.uid().to_owned());
            self.hold(wants);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn deferred_resizes_go_by_priority_then_age() {
        let mut ledger = Ledger::default();
        for (name, priority, cpu) in [("old", 0, "1"), ("new", 0, "1"), ("high", 5, "1"), ("huge", 9, "3")] {
            let spec = json!({"priority": priority, "resources": {"requests": {"cpu": cpu}}});
            ledger.defer(Held::of(&crate::fixture::typed_pod(name, spec)));
        }
        assert_eq!(
            ledger.grant_deferred(&vec![("cpu".into(), 2000)]),
            ["uid-high", "uid-old"]
        );
    }
}
