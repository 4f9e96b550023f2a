//! NodeDeclaredFeatures: a pod runs only on a node that declares the features which the pod needs.
use crate::config::args::Args;
use crate::framework::{
    Candidates, Cluster, ClusterEvent, CycleState, Handle, Locality, Node, NodeInfo, Plugin, PodInfo, Rejection,
    Verdict,
};
use keelson_upstream::Gate;
use std::sync::Arc;

pub const NAME: &str = "NodeDeclaredFeatures";

struct NodeDeclaredFeatures {
    is_enabled: bool,
}

pub fn build(_: &Args, handle: &Handle) -> Arc<dyn Plugin> {
    Arc::new(NodeDeclaredFeatures {
        is_enabled: handle.features.has(Gate::NodeDeclaredFeatures),
    })
}

fn allows(pod: &PodInfo, node: &Node) -> bool {
    let is_declared = |needed: &&str| node.declared_features.iter().any(|declared| **declared == **needed);
    pod.class.needed_features.iter().all(is_declared)
}

impl Plugin for NodeDeclaredFeatures {
    fn name(&self) -> &'static str {
        NAME
    }

    fn queueing_hint(&self, pod: &PodInfo, event: &ClusterEvent) -> bool {
        event.opens_node(|node| allows(pod, node))
    }

    fn pre_filter(&self, _: &mut CycleState, pod: &PodInfo, _: &Cluster) -> Result<Candidates, Rejection> {
        Ok(if pod.class.needed_features.is_empty() {
            Candidates::Skip
        } else {
            Candidates::All
        })
    }

    fn filter(&self, _: &CycleState, pod: &PodInfo, node: &NodeInfo) -> Verdict {
        if self.is_enabled && !allows(pod, &node.node) {
            return Err(Rejection::unresolvable(
                NAME,
                "node(s) didn't match Pod's required features",
            ));
        }
        Ok(())
    }

    fn locality(&self) -> Locality {
        Locality::Node
    }
}
