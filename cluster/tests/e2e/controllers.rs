//! StatefulSets, DaemonSets, CronJobs and disruption budgets, by kubectl and on real containers.

use crate::harness::{Cluster, Flow, flow};
use k8s_openapi::jiff::{SignedDuration, Timestamp, Zoned};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader};
use std::process::Stdio;

pub fn flows() -> Vec<Flow> {
    vec![
        flow("controllers: a StatefulSet rolls by partition", stateful_set),
        flow("controllers: a DaemonSet surges and is undone", daemon_set),
        flow("controllers: a CronJob follows its zone's changes of clocks", cron_job),
        flow("controllers: drain stops at a disruption budget", drain),
    ]
}

const OLD: &str = "localhost/keelson/demo:1.0";
const NEW: &str = "localhost/keelson/demo:2.0";

fn rolled_out(c: &Cluster, workload: &str) {
    c.kubectl(&format!("rollout status {workload} --timeout=90s"));
}

/// Creates a workload of the demo image, and waits for its pods.
fn deploy(c: &Cluster, kind: &str, name: &str, mut spec: Value) {
    spec["selector"] = json!({"matchLabels": {"app": name}});
    spec["template"] = json!({"metadata": {"labels": {"app": name}}, "spec": {"terminationGracePeriodSeconds": 1,
        "containers": [{"name": "c", "image": OLD, "env": [{"name": "GREETING", "value": "a && b"}]}]}});
    let manifest = json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
    c.kubectl_with("apply -f -", &manifest.to_string());
    rolled_out(c, &format!("{kind}/{name}"));
}

/// The uids of a workload's pods that are not being deleted, in the order of their names.
fn uids(c: &Cluster, name: &str) -> Vec<Value> {
    let pods = c.get(&format!("pods -l app={name}"));
    let pods = pods["items"].as_array().unwrap().iter().map(|pod| &pod["metadata"]);
    pods.filter(|meta| meta["deletionTimestamp"].is_null())
        .map(|meta| meta["uid"].clone())
        .collect()
}

fn stateful_set(c: &Cluster) {
    c.kubectl("create service clusterip ledger --clusterip=None --tcp=8080");
    deploy(
        c,
        "StatefulSet",
        "ledger",
        json!({"replicas": 3, "serviceName": "ledger"}),
    );
    let peers_answer = |versions: [&str; 3]| {
        for (i, version) in versions.iter().enumerate() {
            let ask = format!("exec ledger-0 -- timeout 5 wget -qO- http://ledger-{i}.ledger:8080");
            c.await_text(&ask, &format!("from ledger-{i}, demo {version}"));
        }
    };
    let partition = |n: u8| {
        let patch = json!({"spec": {"updateStrategy": {"rollingUpdate": {"partition": n}}}});
        c.kubectl(&format!("patch statefulset/ledger -p {patch}"));
    };
    let first = uids(c, "ledger");
    partition(2);
    c.kubectl(&format!("set image statefulset/ledger c={NEW}"));
    rolled_out(c, "statefulset/ledger");
    peers_answer(["1.0", "1.0", "2.0"]);
    let canary = uids(c, "ledger");
    assert_eq!(canary[..2], first[..2]);
    partition(0);
    rolled_out(c, "statefulset/ledger");
    peers_answer(["2.0"; 3]);
    assert_eq!(uids(c, "ledger")[2], canary[2]);
    c.kubectl("delete statefulset/ledger service/ledger --cascade=foreground");
}

fn daemon_set(c: &Cluster) {
    let surge = json!({"updateStrategy": {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}});
    deploy(c, "DaemonSet", "collector", surge);
    let first = uids(c, "collector");

    // The new pod is ready once the test says so. Until then the old one stays beside it.
    let probe = json!({"exec": {"command": ["cat", "/tmp/ready"]}, "periodSeconds": 1});
    let patch = json!({"spec": {"template": {"metadata": {"labels": {"collector": "new"}},
        "spec": {"containers": [{"name": "c", "image": NEW, "readinessProbe": probe}]}}}});
    c.kubectl(&format!("patch daemonset/collector -p {patch}"));
    c.await_text("logs -l collector=new", "demo 2.0");
    let both = uids(c, "collector");
    assert!(both.len() == 2 && both.contains(&first[0]), "{both:?}");
    let new = c.kubectl("get pods -l collector=new -o name");
    c.kubectl(&format!("exec {} -- sh -c 'echo > /tmp/ready'", new.trim()));
    rolled_out(c, "daemonset/collector");
    assert!(!uids(c, "collector").contains(&first[0]));

    c.kubectl("rollout undo daemonset/collector");
    rolled_out(c, "daemonset/collector");
    c.await_text("logs daemonset/collector", "demo 1.0");
    let history = c.kubectl("rollout history daemonset/collector");
    let numbers: Vec<u8> = history
        .split_whitespace()
        .filter_map(|word| word.parse().ok())
        .collect();
    assert_eq!(numbers, [2, 3], "{history}");
    // kubectl finds the template in a revision by comparing bytes.
    let again = c.kubectl("rollout undo daemonset/collector --to-revision=3");
    assert!(again.contains("skipped rollback"), "{again}");
    c.kubectl("delete daemonset/collector --cascade=foreground");
}

/// The latest change to or from summer time in Berlin or Sydney. Both skip or repeat the hour after 02:00, and one of
/// them has done so within seven months, so that the date has not come round again.
fn last_change(to_summer: bool) -> Zoned {
    let changes = ["Europe/Berlin", "Australia/Sydney"].map(|name| {
        let zone = keelson_cron::time_zone(name).unwrap();
        let mut earlier = zone.preceding(Timestamp::now() - SignedDuration::from_hours(1));
        let change = earlier.find(|change| change.dst().is_dst() == to_summer).unwrap();
        change.timestamp().to_zoned(zone.clone())
    });
    changes.into_iter().max().unwrap()
}

fn cron_job(c: &Cluster) {
    // In spring there is no 02:30, so the day's last run is at 01:30. In autumn a second 02:30 follows the first.
    // The minutes of the last run and of the expected one count from the change.
    for (name, last, expected, clock) in [("spring", -120, -30, "T01:30"), ("autumn", -30, 30, "T02:30")] {
        let change = last_change(name == "spring");
        let [last, expected] = [last, expected].map(|minutes| &change + SignedDuration::from_mins(minutes));
        let pod = json!({"restartPolicy": "Never",
            "containers": [{"name": "c", "image": OLD, "command": ["echo", "it ran"]}]});
        let manifest = json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": name}, "spec": {
            "schedule": format!("30 1,2 {} {} *", change.day(), change.month()),
            "timeZone": change.time_zone().iana_name(), "jobTemplate": {"spec": {"template": {"spec": pod}}}}});
        c.kubectl_with("apply -f -", &manifest.to_string());
        let status = json!({"status": {"lastScheduleTime": last.timestamp()}});
        c.kubectl(&format!("patch cronjob/{name} --subresource=status -p {status}"));
        c.await_text(
            &format!("get cronjob/{name} -o jsonpath={{.status}}"),
            "lastSuccessfulTime",
        );
        let job = format!("job/{name}-{}", expected.timestamp().as_second() / 60);
        assert_eq!(c.kubectl(&format!("logs {job}")), "it ran\n");
        assert_eq!(
            c.get(&job)["metadata"]["annotations"]["batch.kubernetes.io/cronjob-scheduled-timestamp"],
            format!("{}{clock}:00{}", change.date(), expected.strftime("%:z"))
        );
        c.kubectl(&format!("delete cronjob/{name}"));
    }
}

fn drain(c: &Cluster) {
    deploy(c, "Deployment", "guarded", json!({"replicas": 2}));
    c.kubectl("create poddisruptionbudget guarded --selector=app=guarded --min-available=1");
    c.await_text("get pdb/guarded -o jsonpath={.status.disruptionsAllowed}", "1");
    let before = uids(c, "guarded");
    let survivors = || uids(c, "guarded").iter().filter(|uid| before.contains(uid)).count();
    let node = c.kubectl("get nodes -o jsonpath={.items[0].metadata.name}");
    let mut command = c.command(&format!("drain {node} --pod-selector=app=guarded --timeout=90s"));
    let mut draining = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();

    // The replacement of the first pod finds no node, so the second must stay until the node is open again.
    let mut errors = BufReader::new(draining.stderr.take().unwrap()).lines();
    let refused = errors.any(|line| line.unwrap().contains("would violate the pod's disruption budget"));
    let held = survivors();
    c.kubectl(&format!("uncordon {node}"));
    assert!(draining.wait().unwrap().success());
    assert!(refused && held > 0, "refused: {refused}, pods left then: {held}");
    assert_eq!(survivors(), 0);
    c.kubectl("delete deployment/guarded pdb/guarded --cascade=foreground");
}
