//! The fields of a pod that scheduling reads, borrowed from its JSON.
//!
//! Serializing a [`Pod`] writes only what belongs to its class, so the output both identifies the class and defines it.
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::borrow::Cow;

pub type Raw<'a> = Option<&'a RawValue>;

/// Any object.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Header<'a> {
    #[serde(borrow)]
    pub kind: Cow<'a, str>,
    pub metadata: Metadata<'a>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Metadata<'a> {
    #[serde(borrow)]
    pub namespace: Cow<'a, str>,
    pub owner_references: Option<Vec<Owner<'a>>>,
    #[serde(borrow, skip_serializing)]
    pub name: Cow<'a, str>,
    #[serde(borrow, skip_serializing)]
    pub uid: Cow<'a, str>,
    #[serde(skip_serializing)]
    pub resource_version: String,
    #[serde(skip_serializing)]
    pub generation: i64,
    #[serde(skip_serializing)]
    pub labels: Raw<'a>,
    #[serde(skip_serializing)]
    pub deletion_timestamp: Raw<'a>,
}

impl Metadata<'_> {
    /// `namespace/name`, or `name` without a namespace.
    pub fn key(&self) -> String {
        match &*self.namespace {
            "" => self.name.to_string(),
            namespace => format!("{namespace}/{}", self.name),
        }
    }
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Owner<'a> {
    #[serde(borrow)]
    api_version: Raw<'a>,
    pub kind: Raw<'a>,
    name: Raw<'a>,
    pub controller: Option<bool>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Pod<'a> {
    #[serde(borrow)]
    pub metadata: Metadata<'a>,
    pub spec: Spec<'a>,
    pub status: Status<'a>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Spec<'a> {
    #[serde(borrow)]
    pub containers: Option<Vec<Container<'a>>>,
    pub init_containers: Option<Vec<Container<'a>>>,
    resources: Raw<'a>,
    overhead: Raw<'a>,
    priority: Raw<'a>,
    preemption_policy: Raw<'a>,
    scheduler_name: Raw<'a>,
    scheduling_gates: Raw<'a>,
    pub affinity: Option<Affinity<'a>>,
    pub node_selector: Raw<'a>,
    pub tolerations: Raw<'a>,
    pub topology_spread_constraints: Raw<'a>,
    #[serde(skip_serializing)]
    pub node_name: Option<String>,
    pub volumes: Option<Vec<&'a RawValue>>,
    #[serde(skip_serializing)]
    pub resource_claims: Option<Vec<Claim>>,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Affinity<'a> {
    #[serde(borrow)]
    pub node_affinity: Raw<'a>,
    pod_affinity: Raw<'a>,
    pod_anti_affinity: Raw<'a>,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Container<'a> {
    #[serde(borrow)]
    pub name: Raw<'a>,
    pub image: Raw<'a>,
    pub resources: Raw<'a>,
    ports: Raw<'a>,
    restart_policy: Raw<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    restart_policy_rules: Raw<'a>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Status<'a> {
    #[serde(borrow)]
    pub conditions: Option<Vec<Condition<'a>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    resources: Raw<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    allocated_resources: Raw<'a>,
    container_statuses: Option<Vec<ContainerStatus<'a>>>,
    init_container_statuses: Option<Vec<ContainerStatus<'a>>>,
    #[serde(borrow, skip_serializing)]
    pub phase: Cow<'a, str>,
    #[serde(skip_serializing)]
    pub start_time: Option<jiff::Timestamp>,
    #[serde(skip_serializing)]
    pub nominated_node_name: Option<String>,
    #[serde(skip_serializing)]
    pub resource_claim_statuses: Option<Vec<Claim>>,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct ContainerStatus<'a> {
    #[serde(borrow)]
    name: Raw<'a>,
    resources: Raw<'a>,
    allocated_resources: Raw<'a>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Condition<'a> {
    #[serde(borrow, rename = "type")]
    pub kind: Cow<'a, str>,
    #[serde(borrow)]
    pub status: Cow<'a, str>,
    #[serde(borrow)]
    pub reason: Cow<'a, str>,
    #[serde(borrow, skip_serializing)]
    pub message: Cow<'a, str>,
    #[serde(skip_serializing)]
    pub observed_generation: i64,
}

/// An entry of `spec.resourceClaims` or of `status.resourceClaimStatuses`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Claim {
    pub name: String,
    pub resource_claim_name: Option<String>,
    pub resource_claim_template_name: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Volume<'a> {
    #[serde(borrow)]
    pub name: Cow<'a, str>,
    pub persistent_volume_claim: Option<ClaimSource>,
    pub ephemeral: Raw<'a>,
    /// A volume has one source, so at most one of these names occurs.
    #[serde(
        rename = "iscsi",
        alias = "rbd",
        alias = "cinder",
        alias = "azureDisk",
        alias = "azureFile"
    )]
    #[serde(alias = "gcePersistentDisk", alias = "awsElasticBlockStore")]
    #[serde(alias = "vsphereVolume", alias = "portworxVolume")]
    pub disk: Raw<'a>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClaimSource {
    pub claim_name: String,
}

/// The fields of [`Pod`], as a projection.
pub const POD_FIELDS: &str = "metadata(uid,generation,labels,deletionTimestamp,ownerReferences),\
    spec(containers(name,image,resources,ports,restartPolicy,restartPolicyRules),\
    initContainers(name,image,resources,ports,restartPolicy,restartPolicyRules),\
    resources,overhead,priority,preemptionPolicy,schedulerName,schedulingGates,affinity,nodeSelector,tolerations,\
    topologySpreadConstraints,nodeName,resourceClaims,volumes(*,-projected)),\
    status(resources,allocatedResources,\
    phase,startTime,nominatedNodeName,resourceClaimStatuses,conditions(type,status,reason,message,observedGeneration),\
    containerStatuses(name,resources,allocatedResources),initContainerStatuses(name,resources,allocatedResources))";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_projection_has_every_field_of_a_pod() {
        let (mut whole, projected) = keelson_testing::full_object("", "Pod", POD_FIELDS);
        whole["spec"]["volumes"][0].as_object_mut().unwrap().remove("projected");
        let read = |json: serde_json::Value| format!("{:?}", serde_json::from_str::<Pod>(&json.to_string()).unwrap());
        assert_eq!(read(projected), read(whole));
    }
}
