//! The claims behind the volumes of a pod.
use k8s_openapi::api::core::v1::{Pod, Volume};

/// The name of the PersistentVolumeClaim that `volume` names, or that is created for it if it is ephemeral.
pub fn claim_name(pod: &Pod, volume: &Volume) -> Option<String> {
    let pod_name = pod.metadata.name.as_deref().unwrap_or_default();
    match &volume.persistent_volume_claim {
        Some(source) => Some(source.claim_name.clone()),
        None => volume.ephemeral.as_ref().map(|_| format!("{pod_name}-{}", volume.name)),
    }
}
