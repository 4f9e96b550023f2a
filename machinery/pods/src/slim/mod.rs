//! A pod as the controllers hold it: about 3 KB, where the API's own type takes 30 to 70.
//!
//! Fields have the names and the meaning that they have in the API. To read one more, add it here and to [`FIELDS`].

mod shared;
pub mod status;

use k8s_openapi::api::core::v1 as api;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
pub use shared::Shared;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// The fields of a [`SlimPod`], as a projection.
pub const FIELDS: &str = "metadata(*,-managedFields),\
    spec(nodeName,hostname,subdomain,priorityClassName,activeDeadlineSeconds,affinity,tolerations,resources,overhead,\
    resourceClaims,volumes(name,persistentVolumeClaim,ephemeral),\
    containers(name,ports,resources,restartPolicy),initContainers(name,ports,resources,restartPolicy)),\
    status(phase,reason,qosClass,startTime,podIP,podIPs,resourceClaimStatuses,resources,allocatedResources,\
    conditions(type,status,reason,lastTransitionTime),\
    containerStatuses(name,restartCount,resources,allocatedResources,state(waiting,terminated)),\
    initContainerStatuses(name,restartCount,resources,allocatedResources,state(waiting,terminated)),\
    ephemeralContainerStatuses(name,restartCount,resources,allocatedResources,state(waiting,terminated)))";

/// What the controllers read of a pod.
#[derive(Clone, Debug, Default, Deserialize, PartialEq)]
#[serde(default, rename_all = "camelCase")]
pub struct SlimPod {
    pub metadata: ObjectMeta,
    pub spec: Option<Spec>,
    pub status: Option<Status>,
}

/// A part of [`api::PodSpec`].
#[derive(Clone, Debug, Default, Deserialize, PartialEq)]
#[serde(default, rename_all = "camelCase")]
pub struct Spec {
    pub node_name: Option<String>,
    pub hostname: Option<String>,
    pub subdomain: Option<String>,
    pub priority_class_name: Option<String>,
    pub active_deadline_seconds: Option<i64>,
    pub affinity: Option<Shared<api::Affinity>>,
    pub tolerations: Option<Shared<Vec<api::Toleration>>>,
    pub resources: Option<Shared<api::ResourceRequirements>>,
    pub overhead: Option<Shared<BTreeMap<String, Quantity>>>,
    pub resource_claims: Option<Vec<api::PodResourceClaim>>,
    /// Only those that have a claim.
    #[serde(deserialize_with = "with_claims")]
    pub volumes: Vec<Volume>,
    pub containers: Option<Vec<Container>>,
    pub init_containers: Option<Vec<Container>>,
}

/// A part of [`api::Volume`].
#[derive(Clone, Debug, Default, Deserialize, PartialEq)]
#[serde(default, rename_all = "camelCase")]
pub struct Volume {
    pub name: String,
    pub persistent_volume_claim: Option<api::PersistentVolumeClaimVolumeSource>,
    pub ephemeral: Option<Shared<api::EphemeralVolumeSource>>,
}

/// A part of [`api::Container`].
#[derive(Clone, Debug, Default, Deserialize, PartialEq)]
#[serde(default, rename_all = "camelCase")]
pub struct Container {
    pub name: String,
    pub ports: Option<Shared<Vec<api::ContainerPort>>>,
    pub resources: Option<Shared<api::ResourceRequirements>>,
    pub restart_policy: Option<String>,
}

/// A part of [`api::PodStatus`].
#[derive(Clone, Debug, Default, Deserialize, PartialEq)]
#[serde(default, rename_all = "camelCase")]
pub struct Status {
    pub phase: Option<String>,
    pub reason: Option<String>,
    pub qos_class: Option<String>,
    pub start_time: Option<Time>,
    #[serde(rename = "podIP")]
    pub pod_ip: Option<String>,
    #[serde(rename = "podIPs")]
    pub pod_ips: Option<Vec<api::PodIP>>,
    pub resource_claim_statuses: Option<Vec<api::PodResourceClaimStatus>>,
    pub resources: Option<Shared<api::ResourceRequirements>>,
    pub allocated_resources: Option<Shared<BTreeMap<String, Quantity>>>,
    pub conditions: Option<Vec<Condition>>,
    pub container_statuses: Option<Vec<ContainerStatus>>,
    pub init_container_statuses: Option<Vec<ContainerStatus>>,
    pub ephemeral_container_statuses: Option<Vec<ContainerStatus>>,
}

/// A part of [`api::PodCondition`].
#[derive(Clone, Debug, Default, Deserialize, PartialEq)]
#[serde(default, rename_all = "camelCase")]
pub struct Condition {
    #[serde(rename = "type", deserialize_with = "common_word")]
    pub type_: Cow<'static, str>,
    #[serde(deserialize_with = "common_word")]
    pub status: Cow<'static, str>,
    pub reason: Option<Box<str>>,
    pub last_transition_time: Option<Time>,
}

/// A part of [`api::ContainerStatus`].
#[derive(Clone, Debug, Default, Deserialize, PartialEq)]
#[serde(default, rename_all = "camelCase")]
pub struct ContainerStatus {
    pub name: String,
    pub restart_count: i32,
    pub resources: Option<Shared<api::ResourceRequirements>>,
    pub allocated_resources: Option<Shared<BTreeMap<String, Quantity>>>,
    pub state: Option<ContainerState>,
}

/// A part of [`api::ContainerState`].
#[derive(Clone, Debug, Default, Deserialize, PartialEq)]
#[serde(default, rename_all = "camelCase")]
pub struct ContainerState {
    pub waiting: Option<serde::de::IgnoredAny>,
    pub terminated: Option<Box<api::ContainerStateTerminated>>,
}

fn with_claims<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Volume>, D::Error> {
    let mut volumes = Option::<Vec<Volume>>::deserialize(from)?.unwrap_or_default();
    volumes.retain(|volume| volume.persistent_volume_claim.is_some() || volume.ephemeral.is_some());
    Ok(volumes)
}

/// The words that every pod has take no memory of their own.
fn common_word<'de, D: Deserializer<'de>>(from: D) -> Result<Cow<'static, str>, D::Error> {
    const WORDS: [&str; 7] = [
        "True",
        "False",
        "Ready",
        "Initialized",
        "PodScheduled",
        "ContainersReady",
        "PodReadyToStartContainers",
    ];
    let word = Option::<String>::deserialize(from)?.unwrap_or_default();
    Ok(WORDS
        .into_iter()
        .find(|known| *known == word)
        .map_or(word.into(), Cow::Borrowed))
}

impl SlimPod {
    /// The init containers that keep running beside the main ones.
    pub fn sidecars(&self) -> impl Iterator<Item = &Container> {
        let init = self.spec.iter().flat_map(|spec| spec.init_containers.iter().flatten());
        init.filter(|container| container.is_sidecar())
    }

    /// The main containers, then the sidecars.
    pub fn running_containers(&self) -> impl Iterator<Item = &Container> {
        self.spec
            .iter()
            .flat_map(|spec| spec.containers.iter().flatten())
            .chain(self.sidecars())
    }

    /// As [`crate::volumes::claim_name`].
    pub fn claim_name(&self, volume: &Volume) -> String {
        match &volume.persistent_volume_claim {
            Some(source) => source.claim_name.clone(),
            None => crate::volumes::ephemeral_claim_name(&self.metadata, &volume.name),
        }
    }
}

impl Container {
    pub(crate) fn is_sidecar(&self) -> bool {
        self.restart_policy.as_deref() == Some("Always")
    }
}

/// Always fails: written back, it would take the other fields from the pod. The client's types need the trait.
impl Serialize for SlimPod {
    fn serialize<S: Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
        Err(serde::ser::Error::custom(
            "a part of a pod cannot be written; patch the pod",
        ))
    }
}

impl k8s_openapi::Resource for SlimPod {
    const API_VERSION: &'static str = api::Pod::API_VERSION;
    const GROUP: &'static str = api::Pod::GROUP;
    const KIND: &'static str = api::Pod::KIND;
    const VERSION: &'static str = api::Pod::VERSION;
    const URL_PATH_SEGMENT: &'static str = api::Pod::URL_PATH_SEGMENT;
    type Scope = k8s_openapi::NamespaceResourceScope;
}

impl k8s_openapi::Metadata for SlimPod {
    type Ty = ObjectMeta;

    fn metadata(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn metadata_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}
