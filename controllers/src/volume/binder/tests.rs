use super::plan::*;
use super::*;
use crate::common::untyped::patched;
use keelson_machinery::well_known::{BIND_COMPLETED, BOUND_BY_CONTROLLER};
use keelson_volumes::StorageClass;
use serde_json::{Value, json};
use std::sync::Arc;

fn claim(patch: &Value) -> Claim {
    let base = json!({"metadata": {"name": "c", "namespace": "n", "uid": "1"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "2Gi"}}}});
    patched(base, patch)
}

fn volume(patch: &Value) -> Volume {
    let base = json!({"metadata": {"name": "a"}, "status": {"phase": "Available"},
        "spec": {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "3Gi"}}});
    patched(base, patch)
}

fn spec(field: &str, value: impl Into<Value>) -> Value {
    json!({"spec": {field: value.into()}})
}

fn reference(uid: &str) -> Value {
    json!({"namespace": "n", "name": "c", "uid": uid})
}

/// The step for `claim` among the volumes `a`, `b`, … must contain `expected`.
#[track_caller]
fn check(of_claim: &Value, of_volumes: &[Value], expected: &str) {
    let classes = [
        json!({"metadata": {"name": "fast"}}),
        json!({"metadata": {"name": "late"}, "volumeBindingMode": "WaitForFirstConsumer"}),
        json!({"metadata": {"name": "local"}, "provisioner": "kubernetes.io/no-provisioner"}),
    ];
    let classes = classes.map(|c| Arc::new(patched(json!({"provisioner": "disks"}), &c)));
    let named = |(patch, name): (&Value, char)| {
        let mut volume = volume(patch);
        volume.metadata.name = Some(name.into());
        Arc::new(volume)
    };
    let volumes: Vec<_> = of_volumes.iter().zip('a'..).map(named).collect();
    let step = match claim_step(&claim(of_claim), &volumes, &classes) {
        ClaimStep::Bind(volume) => format!("Bind {}", volume.name()),
        other => format!("{other:?}"),
    };
    assert!(step.contains(expected), "{step}");
}

#[test]
fn a_claim_gets_the_volume_that_wastes_least() {
    let (any, size) = (json!({}), |size: &str| spec("capacity", json!({"storage": size})));
    check(&any, &[size("10Gi"), size("2048Mi"), size("2G")], "Bind b");
    check(
        &any,
        &[spec("accessModes", ["ReadWriteOnce", "ReadWriteMany"]), size("10Gi")],
        "Bind b",
    );
    let reserved = json!({"spec": {"claimRef": reference(""), "storageClassName": "other"}});
    check(&any, &[size("2Gi"), reserved.clone()], "Bind b");
    check(&any, &[reserved, spec("claimRef", reference("1"))], "Bind b");
    check(
        &any,
        &[
            spec("claimRef", reference("2")),
            json!({"status": {"phase": "Released"}}),
        ],
        "FailedBinding",
    );
    let selecting = spec("selector", json!({"matchLabels": {"k": "v"}}));
    check(
        &selecting,
        &[any, json!({"metadata": {"labels": {"k": "v"}}})],
        "Bind b",
    );
}

#[test]
fn an_unfit_volume_is_not_bound_even_by_name() {
    for (unfit, why) in [
        (spec("capacity", json!({"storage": "1Gi"})), "too small"),
        (spec("storageClassName", "fast"), "storageClassName"),
        (spec("volumeAttributesClassName", "gold"), "volumeAttributesClassName"),
        (spec("volumeMode", "Block"), "volumeMode"),
        (spec("accessModes", ["ReadOnlyMany"]), "accessMode"),
        (spec("claimRef", reference("2")), "already bound"),
        (
            json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}}),
            "marked for deletion",
        ),
    ] {
        let volumes = [unfit];
        check(&json!({}), &volumes, "no persistent volumes available");
        check(&spec("volumeName", "a"), &volumes, why);
    }
    check(&spec("volumeName", "b"), &[json!({}), json!({})], "Bind b");
    check(&spec("volumeName", "b"), &[json!({})], "AwaitNamedVolume");
}

#[test]
fn the_class_decides_who_provides_a_volume() {
    let class = |name: &str| spec("storageClassName", name);
    check(&class("fast"), &[], "Provision(\"disks\")");
    check(&class("fast"), &[class("fast")], "Bind a");
    check(&class("missing"), &[], "not found");
    check(&class("local"), &[], "no volume plugin matched");
    check(&class("late"), &[class("late")], "AwaitConsumer");
    check(&class("late"), &[spec("claimRef", reference("1"))], "Bind a");
    let mut scheduled = class("late");
    scheduled["metadata"]["annotations"]["volume.kubernetes.io/selected-node"] = "node".into();
    check(&scheduled, &[class("late")], "Provision(");
}

#[test]
fn the_newest_default_class_goes_to_claims_that_name_none() {
    let classes = [
        ("a", 2024, true),
        ("b", 2025, true),
        ("c", 2025, true),
        ("d", 2026, false),
    ];
    let classes: [Arc<StorageClass>; 4] = classes.map(|(name, year, default)| {
        let metadata = json!({"name": name, "creationTimestamp": format!("{year}-01-01T00:00:00Z"),
            "annotations": {"storageclass.kubernetes.io/is-default-class": default.to_string()}});
        Arc::new(patched(json!({"metadata": metadata}), &json!({})))
    });
    assert_eq!(claim_step(&claim(&json!({})), &[], &classes), ClaimStep::SetClass("b"));
    let classless = claim(&spec("storageClassName", ""));
    assert!(matches!(claim_step(&classless, &[], &classes), ClaimStep::Pending(..)));
}

#[test]
fn a_bound_claim_keeps_its_volume_or_is_lost() {
    let bound = |to: &str| json!({"metadata": {"annotations": {BIND_COMPLETED: "yes"}}, "spec": {"volumeName": to}});
    check(&bound("a"), &[spec("claimRef", reference("1"))], "Bind a");
    check(&bound("a"), &[json!({})], "Bind a");
    check(&bound("a"), &[spec("claimRef", reference("2"))], "ClaimMisbound");
    check(&bound("b"), &[json!({})], "lost its PersistentVolume");
    check(&bound(""), &[json!({})], "lost reference");
}

#[test]
fn capacity_is_copied_only_at_binding() {
    let resizing = json!({"metadata": {"annotations": {"volume.alpha.kubernetes.io/pre-resize-capacity": "1Gi"}}});
    let bound = json!({"status": {"phase": "Bound", "capacity": {"storage": "2Gi"}}});
    for (c, v, expected) in [
        (json!({}), json!({}), "3Gi"),
        (json!({}), resizing, "1Gi"),
        (bound, json!({}), "2Gi"),
    ] {
        let status = claim_status(&claim(&c), "Bound", Some(&volume(&v)));
        assert_eq!(status.capacity.unwrap()["storage"].0, expected);
    }
}

#[test]
fn a_volume_follows_its_claim() {
    // The uid in claimRef, phase, reclaim policy, provisioner, and the volumeName of the claim if that exists.
    for (uid, phase, policy, by, named, expected) in [
        ("", "Pending", "Retain", None, None, "Available"),
        ("1", "Pending", "Retain", None, Some(""), "Nothing"),
        ("1", "Pending", "Retain", None, Some("a"), "Bound"),
        ("1", "Bound", "Delete", None, Some("b"), "Unbind"),
        ("1", "Bound", "Retain", Some("disks"), Some("b"), "Unbind"),
        ("1", "Bound", "Delete", Some("disks"), Some("b"), "Released"),
        ("2", "Bound", "Retain", None, Some("a"), "Released"),
        ("1", "Bound", "Retain", None, None, "Released"),
        ("1", "Released", "Retain", None, None, "Nothing"),
        ("1", "Released", "Delete", Some("disks"), None, "Nothing"),
        ("1", "Released", "Delete", None, None, "VolumeFailedDelete"),
        ("1", "Released", "Recycle", None, None, "VolumeFailedRecycle"),
        ("1", "Failed", "Delete", None, None, "Nothing"),
    ] {
        let patch = json!({"metadata": {"annotations": {"pv.kubernetes.io/provisioned-by": by}},
            "spec": {"claimRef": reference(uid), "persistentVolumeReclaimPolicy": policy}, "status": {"phase": phase}});
        let claim = named.map(|name| claim(&spec("volumeName", name)));
        let step = format!("{:?}", volume_step(&volume(&patch), claim.as_ref()));
        assert!(step.contains(expected), "{patch}: {step}");
    }
}

#[test]
fn unbinding_keeps_a_reservation() {
    let mut bound = volume(&spec("claimRef", reference("1")));
    let reserved = volumes::unbound(&bound);
    assert_eq!((reserved.claim_key(), reserved.claim_uid()), (Some("n/c".into()), None));
    bound.annotate(BOUND_BY_CONTROLLER, "yes");
    assert_eq!(volumes::unbound(&bound).spec.claim_ref, None);
}
