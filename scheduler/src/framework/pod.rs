//! Pods as plugins see them. What the replicas of a workload have in common is stored once.
use super::resources::{ExtendedRequest, extended_requests, pod_requests};
use super::{AffinityTerm, Labels, NodeAffinity, Resources, digest_of};
use k8s_openapi::api::core::v1::{Pod, Taint, Toleration, TopologySpreadConstraint, Volume};
use keelson_pods::ports::{HostPorts, host_ports};
use std::sync::Arc;

/// A 128-bit digest of a pod's uid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PodId(u64, u64);

impl PodId {
    pub(crate) fn of(uid: &str) -> Self {
        PodId(digest_of((0, uid)), digest_of((1, uid)))
    }
}

/// One pod.
#[derive(Clone, Debug)]
pub struct PodInfo {
    pub id: PodId,
    pub(crate) uid: Box<str>,
    pub(crate) name: Box<str>,
    pub class: Arc<PodClass>,
    pub labels: Arc<PodLabels>,
    /// `None` for a pod without volumes or claims that concern scheduling.
    pub claims: Option<Box<Claims>>,
    /// `None` for a pod that the API shows on a node.
    pub pending: Option<Box<Pending>>,
    /// `status.startTime` in Unix seconds, or `i64::MAX` if the pod has not started.
    pub started_s: i64,
    pub terminating: bool,
    /// Whether the pod has the condition DisruptionTarget from a scheduler.
    pub preempted: bool,
}

impl PodInfo {
    /// `metadata.uid`.
    pub fn uid(&self) -> &str {
        &self.uid
    }
    /// `metadata.name`.
    pub fn name(&self) -> &str {
        &self.name
    }
    /// `metadata.namespace`.
    pub fn namespace(&self) -> &str {
        &self.labels.namespace
    }
    /// `namespace/name`.
    pub fn key(&self) -> String {
        format!("{}/{}", self.namespace(), self.name)
    }
    /// The pod's path in the API.
    pub fn path(&self) -> String {
        format!("/api/v1/namespaces/{}/pods/{}", self.namespace(), self.name)
    }
    /// `spec.priority`.
    pub fn priority(&self) -> i32 {
        self.class.priority
    }
    /// The volumes that concern scheduling.
    pub fn volumes(&self) -> &[PodVolume] {
        self.claims.as_ref().map_or(&[], |c| &c.volumes)
    }
    /// `spec.resourceClaims`.
    pub fn resource_claims(&self) -> &[PodClaim] {
        self.claims.as_ref().map_or(&[], |c| &c.resources)
    }
    /// The whole object. It is kept only for pending pods, and only if there are extenders.
    pub fn json(&self) -> Option<&str> {
        self.pending.as_ref()?.json.as_deref()
    }
    /// `status.nominatedNodeName` of a pending pod.
    pub fn nominated_node(&self) -> Option<&str> {
        self.pending.as_ref()?.nominated_node.as_deref()
    }
}

/// All that a pod selector reads.
#[derive(Debug)]
pub struct PodLabels {
    /// A digest of the other fields.
    pub id: u64,
    pub namespace: Arc<str>,
    pub labels: Labels,
}

/// The storage and devices that a pod uses.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Claims {
    pub volumes: Vec<PodVolume>,
    pub resources: Vec<PodClaim>,
}

/// A volume that concerns scheduling.
#[derive(Clone, Debug, PartialEq)]
pub enum PodVolume {
    /// A PersistentVolumeClaim. That of an ephemeral volume is named `POD-VOLUME`.
    Claim { name: String, ephemeral: bool },
    /// A disk that the pod names itself: GCE, EBS, Azure, Cinder, vSphere, Portworx, iSCSI or RBD.
    Inline(Box<Volume>),
}

/// An entry of `spec.resourceClaims`.
#[derive(Clone, Debug, PartialEq)]
pub struct PodClaim {
    /// The entry's name in the pod.
    pub name: String,
    /// The ResourceClaim's name, from the spec or from `status.resourceClaimStatuses`.
    pub claim_name: Option<String>,
    pub from_template: bool,
    /// Whether the status has an entry. One without a claim's name means that no claim is needed.
    pub has_status: bool,
}

/// What is kept only while a pod waits for a node.
#[derive(Clone, Debug, Default)]
pub struct Pending {
    pub resource_version: String,
    pub generation: i64,
    pub nominated_node: Option<String>,
    pub condition: Option<Unscheduled>,
    pub json: Option<Box<str>>,
}

/// The condition PodScheduled with the status False.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Unscheduled {
    pub reason: String,
    pub message: String,
    pub observed_generation: i64,
}

/// A pod's controller.
#[derive(Debug)]
pub struct Owner {
    pub api_version: String,
    pub kind: String,
    pub name: String,
}

/// What equal pods share. For a pod on a node, only the fields up to `terms` are filled.
#[derive(Debug)]
pub struct PodClass {
    /// A digest of the other fields.
    pub id: u64,
    pub priority: i32,
    pub requests: Resources,
    /// Requests with the defaults that scoring assumes.
    pub scored_requests: Resources,
    /// The same without the pod-level requests, if there are any. Upstream's NodeResourcesFit scores a new pod by these.
    pub scored_containers: Option<Box<Resources>>,
    pub host_ports: HostPorts,
    /// How many affinity terms the pod has. Those beyond the limit are not in `terms`.
    pub terms_stated: usize,
    pub terms: Vec<Arc<AffinityTerm>>,
    pub scheduler_name: String,
    pub may_preempt: bool,
    pub gates: Vec<String>,
    pub tolerations: Vec<Toleration>,
    pub node_affinity: NodeAffinity,
    pub spread: Vec<TopologySpreadConstraint>,
    pub owner: Option<Owner>,
    /// The image of each container and init container, and then of each image volume, with a tag.
    pub images: Vec<String>,
    /// How many of the images are those of containers.
    pub container_image_count: usize,
    /// What each container requests of extended resources.
    pub extended_requests: Vec<ExtendedRequest>,
    /// The features that a node must declare.
    pub needed_features: Vec<&'static str>,
}

impl PodClass {
    pub(crate) fn new(id: u64, mut pod: Pod) -> Self {
        let (requests, scored_requests) = (pod_requests(&pod, false), pod_requests(&pod, true));
        let pod_level = pod.spec.as_mut().and_then(|spec| spec.resources.take());
        let scored_containers = pod_level.map(|_| Box::new(pod_requests(&pod, true)));
        let host_ports = host_ports(&pod);
        let spec = pod.spec.unwrap_or_default();
        let extended_requests = extended_requests(&spec);
        let needed_features = keelson_pods::declared_features::needed_to_run(&spec);
        let affinity = spec.affinity.unwrap_or_default();
        let containers = spec.init_containers.into_iter().flatten().chain(spec.containers);
        let tagged = |image: String| {
            if image.rfind(':') <= image.rfind('/') {
                image + ":latest"
            } else {
                image
            }
        };
        let mut images: Vec<_> = containers.filter_map(|container| container.image).map(tagged).collect();
        let container_image_count = images.len();
        images.extend(
            spec.volumes
                .into_iter()
                .flatten()
                .filter_map(|volume| volume.image?.reference)
                .map(tagged),
        );
        let owner = pod.metadata.owner_references.into_iter().flatten().next();
        let node_labels = spec.node_selector.into_iter().flatten().collect();
        let scheduler_name = spec.scheduler_name.filter(|name| !name.is_empty());
        let mut terms = AffinityTerm::all(&affinity, &pod.metadata.namespace.unwrap_or_default());
        let terms_stated = terms.len();
        terms.truncate(crate::limits::AFFINITY_TERMS_MAX);
        PodClass {
            id,
            priority: spec.priority.unwrap_or(0),
            requests,
            scored_requests,
            scored_containers,
            host_ports,
            terms_stated,
            terms,
            scheduler_name: scheduler_name.unwrap_or_else(|| crate::DEFAULT_SCHEDULER.into()),
            may_preempt: spec.preemption_policy.as_deref() != Some("Never"),
            gates: spec
                .scheduling_gates
                .into_iter()
                .flatten()
                .map(|gate| gate.name)
                .collect(),
            tolerations: spec.tolerations.unwrap_or_default(),
            node_affinity: NodeAffinity::new(node_labels, affinity.node_affinity.as_ref()),
            spread: spec.topology_spread_constraints.unwrap_or_default(),
            owner: owner.map(|o| Owner {
                api_version: o.api_version,
                kind: o.kind,
                name: o.name,
            }),
            images,
            container_image_count,
            extended_requests,
            needed_features,
        }
    }

    /// Whether a toleration covers the taint.
    pub fn tolerates(&self, taint: &Taint) -> bool {
        self.tolerations
            .iter()
            .any(|t| keelson_pods::taints::tolerates(t, taint))
    }

    /// Whether the pod tolerates all taints that forbid scheduling.
    pub fn tolerates_all(&self, taints: &[Taint]) -> bool {
        taints
            .iter()
            .all(|t| !matches!(t.effect.as_str(), "NoSchedule" | "NoExecute") || self.tolerates(t))
    }
}
