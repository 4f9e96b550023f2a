//! What happens in the cluster, as far as it can make a waiting pod fit.
use super::{Node, PodInfo};
use std::any::Any;
use std::sync::Arc;

/// A change that may wake pods. Plugins judge it in [`super::Plugin::queueing_hint`].
#[derive(Clone, Debug)]
pub enum ClusterEvent {
    NodeAdded(Arc<Node>),
    /// Labels, taints, allocatable resources, declared features or `spec.unschedulable` changed.
    NodeUpdated {
        old: Arc<Node>,
        new: Arc<Node>,
    },
    NodeRemoved(Arc<Node>),
    AssignedPodAdded(Arc<PodInfo>),
    /// A pod on a node changed its labels or requests, or began to terminate.
    AssignedPodUpdated {
        old: Arc<PodInfo>,
        new: Arc<PodInfo>,
    },
    /// A pod left its node, failed to bind, or lost its nomination.
    AssignedPodRemoved(Arc<PodInfo>),
    /// An object of a [`super::Store`] changed. Read it with [`ClusterEvent::object`].
    Object {
        kind: &'static str,
        old: Option<Arc<dyn Any + Send + Sync>>,
        new: Option<Arc<dyn Any + Send + Sync>>,
    },
}

impl ClusterEvent {
    /// The object before and after, if the event is about a `K`.
    pub fn object<K: Any>(&self) -> Option<(Option<&K>, Option<&K>)> {
        let ClusterEvent::Object { old, new, .. } = self else {
            return None;
        };
        let [old, new] = [old, new].map(|o| o.as_ref().and_then(|o| o.downcast_ref::<K>()));
        old.or(new).map(|_| (old, new))
    }

    /// Whether the event brings a node that `allows` accepts, and did not accept before.
    pub fn opens_node(&self, allows: impl Fn(&Node) -> bool) -> bool {
        match self {
            ClusterEvent::NodeAdded(node) => allows(node),
            ClusterEvent::NodeUpdated { old, new } => !allows(old) && allows(new),
            _ => false,
        }
    }

    /// The `event` label of metrics.
    pub(crate) fn label(&self) -> String {
        match self {
            ClusterEvent::NodeAdded(_) => "NodeAdd".into(),
            ClusterEvent::NodeUpdated { .. } => "NodeUpdate".into(),
            ClusterEvent::NodeRemoved(_) => "NodeDelete".into(),
            ClusterEvent::AssignedPodAdded(_) => "AssignedPodAdd".into(),
            ClusterEvent::AssignedPodUpdated { .. } => "AssignedPodUpdate".into(),
            ClusterEvent::AssignedPodRemoved(_) => "AssignedPodDelete".into(),
            ClusterEvent::Object { kind, old: None, .. } => format!("{kind}Add"),
            ClusterEvent::Object { kind, new: None, .. } => format!("{kind}Delete"),
            ClusterEvent::Object { kind, .. } => format!("{kind}Update"),
        }
    }
}
