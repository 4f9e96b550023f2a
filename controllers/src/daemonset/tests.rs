#![allow(clippy::unwrap_used)]
use super::backoff::Backoff;
use super::placement::{Fit, Template, target_node};
use super::plan::plan;
use super::survey::Survey;
use crate::common::rig::slim;
use k8s_openapi::api::apps::v1::{DaemonSet, DaemonSetStatus};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use keelson_pods::slim::SlimPod;
use serde_json::{Value, from_value, json};
use std::sync::Arc;

const NOW_S: i64 = 1000;

fn second(n: i64) -> Timestamp {
    Timestamp::from_second(n).unwrap()
}

fn template(pod_spec: Value) -> Template {
    let set: DaemonSet = from_value(json!({"spec": {"template": {"spec": pod_spec}},
        "metadata": {"annotations": {"deprecated.daemonset.template.generation": "2"}}}))
    .unwrap();
    Template::new(&set, set.spec.as_ref().unwrap())
}

/// `old` or `new`, bound and available unless a word after a dot says otherwise.
fn pod(node: char, position: i64, text: &str) -> Arc<SlimPod> {
    let has = |word| text.split('.').any(|w| w == word);
    let phase = ["Failed", "Succeeded"].into_iter().find(|phase| has(*phase));
    let ready = phase.is_none() && !has("unready") && !has("unbound");
    let mut pod = json!(template(json!({})).pod_for(&node.to_string(), ""));
    pod["metadata"] = json!({"name": format!("{node}{position}"), "creationTimestamp": second(position),
        "labels": {"controller-revision-hash": text[..3]}, "deletionTimestamp": has("deleted").then(|| second(NOW_S))});
    pod["spec"]["nodeName"] = json!((!has("unbound")).then_some(node));
    pod["status"] = json!({"phase": phase, "conditions": [{"type": "Ready",
        "status": if ready { "True" } else { "False" },
        "lastTransitionTime": second(if has("fresh") { NOW_S } else { 0 })}]});
    from_value(pod).unwrap()
}

/// `cluster` lists the nodes a, b, c, … between bars. Each has pods, and may have a taint or be `gone`.
fn reconcile(strategy: &Value, cluster: &str, backoff: &mut Backoff) -> (String, DaemonSetStatus) {
    let (mut nodes, mut pods): (Vec<Arc<Node>>, _) = (Vec::new(), Vec::new());
    for (name, text) in ('a'..).zip(cluster.split('|')) {
        let (effects, rest): (Vec<&str>, _) = text.split_whitespace().partition(|word| word.starts_with("No"));
        let taints: Vec<Value> = effects
            .iter()
            .map(|effect| json!({"key": "k", "effect": effect}))
            .collect();
        if !rest.contains(&"gone") {
            nodes.push(from_value(json!({"metadata": {"name": name}, "spec": {"taints": taints}})).unwrap());
        }
        pods.extend(
            (1..)
                .zip(rest.iter().filter(|word| **word != "gone"))
                .map(|(i, text)| pod(name, i, text)),
        );
    }
    pods.reverse();
    let spec = from_value(json!({"minReadySeconds": 5, "updateStrategy": strategy})).unwrap();
    let survey = Survey::new(&spec, &template(json!({})), "new", &nodes, &pods, second(NOW_S));
    let plan = plan(&spec, &survey, backoff, second(NOW_S));
    let mut steps: Vec<String> = plan.create.iter().map(|node| format!("+{node}")).collect();
    steps.extend(
        plan.delete
            .iter()
            .map(|pod| format!("-{}", pod.metadata.name.as_ref().unwrap())),
    );
    steps.extend(plan.events.iter().map(|event| event.1.to_owned()));
    steps.extend(plan.wait.map(|wait| format!("{wait:?}")));
    (steps.join(" "), survey.status(DaemonSetStatus::default()))
}

fn rolling(max_surge: impl Into<Value>, max_unavailable: impl Into<Value>) -> Value {
    json!({"rollingUpdate": {"maxSurge": max_surge.into(), "maxUnavailable": max_unavailable.into()}})
}

#[test]
fn cases() {
    let (roll, surge) = (&rolling(0, 1), &rolling(1, 0));
    #[rustfmt::skip]
    let cases = [
        (roll, " | new | NoSchedule | NoExecute", "+a"),
        (roll, "NoSchedule new | NoExecute new new.deleted", "-b1"),
        (roll, "new.unbound new new", "-a3 -a1"),
        (roll, "gone new.unbound | gone new | new.unbound", "-a1"),
        (roll, "new.deleted | new.deleted.Failed", "+b"),
        (roll, "new.Failed | new.Succeeded", "-a1 -b1 FailedDaemonPod SucceededDaemonPod"),
        (&json!({"type": "OnDelete"}), "old | old.unready", ""),
        (roll, "old | old", "-a1"),
        (roll, "old.deleted | old", ""),
        (roll, " | old", "+a"),
        (roll, "gone new.unready | old", ""),
        (roll, "gone new | old", "-b1"),
        (roll, "new.fresh | old", ""),
        (roll, "new | old", "-b1"),
        (roll, "old | old.unready | old.unready", "-b1 -c1"),
        (&rolling(0, "34%"), "old | old | old", "-a1 -b1"),
        (&rolling(0, 0), "old | old", "-a1"),
        (surge, "old | old", "+a"),
        (surge, "old new.fresh | old", ""),
        (surge, "old new | old", "-a1"),
        (surge, "old.deleted new | old", "+b"),
        (surge, "old new.unready | old.unready | old", "+b"),
        (surge, "old.unready new.unready", "-a1"),
        (surge, "old old.unready", "-a2"),
        (surge, "new old.unready", "-a2"),
        (surge, "new new", "-a2"),
        (surge, "new.deleted", "+a"),
        (surge, "NoSchedule old | new.unready", ""),
        (surge, "NoSchedule old | new", "-a1"),
        (surge, "NoSchedule old.unready | new.unready", "-a1"),
        (&rolling("34%", 0), "old | old | old", "+a +b"),
    ];
    for (strategy, cluster, expected) in cases {
        assert_eq!(
            reconcile(strategy, cluster, &mut Backoff::default()).0,
            expected,
            "{strategy}: {cluster}"
        );
    }
}

#[test]
fn the_status_counts_nodes() {
    let cluster = " | new.unready | new.fresh | old new | old | NoSchedule new | NoSchedule | gone new";
    let expected = json!({"desiredNumberScheduled": 5, "currentNumberScheduled": 4, "numberReady": 3,
        "numberAvailable": 2, "numberUnavailable": 3, "updatedNumberScheduled": 2, "numberMisscheduled": 1});
    assert_eq!(
        json!(reconcile(&rolling(1, 0), cluster, &mut Backoff::default()).1),
        expected
    );
}

#[test]
fn a_node_whose_pod_failed_again_waits() {
    for strategy in [rolling(0, 1), rolling(1, 0)] {
        let backoff = &mut Backoff::default();
        assert_eq!(reconcile(&strategy, "new.Failed", backoff).0, "-a1 FailedDaemonPod");
        assert_eq!(
            reconcile(&strategy, "new.Failed | new.Failed", backoff).0,
            "-b1 FailedDaemonPod 1s"
        );
    }
}

#[test]
fn pauses_double_until_the_failures_stop_or_the_spec_changes() {
    let mut backoff = Backoff::default();
    let mut fail = |generation, at| {
        backoff.expire(Some(generation), second(at));
        backoff.admit("a", second(at)).unwrap();
        backoff.admit("a", second(at)).unwrap_err().as_secs()
    };
    let pauses: Vec<u64> = (0..12).map(|i| fail(1, i * 900)).collect();
    assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 900, 900]);
    assert_eq!([fail(2, 9901), fail(2, 9902), fail(2, 20_000)], [1, 2, 1]);
}

#[test]
fn which_nodes_fit() {
    for (spec, taint, expected) in [
        (json!({"nodeSelector": {"disk": "ssd"}}), "unschedulable", Fit::Wanted),
        (json!({"nodeSelector": {"disk": "hdd"}}), "unschedulable", Fit::Unwanted),
        (json!({"nodeName": "a"}), "disk-pressure", Fit::Wanted),
        (json!({"nodeName": "b"}), "disk-pressure", Fit::Unwanted),
        (json!({}), "network-unavailable", Fit::KeepOnly),
        (json!({"hostNetwork": true}), "network-unavailable", Fit::Wanted),
    ] {
        let node = json!({"metadata": {"name": "a", "labels": {"disk": "ssd"}},
            "spec": {"taints": [{"key": format!("node.kubernetes.io/{taint}"), "effect": "NoSchedule"}]}});
        assert_eq!(
            template(spec.clone()).fit(&from_value(node).unwrap()),
            expected,
            "{spec}"
        );
    }
}

#[test]
fn a_pod_names_its_node_and_outlasts_the_nodes_troubles() {
    let template = template(
        json!({"tolerations": [{"key": "node.kubernetes.io/not-ready", "operator": "Exists",
        "effect": "NoExecute", "tolerationSeconds": 5}]}),
    );
    let pod = template.pod_for("a", "one");
    assert_eq!(target_node(&slim(&pod)), Some("a"));
    assert!(
        template.is_current(&slim(&pod), "another"),
        "the template's generation is enough"
    );
    let limits: Vec<_> = pod
        .spec
        .unwrap()
        .tolerations
        .unwrap()
        .iter()
        .map(|t| t.toleration_seconds)
        .collect();
    assert_eq!(limits, [None; 6]);
}
