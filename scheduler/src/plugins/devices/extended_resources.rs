//! Meets a request for an extended resource from a DeviceClass, on nodes where no device plugin provides it.
use super::extended_claim::PlannedClaim;
use super::inventory::Inventory;
use super::kinds::{DeviceClass, ResourceClaim};
use super::requests::Wish;
use crate::framework::{ClusterEvent, CycleState, Handle, Node, NodeInfo, PodInfo, Store};
use crate::plugins::stored::{Index, written};
use keelson_pods::device_resources::{CLAIM_ANNOTATION, CLASS_PREFIX};
use keelson_upstream::Gate;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The DeviceClasses by the resources that they provide, and the claims that were created for such resources.
pub struct ExtendedResources {
    classes: Store<DeviceClass>,
    classes_by_resource: Index<DeviceClass>,
    /// Other claims are under the empty uid.
    claims_by_pod: Index<ResourceClaim>,
}

/// Returns the uid of the pod for whose extended resources a claim was created.
fn pod_of(claim: &ResourceClaim) -> Option<&str> {
    claim
        .metadata
        .annotations
        .get(CLAIM_ANNOTATION)
        .filter(|value| *value == "true")?;
    claim.metadata.controller_uid()
}

impl ExtendedResources {
    /// Returns the one instance, or `None` while the gate is off.
    pub fn shared(handle: &Handle) -> Option<Arc<Self>> {
        let build = || ExtendedResources {
            classes: handle.store(),
            classes_by_resource: Index::new(&handle.store(), |class| class.spec.extended_resource_name.clone()),
            claims_by_pod: Index::new(&handle.store(), |claim| pod_of(claim).unwrap_or_default().to_owned()),
        };
        handle
            .features
            .has(Gate::DRAExtendedResource)
            .then(|| handle.shared(build))
    }

    /// Returns the name of the class that provides a resource. Of several, the newest wins, and then the first by name.
    pub fn class_name(&self, resource: &str) -> Option<String> {
        let class = match resource.strip_prefix(CLASS_PREFIX) {
            Some(name) => self.classes.get(name),
            None => self
                .classes_by_resource
                .get(resource)
                .into_iter()
                .min_by_key(|class| Reverse(class.metadata.creation_timestamp)),
        };
        Some(class?.metadata.name.clone())
    }

    /// Returns a claim that an interrupted binding of the pod has left behind.
    pub(super) fn leftover_claim(&self, pod: &PodInfo) -> Option<Arc<ResourceClaim>> {
        // Anyone can name the pod as an owner, so only its own namespace counts.
        self.claims_by_pod
            .get(pod.uid())
            .into_iter()
            .find(|claim| claim.metadata.namespace == pod.namespace())
    }

    /// Returns whether an event may let a pod get its extended resources.
    pub fn may_help(pod: &PodInfo, event: &ClusterEvent) -> bool {
        let removes_claim = matches!(event.object(), Some((Some(claim), None)) if pod_of(claim).is_some());
        !pod.class.extended_requests.is_empty() && (removes_claim || written::<DeviceClass>(event).is_some())
    }
}

/// The extended resources of one pod that DeviceClasses provide. It is part of the state of a decision.
pub struct DeviceResources {
    pub(super) inventory: Arc<Inventory>,
    /// A request for one device of the class, by resource.
    pub(super) wishes: BTreeMap<String, Arc<Wish>>,
}

impl DeviceResources {
    fn wish(&self, resource: &str, node: &Node) -> Option<&Arc<Wish>> {
        self.wishes
            .get(resource)
            .filter(|_| node.allocatable.get(resource) <= 0)
    }

    /// Returns whether DynamicResources is responsible for a resource on a node.
    pub fn provides(state: &CycleState, resource: &str, node: &Node) -> bool {
        state
            .read::<Self>()
            .is_some_and(|resources| resources.wish(resource, node).is_some())
    }

    /// Returns how much of a scalar resource a node has, and how much of that is taken.
    pub fn capacity_and_usage(state: &CycleState, resource: &str, node: &NodeInfo) -> (i64, i64) {
        if let Some(resources) = state.read::<Self>()
            && let Some(wish) = resources.wish(resource, &node.node)
        {
            let mut devices = resources.inventory.published(&node.node);
            devices.retain(|device| wish.selects(device) == Ok(true));
            let allocated = devices.iter().filter(|device| device.is_allocated).count();
            return (devices.len() as i64, allocated as i64);
        }
        (node.node.allocatable.get(resource), node.requested.get(resource))
    }

    /// Plans the claim that the pod needs on a node, if it needs one.
    pub(super) fn plan(&self, pod: &PodInfo, node: &Node) -> Option<PlannedClaim> {
        let classes = self.wishes.keys().filter_map(|resource| {
            Some((
                resource.as_str(),
                self.wish(resource, node)?.class.metadata.name.as_str(),
            ))
        });
        PlannedClaim::new(pod, classes)
    }
}
