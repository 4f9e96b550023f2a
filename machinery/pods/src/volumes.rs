//! The claims behind the volumes of a pod.
use k8s_openapi::api::core::v1::{Pod, Volume};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

/// The name of the PersistentVolumeClaim that `volume` names, or that is created for it if it is ephemeral.
pub fn claim_name(pod: &Pod, volume: &Volume) -> Option<String> {
    match &volume.persistent_volume_claim {
        Some(source) => Some(source.claim_name.clone()),
        None => volume
            .ephemeral
            .as_ref()
            .map(|_| ephemeral_claim_name(&pod.metadata, &volume.name)),
    }
}

pub(crate) fn ephemeral_claim_name(pod: &ObjectMeta, volume: &str) -> String {
    format!("{}-{volume}", pod.name.as_deref().unwrap_or_default())
}
