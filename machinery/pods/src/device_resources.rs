//! The names that tie an extended resource, such as `example.com/gpu`, to the devices of a DeviceClass.

/// The prefix of the resource that every DeviceClass provides. The name of the class follows it.
pub const CLASS_PREFIX: &str = "deviceclass.resource.kubernetes.io/";

/// The annotation of a ResourceClaim that the scheduler has created for the extended resources of a pod.
pub const CLAIM_ANNOTATION: &str = "resource.kubernetes.io/extended-resource-claim";

/// Returns the name under which a container's status lists the devices of a claim, or of one of its requests.
pub fn claim_status_name(claim: &str, request: &str) -> String {
    if request.is_empty() {
        format!("claim:{claim}")
    } else {
        format!("claim:{claim}/{request}")
    }
}
