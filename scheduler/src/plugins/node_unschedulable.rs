//! Cordoned nodes take only pods that tolerate it.
use crate::framework::{ClusterEvent, CycleState, Locality, Node, NodeInfo, Plugin, PodInfo, Rejection, Verdict};
use k8s_openapi::api::core::v1::Taint;

pub const NAME: &str = "NodeUnschedulable";
pub struct NodeUnschedulable;

fn allows(pod: &PodInfo, node: &Node) -> bool {
    !node.unschedulable
        || pod.class.tolerates(&Taint {
            key: "node.kubernetes.io/unschedulable".into(),
            effect: "NoSchedule".into(),
            ..Taint::default()
        })
}

impl Plugin for NodeUnschedulable {
    fn name(&self) -> &'static str {
        NAME
    }

    fn queueing_hint(&self, pod: &PodInfo, event: &ClusterEvent) -> bool {
        event.opens_node(|node| allows(pod, node))
    }

    fn filter(&self, _: &CycleState, pod: &PodInfo, node: &NodeInfo) -> Verdict {
        match allows(pod, &node.node) {
            true => Ok(()),
            false => Err(Rejection::unresolvable(NAME, "node(s) were unschedulable")),
        }
    }

    fn locality(&self) -> Locality {
        Locality::Node
    }
}
