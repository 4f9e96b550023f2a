//! Nodes as plugins see them.
use super::{Labels, PodInfo, Resources};
use k8s_openapi::api::core::v1::Taint;
use std::num::Wrapping;
use std::sync::Arc;

/// The label that normally has another value on every node.
pub const HOSTNAME: &str = "kubernetes.io/hostname";

/// A node's position in the cache. It is reused after the node and its pods are gone.
pub type Slot = u32;

/// The fields of a Node that scheduling reads.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Node {
    pub name: Arc<str>,
    pub labels: Labels,
    pub taints: Vec<Taint>,
    pub unschedulable: bool,
    pub allocatable: Resources,
    pub declared_features: Box<[Arc<str>]>,
    /// Image names with their sizes in bytes, ordered by name.
    pub images: Box<[(Arc<str>, i64)]>,
    /// The whole object. It is kept only if there are extenders.
    pub json: Option<Box<str>>,
}

/// A node with the pods that are on it, or are being bound to it.
#[derive(Clone, Debug, Default)]
pub struct NodeInfo {
    pub slot: Slot,
    pub node: Arc<Node>,
    pub requested: Resources,
    /// Requests with the defaults that scoring assumes.
    pub scored_requested: Resources,
    pub pods: Vec<Arc<PodInfo>>,
    /// Pods that wait for room on this node.
    pub nominated: Vec<Arc<PodInfo>>,
    /// False if only pods name the node. Plugins never see such a node.
    pub(crate) exists: bool,
    /// Equal for twins. The cache keeps it; a dry run does not.
    pub(crate) likeness: Wrapping<u64>,
}

impl NodeInfo {
    /// The node's name.
    pub fn name(&self) -> &str {
        &self.node.name
    }

    pub(crate) fn add_pod(&mut self, pod: Arc<PodInfo>) {
        self.requested.add(&pod.class.requests);
        self.scored_requested.add(&pod.class.scored_requests);
        self.pods.push(pod);
    }

    pub(crate) fn remove_pod(&mut self, pod: &Arc<PodInfo>) {
        let Some(at) = self.pods.iter().rposition(|p| Arc::ptr_eq(p, pod)) else {
            return;
        };
        self.pods.swap_remove(at);
        if self.requested.is_saturated() || self.scored_requested.is_saturated() {
            // A sum that overflowed cannot be subtracted from.
            (self.requested, self.scored_requested) = Default::default();
            std::mem::take(&mut self.pods).into_iter().for_each(|p| self.add_pod(p));
        } else {
            self.requested.sub(&pod.class.requests);
            self.scored_requested.sub(&pod.class.scored_requests);
        }
    }
}
