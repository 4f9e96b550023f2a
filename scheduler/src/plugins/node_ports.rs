//! Host ports: one pod per address, protocol and port of a node.
use crate::framework::{
    Candidates, Cluster, ClusterEvent, CycleState, Locality, NodeInfo, Plugin, PodInfo, Rejection, Verdict,
};

pub const NAME: &str = "NodePorts";
pub struct NodePorts;

fn clash(pod: &PodInfo, other: &PodInfo) -> bool {
    pod.class.host_ports.conflicts_with(&other.class.host_ports)
}

impl Plugin for NodePorts {
    fn name(&self) -> &'static str {
        NAME
    }

    fn queueing_hint(&self, pod: &PodInfo, event: &ClusterEvent) -> bool {
        match event {
            ClusterEvent::NodeAdded(_) => true,
            ClusterEvent::AssignedPodRemoved(other) => clash(pod, other),
            _ => false,
        }
    }

    fn pre_filter(&self, _: &mut CycleState, pod: &PodInfo, _: &Cluster) -> Result<Candidates, Rejection> {
        Ok(if pod.class.host_ports.is_empty() {
            Candidates::Skip
        } else {
            Candidates::All
        })
    }

    fn filter(&self, _: &CycleState, pod: &PodInfo, node: &NodeInfo) -> Verdict {
        match node.pods.iter().any(|other| clash(pod, other)) {
            true => Err(Rejection::unschedulable(
                NAME,
                "node(s) didn't have free ports for the requested pod ports",
            )),
            false => Ok(()),
        }
    }

    fn locality(&self) -> Locality {
        Locality::Node
    }
}
