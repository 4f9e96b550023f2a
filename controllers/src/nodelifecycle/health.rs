//! Judging nodes: heartbeats, conditions, and the taints that follow from them. Pure.
use crate::common::taints::{NOT_READY, UNREACHABLE, taints};
use crate::common::time::truncate;
use k8s_openapi::api::core::v1::{Node, NodeCondition, Taint};
use k8s_openapi::jiff::Timestamp;
use keelson_client::ObjectExt;
use std::collections::HashMap;
use std::time::Duration;

pub const ZONE: &str = "topology.kubernetes.io/zone";
const REGION: &str = "topology.kubernetes.io/region";
const OLD_ZONE: &str = "failure-domain.beta.kubernetes.io/zone";
const OLD_REGION: &str = "failure-domain.beta.kubernetes.io/region";
/// A node with this label does not count for the health of its zone.
const EXCLUDE_DISRUPTION: &str = "node.kubernetes.io/exclude-disruption";

/// How fast the failed nodes of a zone get the NoExecute taint that evicts their pods.
#[derive(Clone, Debug)]
pub struct NodeEviction {
    /// Nodes per second (`--node-eviction-rate`).
    pub rate: f64,
    /// Nodes per second in an unhealthy zone (`--secondary-node-eviction-rate`).
    pub secondary_rate: f64,
    /// Share of nodes not ready from which a zone is unhealthy (`--unhealthy-zone-threshold`).
    pub unhealthy_zone_threshold: f64,
    /// A zone up to this size evicts nobody while unhealthy (`--large-cluster-size-threshold`).
    pub small_zone_nodes_max: usize,
}

impl Default for NodeEviction {
    fn default() -> Self {
        NodeEviction {
            rate: 0.1,
            secondary_rate: 0.01,
            unhealthy_zone_threshold: 0.55,
            small_zone_nodes_max: 50,
        }
    }
}

pub fn condition<'a>(node: &'a Node, kind: &str) -> Option<&'a NodeCondition> {
    node.status
        .as_ref()?
        .conditions
        .as_ref()?
        .iter()
        .find(|c| c.type_ == kind)
}

/// `True`, `False` or `Unknown`; a node that never said is Unknown.
pub fn ready(node: &Node) -> &str {
    condition(node, "Ready").map_or("Unknown", |c| c.status.as_str())
}

/// The conditions of a node whose kubelet is silent, where they change.
pub fn unknown_conditions(node: &Node, now: Timestamp) -> Vec<NodeCondition> {
    ["Ready", "MemoryPressure", "DiskPressure", "PIDPressure"]
        .into_iter()
        .filter_map(|kind| {
            let old = condition(node, kind);
            let (reason, message, heartbeat) = match old {
                Some(c) if c.status == "Unknown" => return None,
                Some(c) => (
                    "NodeStatusUnknown",
                    "Kubelet stopped posting node status.",
                    c.last_heartbeat_time.clone(),
                ),
                None => (
                    "NodeStatusNeverUpdated",
                    "Kubelet never posted node status.",
                    node.metadata.creation_timestamp.clone(),
                ),
            };
            Some(NodeCondition {
                type_: kind.into(),
                status: "Unknown".into(),
                reason: Some(reason.into()),
                message: Some(message.into()),
                last_heartbeat_time: heartbeat,
                last_transition_time: Some(truncate(now)),
            })
        })
        .collect()
}

/// NoSchedule taints that conditions ask for: condition, its status, key.
const BY_CONDITION: &[(&str, &str, &str)] = &[
    ("Ready", "False", NOT_READY),
    ("Ready", "Unknown", UNREACHABLE),
    ("MemoryPressure", "True", "node.kubernetes.io/memory-pressure"),
    ("DiskPressure", "True", "node.kubernetes.io/disk-pressure"),
    ("NetworkUnavailable", "True", "node.kubernetes.io/network-unavailable"),
    ("PIDPressure", "True", "node.kubernetes.io/pid-pressure"),
];
const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";

/// The node's taints as they should be; `None` when they are. `no_execute` says whether pods may be evicted now.
pub fn wanted_taints(node: &Node, no_execute: bool, now: Timestamp) -> Option<Vec<Taint>> {
    let mut wanted: Vec<(&str, &str)> = BY_CONDITION
        .iter()
        .filter(|(kind, status, _)| condition(node, kind).is_some_and(|c| c.status == *status))
        .map(|(_, _, key)| (*key, "NoSchedule"))
        .collect();
    if node.spec.as_ref().and_then(|s| s.unschedulable) == Some(true) {
        wanted.push((UNSCHEDULABLE, "NoSchedule"));
    }
    if let (Some(key), true) = (eviction_taint(node), no_execute) {
        wanted.push((key, "NoExecute"));
    }
    let is_ours = |t: &Taint| match t.effect.as_str() {
        "NoSchedule" => t.key == UNSCHEDULABLE || BY_CONDITION.iter().any(|(_, _, k)| *k == t.key),
        "NoExecute" => t.key == NOT_READY || t.key == UNREACHABLE,
        _ => false,
    };
    let old = taints(node);
    let mut new: Vec<Taint> = old
        .iter()
        .filter(|t| !is_ours(t) || wanted.iter().any(|(k, e)| *k == t.key && *e == t.effect))
        .cloned()
        .collect();
    for (key, effect) in wanted {
        if !new.iter().any(|t| t.key == key && t.effect == effect) {
            new.push(Taint {
                key: key.into(),
                effect: effect.into(),
                time_added: Some(truncate(now)),
                value: None,
            });
        }
    }
    (new != old).then_some(new)
}

/// Whether the node has the NoExecute taint of a failure.
pub fn is_evicting(node: &Node) -> bool {
    taints(node)
        .iter()
        .any(|t| t.effect == "NoExecute" && (t.key == NOT_READY || t.key == UNREACHABLE))
}

/// The key of the NoExecute taint that the node's state calls for. A node without a status is still starting.
pub fn eviction_taint(node: &Node) -> Option<&'static str> {
    match condition(node, "Ready")?.status.as_str() {
        "False" => Some(NOT_READY),
        "Unknown" => Some(UNREACHABLE),
        _ => None,
    }
}

/// Region and zone. As upstream, the older labels come first.
pub fn zone(node: &Node) -> String {
    let label = |old, new| node.label(old).or(node.label(new)).unwrap_or_default();
    format!("{}:{}", label(OLD_REGION, REGION), label(OLD_ZONE, ZONE))
}

/// How fast nodes of a zone may be evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// The time between two nodes.
    Every(Duration),
    /// No further node is tainted.
    Never,
    /// No node is tainted, and those that are lose the taint.
    Revoked,
}

impl Pace {
    fn of(nodes_per_second: f64) -> Pace {
        // Slower than one node in thirty years is never, and could overflow a deadline.
        if nodes_per_second >= 1e-9 {
            Pace::Every(Duration::from_secs_f64(nodes_per_second.recip()))
        } else {
            Pace::Never
        }
    }
}

/// The nodes of each zone, counted as they come and go.
#[derive(Default)]
pub struct Zones(HashMap<String, Zone>);

#[derive(Default)]
struct Zone {
    nodes: usize,
    /// Those that count for disruptions, and of these the ones that are not ready.
    all: usize,
    bad: usize,
}

impl Zones {
    /// Adds a node if `change` is 1, and takes one out if it is -1.
    pub fn count(&mut self, node: &Node, change: isize) {
        let (name, counts) = (zone(node), node.label(EXCLUDE_DISRUPTION).is_none());
        let Zone { nodes, all, bad } = self.0.entry(name.clone()).or_default();
        for (count, applies) in [
            (&mut *nodes, true),
            (all, counts),
            (bad, counts && ready(node) != "True"),
        ] {
            *count = count.saturating_add_signed(change * isize::from(applies));
        }
        if *nodes == 0 {
            self.0.remove(&name);
        }
    }

    /// The pace of each zone. Where all nodes of all zones are gone, it is more likely that the network to the
    /// API server is, and nobody is evicted.
    pub fn paces(&self, limits: &NodeEviction) -> HashMap<String, Pace> {
        let all_gone = self.0.values().all(|zone| zone.all == zone.bad);
        self.0
            .iter()
            .map(|(z, &Zone { all, bad, .. })| {
                let partly = bad > 2 && bad as f64 / all as f64 >= limits.unhealthy_zone_threshold && bad < all;
                let pace = if all_gone {
                    Pace::Revoked
                } else if partly && all <= limits.small_zone_nodes_max {
                    Pace::Never
                } else if partly {
                    Pace::of(limits.secondary_rate)
                } else {
                    Pace::of(limits.rate)
                };
                (z.clone(), pace)
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn node(name: &str, ready: &str, zone: &str, taints: Value) -> Node {
        serde_json::from_value(
            json!({"metadata": {"name": name, "labels": {ZONE: zone}}, "spec": {"taints": taints},
            "status": {"conditions": [{"type": "Ready", "status": ready}]}}),
        )
        .unwrap()
    }
    fn paces<'a>(nodes: impl Iterator<Item = &'a Node>, limits: &NodeEviction) -> HashMap<String, Pace> {
        let (mut zones, passing) = (Zones::default(), node("x", "True", "left", json!([])));
        zones.count(&passing, 1);
        nodes.for_each(|node| zones.count(node, 1));
        zones.count(&passing, -1);
        zones.paces(limits)
    }
    fn now() -> Timestamp {
        Timestamp::UNIX_EPOCH
    }
    fn keys(t: &[Taint]) -> Vec<String> {
        t.iter().map(|t| format!("{}:{}", t.key, t.effect)).collect()
    }

    #[test]
    fn taints_follow_conditions_and_foreign_ones_stay() {
        let foreign = json!([{"key": "mine", "effect": "NoSchedule"}]);
        let n = node("a", "Unknown", "z", foreign.clone());
        let t = wanted_taints(&n, false, now()).unwrap();
        assert_eq!(
            keys(&t),
            ["mine:NoSchedule", "node.kubernetes.io/unreachable:NoSchedule"]
        );
        let t = wanted_taints(&n, true, now()).unwrap();
        assert_eq!(keys(&t).len(), 3);
        let back = node("a", "True", "z", serde_json::to_value(&t).unwrap());
        assert_eq!(keys(&wanted_taints(&back, true, now()).unwrap()), ["mine:NoSchedule"]);
        assert!(wanted_taints(&node("a", "True", "z", foreign), true, now()).is_none());
    }

    #[test]
    fn a_silent_node_turns_unknown_once() {
        let n = node("a", "True", "z", json!([]));
        let c = unknown_conditions(&n, now());
        assert_eq!(c.len(), 4);
        assert_eq!(c[0].reason.as_deref(), Some("NodeStatusUnknown"));
        assert_eq!(c[1].reason.as_deref(), Some("NodeStatusNeverUpdated"));
        assert_eq!(
            unknown_conditions(&node("a", "Unknown", "z", json!([])), now()).len(),
            3
        );
    }

    #[test]
    fn nobody_is_evicted_when_everybody_is_gone() {
        let all = |states: &[&str]| {
            let nodes: Vec<Node> = states.iter().map(|s| node("n", s, "z", json!([]))).collect();
            paces(nodes.iter(), &NodeEviction::default())
                .into_values()
                .next()
                .unwrap()
        };
        assert_eq!(Pace::of(0.0), Pace::Never);
        assert_eq!(all(&["Unknown"]), Pace::Revoked);
        assert_eq!(all(&["Unknown", "True"]), Pace::Every(Duration::from_secs(10)));
        assert_eq!(all(&["Unknown", "Unknown", "Unknown", "True"]), Pace::Never);
        assert_eq!(
            all(&["Unknown", "Unknown", "True", "True"]),
            Pace::Every(Duration::from_secs(10))
        );
    }

    #[test]
    fn labels_decide_for_which_zone_a_node_counts() {
        let with_label = |key: &str| {
            let mut healthy = node("a", "True", "z", json!([]));
            healthy
                .metadata
                .labels
                .as_mut()
                .unwrap()
                .insert(key.into(), "old".into());
            paces(
                [healthy, node("b", "Unknown", "z", json!([]))].iter(),
                &NodeEviction::default(),
            )
        };
        assert_eq!(with_label(EXCLUDE_DISRUPTION)[":z"], Pace::Revoked);
        assert!(with_label(OLD_ZONE).contains_key(":old"));
    }

    #[test]
    fn a_node_that_is_starting_evicts_nobody() {
        assert_eq!(wanted_taints(&Node::default(), true, now()), None);
    }
}
