//! The names that tie an extended resource, such as `example.com/gpu`, to the devices of a DeviceClass.

/// The prefix of the resource that every DeviceClass provides. The name of the class follows it.
pub const CLASS_PREFIX: &str = "deviceclass.resource.kubernetes.io/";

/// The annotation of a ResourceClaim that the scheduler has created for the extended resources of a pod.
pub const CLAIM_ANNOTATION: &str = "resource.kubernetes.io/extended-resource-claim";
