//! The names that a quota can limit, and which resource consumes each.

/// The resource of pods.
pub const PODS: &str = "pods";
/// The resource of PersistentVolumeClaims.
pub const CLAIMS: &str = "persistentvolumeclaims";
pub(crate) const SERVICES: &str = "services";
/// The resource of ResourceClaims.
pub const RESOURCE_CLAIMS: &str = "resourceclaims.resource.k8s.io";

/// Resources that are counted under their own name as well as under `count/`.
pub(crate) const COUNTED_BY_NAME: [&str; 6] = [
    "configmaps",
    CLAIMS,
    "replicationcontrollers",
    "resourcequotas",
    "secrets",
    SERVICES,
];
/// What a pod consumes under `NAME`, `requests.NAME` and `limits.NAME`.
pub(crate) const COMPUTE: [&str; 3] = ["cpu", "memory", "ephemeral-storage"];
pub(crate) const HUGE_PAGES: &str = "hugepages-";
pub(crate) const STORAGE: &str = "requests.storage";
/// Stands between a StorageClass and a name.
pub(crate) const OF_STORAGE_CLASS: &str = ".storageclass.storage.k8s.io/";
/// Follows a DeviceClass.
pub(crate) const DEVICES_OF_CLASS: &str = ".deviceclass.resource.k8s.io/devices";

/// The resource whose objects consume a name. Nothing consumes an unknown name, and Events are exempt.
pub fn resource_of(name: &str) -> Option<&str> {
    if let Some(resource) = name.strip_prefix("count/") {
        return (!matches!(resource, "events" | "events.events.k8s.io")).then_some(resource);
    }
    if let Some((_, name)) = name.split_once(OF_STORAGE_CLASS) {
        return matches!(name, CLAIMS | STORAGE).then_some(CLAIMS);
    }
    match name {
        STORAGE => Some(CLAIMS),
        "services.nodeports" | "services.loadbalancers" => Some(SERVICES),
        _ if name == PODS || COUNTED_BY_NAME.contains(&name) => Some(name),
        _ if name.ends_with(DEVICES_OF_CLASS) => Some(RESOURCE_CLAIMS),
        _ => is_of_containers(name).then_some(PODS),
    }
}

fn is_of_containers(name: &str) -> bool {
    match name.split_once('.') {
        Some(("limits", name)) => COMPUTE.contains(&name),
        Some(("requests", name)) => is_standard(name) || is_extended(name),
        _ => is_standard(name),
    }
}

/// Whether a quota can limit the requests for this without the prefix `requests.`.
pub(crate) fn is_standard(name: &str) -> bool {
    COMPUTE.contains(&name) || name.starts_with(HUGE_PAGES)
}

pub(crate) fn is_extended(name: &str) -> bool {
    name.starts_with(keelson_pods::device_resources::CLASS_PREFIX)
        || (name.contains('/') && !name.contains("kubernetes.io/"))
}

/// Whether all objects of the resource have the same footprint, so that their content does not matter.
pub fn is_only_counted(resource: &str) -> bool {
    !matches!(resource, PODS | SERVICES | CLAIMS | RESOURCE_CLAIMS)
}
