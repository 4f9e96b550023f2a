//! The PersistentVolumeClaims of a set's pods. The retention policy works through their owners: the garbage
//! collector deletes a claim with the set or the pod that owns it.
use super::identity::{Ordinal, ordinals, pod_name};
use super::spec;
use crate::common::limits::json_bytes;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use keelson_client::events::controller_ref;
use keelson_pods::slim::SlimPod;
use std::collections::HashMap;

/// When the retention policy deletes claims.
struct Deletes {
    when_scaled: bool,
    when_deleted: bool,
}

fn deletes(set: &StatefulSet) -> Deletes {
    let policy = spec(set).persistent_volume_claim_retention_policy.as_ref();
    Deletes {
        when_scaled: policy.and_then(|p| p.when_scaled.as_deref()) == Some("Delete"),
        when_deleted: policy.and_then(|p| p.when_deleted.as_deref()) == Some("Delete"),
    }
}

/// The claim templates of `set`. Of several with one name the last one counts.
pub fn templates(set: &StatefulSet) -> impl Iterator<Item = &PersistentVolumeClaim> {
    let all = spec(set).volume_claim_templates.as_deref().unwrap_or_default();
    let last: HashMap<_, _> = all.iter().enumerate().map(|(at, t)| (&t.metadata.name, at)).collect();
    let counts = move |(at, template): &(usize, &PersistentVolumeClaim)| last.get(&template.metadata.name) == Some(at);
    all.iter().enumerate().filter(counts).map(|(_, template)| template)
}

/// The size of the claims of one pod, in bytes of JSON. Each has the labels of the selector.
pub fn bytes_per_pod(set: &StatefulSet) -> usize {
    let labels = json_bytes(&spec(set).selector.match_labels);
    templates(set).map(|template| json_bytes(template) + labels).sum()
}

/// What the names of all claims from `template` have before their ordinal.
pub fn prefix(set: &StatefulSet, template: &PersistentVolumeClaim) -> String {
    [&template.metadata, &set.metadata]
        .map(|m| m.name.as_deref().unwrap_or_default())
        .join("-")
}

/// The name of the claim from `template` for the pod `ordinal`.
pub fn name(set: &StatefulSet, template: &PersistentVolumeClaim, ordinal: Ordinal) -> String {
    format!("{}-{ordinal}", prefix(set, template))
}

/// The claim from `template` for the pod `ordinal`. It has its owner from the start, so a crash cannot leak it.
pub fn new_claim(set: &StatefulSet, template: &PersistentVolumeClaim, ordinal: Ordinal) -> PersistentVolumeClaim {
    let mut claim = template.clone();
    claim.metadata.name = Some(name(set, template, ordinal));
    claim.metadata.namespace.clone_from(&set.metadata.namespace);
    let selected = spec(set).selector.match_labels.clone().unwrap_or_default();
    claim.metadata.labels.get_or_insert_default().extend(selected);
    if deletes(set).when_deleted && !references(template).iter().any(is_controller) {
        claim
            .metadata
            .owner_references
            .get_or_insert_default()
            .push(controller_ref(set));
    }
    claim
}

fn references(claim: &PersistentVolumeClaim) -> &[OwnerReference] {
    claim.metadata.owner_references.as_deref().unwrap_or_default()
}

fn is_controller(reference: &OwnerReference) -> bool {
    reference.controller == Some(true)
}

/// Whether `claim` is about to be collected with an earlier pod `ordinal`, so that a new pod must not use it.
pub fn is_stale(set: &StatefulSet, ordinal: Ordinal, claim: &PersistentVolumeClaim) -> bool {
    let names_pod = |r: &OwnerReference| r.api_version == "v1" && r.kind == "Pod" && r.name == pod_name(set, ordinal);
    deletes(set).when_scaled && references(claim).iter().any(names_pod)
}

/// What the retention policy means for one claim.
#[derive(Default)]
pub struct Retention {
    /// The owners that the claim should have, if they differ from those that it has.
    pub owners: Option<Vec<OwnerReference>>,
    /// The policy does not apply, because something else controls the claim.
    pub conflict: bool,
}

/// Applies the retention policy to a claim of `pod`.
pub fn retention(set: &StatefulSet, ordinal: Ordinal, pod: &SlimPod, claim: &PersistentVolumeClaim) -> Retention {
    let (to_set, to_pod) = (controller_ref(set), controller_ref(pod));
    let (ours, mut owners): (Vec<_>, Vec<_>) = references(claim).iter().cloned().partition(|r| {
        [&to_set, &to_pod]
            .iter()
            .any(|to| (&r.api_version, &r.kind, &r.name) == (&to.api_version, &to.kind, &to.name))
    });
    if ours.iter().any(|r| r.uid != to_set.uid && r.uid != to_pod.uid) {
        // It belongs to an earlier set or pod of this name, and so to the garbage collector.
        return Retention::default();
    }
    let deletes = deletes(set);
    let conflict = (deletes.when_scaled || deletes.when_deleted) && owners.iter().any(is_controller);
    let wanted = if conflict {
        None
    } else if deletes.when_scaled && !ordinals(set).contains(&ordinal) {
        Some(to_pod)
    } else {
        deletes.when_deleted.then_some(to_set)
    };
    let settled = ours.iter().all(is_controller) && ours.iter().map(|r| &r.uid).eq(wanted.iter().map(|r| &r.uid));
    owners.extend(wanted);
    Retention {
        owners: (!settled).then_some(owners),
        conflict,
    }
}
