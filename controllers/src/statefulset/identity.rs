//! What follows from a pod's ordinal: its name, labels, host name and volumes.
use super::{claims, spec};
use crate::common::history::REVISION_LABEL;
use crate::common::pod_control::pod_from_template;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::core::v1::{PersistentVolumeClaimVolumeSource, PodTemplateSpec, Volume};
use keelson_client::ObjectExt;
use keelson_pods::slim::SlimPod;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::Range;

const POD_NAME_LABEL: &str = "statefulset.kubernetes.io/pod-name";
const POD_INDEX_LABEL: &str = "apps.kubernetes.io/pod-index";

/// The number of a pod in its set. It is wide enough for `ordinals.start` plus `replicas`.
pub type Ordinal = i64;

/// The ordinals that should have a pod.
pub fn ordinals(set: &StatefulSet) -> Range<Ordinal> {
    let start = Ordinal::from(spec(set).ordinals.as_ref().and_then(|o| o.start).unwrap_or(0));
    start..start + Ordinal::from(spec(set).replicas.unwrap_or(1))
}

/// Splits `web-3` into `web` and 3. `web-03` has no ordinal, or two pods could have the same one.
pub fn split(name: &str) -> Option<(&str, Ordinal)> {
    let (parent, digits) = name.rsplit_once('-')?;
    let canonical = digits == "0" || !digits.starts_with(['0', '+']);
    Some((parent, digits.parse().ok().filter(|_| canonical)?))
}

/// The name of the pod `ordinal`.
pub fn pod_name(set: &StatefulSet, ordinal: Ordinal) -> String {
    format!("{}-{ordinal}", set.name())
}

/// The name of the revision that `pod` was created from.
pub fn revision_of(pod: &SlimPod) -> &str {
    pod.label(REVISION_LABEL).unwrap_or_default()
}

fn labels(set: &StatefulSet, ordinal: Ordinal) -> BTreeMap<String, String> {
    [
        (POD_NAME_LABEL.into(), pod_name(set, ordinal)),
        (POD_INDEX_LABEL.into(), ordinal.to_string()),
    ]
    .into()
}

/// The volumes of the claims of the pod `ordinal`.
fn claim_volumes(set: &StatefulSet, ordinal: Ordinal) -> Vec<Volume> {
    claims::templates(set)
        .map(|template| Volume {
            name: template.metadata.name.clone().unwrap_or_default(),
            persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
                claim_name: claims::name(set, template, ordinal),
                read_only: None,
            }),
            ..Volume::default()
        })
        .collect()
}

/// The pod `ordinal`, from the `template` of the revision named `revision`.
pub fn new_pod(set: &StatefulSet, ordinal: Ordinal, revision: &str, template: &PodTemplateSpec) -> Pod {
    let mut pod = pod_from_template(set, template);
    pod.metadata.name = Some(pod_name(set, ordinal));
    let pod_labels = pod.metadata.labels.get_or_insert_default();
    pod_labels.extend(labels(set, ordinal));
    pod_labels.insert(REVISION_LABEL.into(), revision.into());
    let pod_spec = pod.spec.get_or_insert_default();
    pod_spec.hostname.clone_from(&pod.metadata.name);
    pod_spec.subdomain.clone_from(&spec(set).service_name);
    let claimed = claim_volumes(set, ordinal);
    if !claimed.is_empty() {
        // A claim replaces a volume of the same name.
        let mut others = pod_spec.volumes.take().unwrap_or_default();
        others.retain(|volume| claimed.iter().all(|claim| claim.name != volume.name));
        pod_spec.volumes = Some([claimed, others].concat());
    }
    pod
}

/// The merge patch that restores the identity of `pod`, if it needs one. The API server refuses a change of volumes;
/// as upstream, the event of that refusal tells the user to delete the pod.
pub fn repair(set: &StatefulSet, ordinal: Ordinal, pod: &SlimPod) -> Option<Value> {
    let claimed =
        Vec::from_iter(claims::templates(set).map(|template| (template.name(), claims::name(set, template, ordinal))));
    let has_claims = pod.spec.as_ref().is_none_or(|spec| {
        let present = spec
            .volumes
            .iter()
            .filter_map(|v| Some((&*v.name, &v.persistent_volume_claim.as_ref()?.claim_name)));
        claimed
            .iter()
            .all(|(name, claim)| present.clone().any(|volume| volume == (name, claim)))
    });
    if has_claims && pod.label(POD_NAME_LABEL) == pod.metadata.name.as_deref() {
        return None;
    }
    let mut patch =
        json!({"metadata": {"resourceVersion": pod.metadata.resource_version, "labels": labels(set, ordinal)}});
    if !has_claims {
        let volume = |(name, claim)| json!({"name": name, "persistentVolumeClaim": {"claimName": claim}});
        patch["spec"]["volumes"] = claimed.into_iter().map(volume).collect();
    }
    Some(patch)
}
