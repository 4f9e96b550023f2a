//! Tables of cases for the planner and the status. A pod is written `ordinal[:trait]…`; without traits it is
//! available and has the revision `new`.
use super::plan::{Step, plan};
use super::*;
use crate::common::rig::slim;
use keelson_upstream::{Features, KubernetesVersion};
use serde_json::{Value, json};

const NOW: &str = "2026-01-01T01:00:00Z";

fn from<T: serde::de::DeserializeOwned>(value: Value) -> T {
    keelson_client::json::from_value(value).unwrap()
}

fn set(mut spec: Value) -> StatefulSet {
    spec["selector"] = json!({"matchLabels": {"app": "web"}});
    spec["template"] = json!({"spec": {"containers": [], "volumes": [{"name": "tmp"}, {"name": "data"}]}});
    from(json!({"metadata": {"name": "web", "namespace": "d", "uid": "set"}, "spec": spec}))
}

fn pods(set: &StatefulSet, text: &str) -> Vec<Arc<SlimPod>> {
    let pod = |text: &str| {
        let has = |word: &str| text.split(':').any(|t| t == word);
        let ordinal = text.split(':').next().unwrap().parse().unwrap();
        let mut pod = identity::new_pod(
            set,
            ordinal,
            if has("old") { "old" } else { "new" },
            &spec(set).template,
        );
        pod.metadata.uid = Some(format!("pod{ordinal}"));
        pod.metadata.deletion_timestamp = has("deleted").then(|| from(json!(NOW)));
        pod.metadata
            .labels
            .as_mut()
            .unwrap()
            .retain(|k, _| !(has("nameless") && k.ends_with("pod-name")));
        let phase = ["Pending", "Failed", "Succeeded"]
            .into_iter()
            .find(|p| has(p))
            .unwrap_or("Running");
        pod.status = from(json!({"phase": phase, "conditions": [{"type": "Ready",
            "status": if has("unready") { "False" } else { "True" },
            "lastTransitionTime": if has("fresh") { NOW } else { "2026-01-01T00:00:00Z" }}]}));
        Arc::new(slim(&pod))
    };
    text.split_whitespace().map(pod).collect()
}

/// The plan as text; `claim` is the metadata of every claim, if they exist.
fn planned(set: &StatefulSet, have: &str, claim: Option<Value>) -> String {
    let claims = |_: &str| claim.as_ref().map(|meta| Arc::new(from(json!({"metadata": meta}))));
    let plan = plan(
        set,
        &pods(set, have),
        "new",
        &claims,
        NOW.parse().unwrap(),
        &Default::default(),
    );
    let owners = |claim: &PersistentVolumeClaim| {
        let references = claim.metadata.owner_references.iter().flatten();
        references.map(|r| r.uid.as_str()).collect::<Vec<_>>().join(" ")
    };
    let mut words: Vec<String> = plan.warnings.iter().map(|(reason, _)| (*reason).into()).collect();
    for (ordinal, steps) in plan.stages.iter().flatten() {
        words.extend(steps.iter().map(|step| match step {
            Step::CreateClaim(position) => {
                let template = claims::templates(set).nth(*position).unwrap();
                format!(
                    "claim {ordinal} [{}]",
                    owners(&claims::new_claim(set, template, *ordinal))
                )
            }
            Step::UpdateClaim(claim) => format!("owners {ordinal} [{}]", owners(claim)),
            Step::CreatePod(source) => format!("create {ordinal} {source:?}"),
            Step::PatchPod(_) => format!("patch {ordinal}"),
            Step::DeletePod(_) => format!("delete {ordinal}"),
        }));
    }
    words.join(", ")
}

#[track_caller]
fn check(spec: Value, cases: &[(&str, &str)]) {
    let set = set(spec);
    for (have, expected) in cases {
        assert_eq!(planned(&set, have, None), *expected, "with pods {have:?}");
    }
}

#[test]
fn ordered_pods_wait_for_each_other() {
    let cases = [
        ("", "create 0 Update"),
        ("0", "create 1 Update"),
        ("0:unready", ""),
        ("0:fresh", ""),
        ("0:deleted", ""),
        ("1 2", "create 0 Update"),
        ("0:Failed 1:Failed", "delete 0"),
        ("0 1:Succeeded", "delete 1"),
        ("0:Failed:deleted", ""),
        ("0 1", ""),
        ("0:nameless 1", "patch 0"),
        ("0 1 2 10", "delete 10"),
        ("0 1 2 3:deleted", ""),
        ("0:unready 1 2", ""),
        ("0 1 2 3:unready", "delete 3"),
        ("0 1 2:unready 3", "delete 3"),
        ("0 1 2:unready 3:unready", ""),
        ("0:old 1:old 2:old", "delete 2"),
        ("0:old 1:old", "delete 1"),
        ("0:old 1:fresh", ""),
        ("0:old 1", "delete 0"),
        // A broken pod blocks the rollout of a corrected template, as upstream.
        ("0:old 1:old:unready", ""),
    ];
    check(json!({"replicas": 2, "minReadySeconds": 5}), &cases);
}

#[test]
fn parallel_pods_scale_at_once_and_roll_one_by_one() {
    let cases = [
        ("", "create 0 Update, create 1 Update"),
        (
            "0:Failed 2:unready 3:deleted 4",
            "delete 0, create 1 Update, delete 4, delete 2",
        ),
        ("0:old 1:old:unready", "delete 1"),
        ("0:old 1:old:Failed", "delete 1"),
        ("0:old 1:old:deleted", ""),
        ("0:old", "create 1 Update"),
        ("0:old 1:unready", ""),
    ];
    check(json!({"replicas": 2, "podManagementPolicy": "Parallel"}), &cases);
}

#[test]
fn the_partition_counts_from_the_first_ordinal() {
    let cases = [
        ("", "create 5 Current"),
        ("5:old", "create 6 Update"),
        ("5:old 6:old", "delete 6"),
        ("5:old 6", ""),
        ("4 5 6", "delete 4"),
    ];
    let strategy = json!({"rollingUpdate": {"partition": 1}});
    check(
        json!({"replicas": 2, "ordinals": {"start": 5}, "updateStrategy": strategy}),
        &cases,
    );
}

#[test]
fn without_a_partition_pods_that_were_not_reached_keep_their_revision() {
    let mut set = set(json!({"replicas": 2}));
    set.status = from(json!({"currentReplicas": 1}));
    assert_eq!(planned(&set, "1", None), "create 0 Current");
    assert_eq!(planned(&set, "0:old", None), "create 1 Update");
}

#[test]
fn on_delete_updates_only_what_the_user_deleted() {
    let cases = [("0:old 1:old", ""), ("1:old", "create 0 Update")];
    check(json!({"replicas": 2, "updateStrategy": {"type": "OnDelete"}}), &cases);
}

#[test]
fn the_largest_numbers_give_a_bounded_plan() {
    let set = set(json!({"replicas": i32::MAX, "ordinals": {"start": i32::MAX}, "podManagementPolicy": "Parallel"}));
    assert_eq!(planned(&set, "", None).matches("create").count(), 500);
}

fn with_claims(when_scaled: &str, when_deleted: &str) -> StatefulSet {
    set(
        json!({"replicas": 1, "serviceName": "peers", "volumeClaimTemplates": [{"metadata": {"name": "data"}}],
        "persistentVolumeClaimRetentionPolicy": {"whenScaled": when_scaled, "whenDeleted": when_deleted}}),
    )
}

#[test]
fn claims_are_owned_as_the_retention_policy_says() {
    let owned = |version: &str, kind: &str, name: &str, uid: &str| {
        let reference = json!({"apiVersion": version, "kind": kind, "name": name, "uid": uid, "controller": true});
        Some(json!({"ownerReferences": [reference]}))
    };
    let by_set = |uid| owned("apps/v1", "StatefulSet", "web", uid);
    let (by_pod, foreign) = (owned("v1", "Pod", "web-0", "pod0"), owned("x/v1", "X", "x", "x"));
    let (free, deleted) = (Some(json!({})), Some(json!({"deletionTimestamp": NOW})));
    for (when_scaled, when_deleted, have, claim, expected) in [
        ("Retain", "Retain", "", &None, "claim 0 [], create 0 Update"),
        ("Retain", "Delete", "", &None, "claim 0 [set], create 0 Update"),
        ("Retain", "Retain", "0:Pending", &None, "claim 0 []"),
        ("Retain", "Retain", "", &free, "create 0 Update"),
        ("Retain", "Retain", "", &deleted, "FailedCreate"),
        ("Retain", "Retain", "0 1", &free, "delete 1"),
        ("Retain", "Retain", "0", &by_set("set"), "owners 0 []"),
        ("Retain", "Delete", "0", &free, "owners 0 [set]"),
        ("Retain", "Delete", "0 1", &by_set("set"), "delete 1"),
        ("Retain", "Delete", "0", &by_set("earlier"), ""),
        ("Delete", "Retain", "0 1", &free, "owners 1 [pod1], delete 1"),
        ("Delete", "Retain", "0", &by_pod, "owners 0 []"),
        ("Delete", "Retain", "", &by_pod, ""),
        ("Delete", "Delete", "0 1", &by_set("set"), "owners 1 [pod1], delete 1"),
        ("Delete", "Delete", "0 1", &foreign, "delete 1"),
        ("Delete", "Delete", "0:Pending", &foreign, "ConflictingController"),
    ] {
        let steps = planned(&with_claims(when_scaled, when_deleted), have, claim.clone());
        assert_eq!(
            steps, expected,
            "{when_scaled}, {when_deleted}, pods {have:?}, claim {claim:?}"
        );
    }
}

#[test]
fn a_pod_has_the_identity_of_its_ordinal() {
    let set = with_claims("Retain", "Retain");
    let pod = keelson_client::json::to_value(&identity::new_pod(&set, 3, "new", &spec(&set).template)).unwrap();
    let labels = json!({"apps.kubernetes.io/pod-index": "3", "controller-revision-hash": "new",
        "statefulset.kubernetes.io/pod-name": "web-3"});
    assert_eq!(pod["metadata"]["labels"], labels);
    let expected = json!({"containers": [], "hostname": "web-3", "subdomain": "peers",
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data-web-3"}}, {"name": "tmp"}]});
    assert_eq!(pod["spec"], expected);
    let names = ["web-0", "web-10", "web-01", "web-", "web-x", "web-1-2", "db-0"];
    let fitting: Vec<_> = names
        .into_iter()
        .filter(|name| set.fits(&from(json!({"name": name}))))
        .collect();
    assert_eq!(fitting, ["web-0", "web-10"]);
}

#[test]
fn the_update_is_complete_when_all_pods_are_updated_and_ready() {
    // The counts are: all, ready, available, current, updated.
    for (strategy, have, counts, current) in [
        ("RollingUpdate", "0:old 1:fresh", [2, 2, 1, 1, 1], "old"),
        ("RollingUpdate", "0:old:deleted 1", [2, 2, 2, 0, 1], "old"),
        ("RollingUpdate", "0:unready 1", [2, 1, 1, 0, 2], "old"),
        ("RollingUpdate", "0 1 2:old:Failed", [3, 2, 2, 1, 2], "old"),
        ("RollingUpdate", "0 1", [2, 2, 2, 2, 2], "new"),
        ("OnDelete", "0 1", [2, 2, 2, 0, 2], "old"),
    ] {
        let set = set(json!({"replicas": 2, "minReadySeconds": 5, "updateStrategy": {"type": strategy}}));
        let before = from(json!({"currentRevision": "old", "updateRevision": "new"}));
        let s = status::calculate(&set, before, &pods(&set, have), &[], NOW.parse().unwrap());
        let found = [
            Some(s.replicas),
            s.ready_replicas,
            s.available_replicas,
            s.current_replicas,
            s.updated_replicas,
        ];
        assert_eq!(found.map(Option::unwrap_or_default), counts, "{have}");
        assert_eq!(s.current_revision.unwrap(), current, "{have}");
    }
}

#[test]
fn a_rolling_update_keeps_within_max_unavailable() {
    let features = Features::new(KubernetesVersion::V1_37);
    for (policy, limit, have, expected) in [
        ("OrderedReady", json!(2), "0:old 1:old 2:old 3:old", "3 2"),
        ("OrderedReady", json!(2), "0:old 1:old 2 3:unready", ""),
        ("OrderedReady", json!("1%"), "0:old 1:old 2:old 3:old", "3"),
        ("OrderedReady", json!("100%"), "0:old 1:old 2:old 3:old", "3 2 1"),
        ("Parallel", json!(2), "0:old 1:old 2:old 3:unready", "2"),
        ("Parallel", json!(2), "0:old 1:old 2:old:deleted", ""),
        ("Parallel", json!(1), "0:old 1:old:unready 2:old 3:old", "1"),
    ] {
        let strategy = json!({"rollingUpdate": {"partition": 1, "maxUnavailable": limit}});
        let set = set(json!({"replicas": 4, "podManagementPolicy": policy, "updateStrategy": strategy}));
        let plan = plan(
            &set,
            &pods(&set, have),
            "new",
            &|_| None,
            NOW.parse().unwrap(),
            &features,
        );
        let deletions = plan
            .stages
            .iter()
            .flatten()
            .filter(|(_, steps)| matches!(steps[..], [Step::DeletePod(_)]));
        let ordinals: Vec<String> = deletions.map(|(ordinal, _)| ordinal.to_string()).collect();
        assert_eq!(ordinals.join(" "), expected, "{policy} {limit} {have}");
    }
}
