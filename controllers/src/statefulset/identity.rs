//! What follows from a pod's ordinal: its name, labels, host name and volumes.
use super::{claims, spec};
use crate::common::history::REVISION_LABEL;
use crate::common::pod_control::pod_from_template;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaimVolumeSource, Pod, PodTemplateSpec, Volume};
use keelson_client::ObjectExt;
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
pub fn revision_of(pod: &Pod) -> &str {
    pod.label(REVISION_LABEL).unwrap_or_default()
}

fn labels(set: &StatefulSet, ordinal: Ordinal) -> BTreeMap<String, String> {
    [
        (POD_NAME_LABEL.into(), pod_name(set, ordinal)),
        (POD_INDEX_LABEL.into(), ordinal.to_string()),
    ]
    .into()
}

/// The volumes that `pod` needs, if it lacks one of its claims. A claim replaces a volume of the same name.
fn volumes_with_claims(set: &StatefulSet, ordinal: Ordinal, pod: &Pod) -> Option<Vec<Volume>> {
    fn source(volume: &Volume) -> (&str, Option<&String>) {
        (
            &volume.name,
            volume.persistent_volume_claim.as_ref().map(|c| &c.claim_name),
        )
    }
    let claimed: Vec<Volume> = claims::templates(set)
        .map(|template| Volume {
            name: template.metadata.name.clone().unwrap_or_default(),
            persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
                claim_name: claims::name(set, template, ordinal),
                read_only: None,
            }),
            ..Volume::default()
        })
        .collect();
    let present = pod.spec.as_ref()?.volumes.as_deref().unwrap_or_default();
    if claimed.iter().all(|c| present.iter().any(|v| source(v) == source(c))) {
        return None;
    }
    let others = present.iter().filter(|v| claimed.iter().all(|c| c.name != v.name));
    Some(claimed.iter().chain(others).cloned().collect())
}

/// The pod `ordinal`, from the `template` of the revision named `revision`.
pub fn new_pod(set: &StatefulSet, ordinal: Ordinal, revision: &str, template: &PodTemplateSpec) -> Pod {
    let mut pod = pod_from_template(set, template);
    pod.metadata.name = Some(pod_name(set, ordinal));
    let pod_labels = pod.metadata.labels.get_or_insert_default();
    pod_labels.extend(labels(set, ordinal));
    pod_labels.insert(REVISION_LABEL.into(), revision.into());
    let volumes = volumes_with_claims(set, ordinal, &pod);
    let pod_spec = pod.spec.get_or_insert_default();
    pod_spec.hostname.clone_from(&pod.metadata.name);
    pod_spec.subdomain.clone_from(&spec(set).service_name);
    pod_spec.volumes = volumes.or(pod_spec.volumes.take());
    pod
}

/// The merge patch that restores the identity of `pod`, if it needs one. The API server refuses a change of volumes;
/// as upstream, the event of that refusal tells the user to delete the pod.
pub fn repair(set: &StatefulSet, ordinal: Ordinal, pod: &Pod) -> Option<Value> {
    let volumes = volumes_with_claims(set, ordinal, pod);
    if volumes.is_none() && pod.label(POD_NAME_LABEL) == pod.metadata.name.as_deref() {
        return None;
    }
    let mut patch =
        json!({"metadata": {"resourceVersion": pod.metadata.resource_version, "labels": labels(set, ordinal)}});
    if volumes.is_some() {
        // By way of a whole pod, whose serializer is compiled already.
        let mut repaired = pod.clone();
        repaired.spec.get_or_insert_default().volumes = volumes;
        patch["spec"]["volumes"] = keelson_client::json::to_value(&repaired).ok()?["spec"]["volumes"].take();
    }
    Some(patch)
}
