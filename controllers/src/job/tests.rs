#![allow(clippy::unwrap_used)]
use super::pods::{build_indexed, to_delete};
use super::tally::{Backoff, Tally};
use super::{per_index, track};
use crate::common::rig::slim;
use crate::common::untyped::patched;
use expect_test::expect;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::jiff::Timestamp;
use keelson_pods::slim::SlimPod;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::sync::Arc;

fn job(spec: Value, status: Value) -> Job {
    let base = json!({"parallelism": 2, "completions": 3, "backoffLimit": 2,
        "template": {"spec": {"restartPolicy": "Never", "containers": [{"name": "c"}]}}});
    let job = json!({"metadata": {"name": "j", "namespace": "d", "uid": "j"}, "spec": base, "status": status});
    patched(job, &json!({"spec": spec}))
}

fn pod(uid: &str, phase: &str, index: Option<i32>, end: &str) -> Arc<SlimPod> {
    let annotations = index.map(|i| json!({"batch.kubernetes.io/job-completion-index": i.to_string()}));
    let state = match end {
        "" => json!({}),
        t => json!({"terminated": {"exitCode": 1, "finishedAt": t}}),
    };
    Arc::new(
        serde_json::from_value(json!({"metadata": {"name": uid, "uid": uid, "annotations": annotations,
            "finalizers": ["batch.kubernetes.io/job-tracking"]},
            "status": {"phase": phase, "containerStatuses": [{"name": "c", "image": "", "imageID": "", "ready": false,
                "restartCount": 0, "state": state}]}}))
        .unwrap(),
    )
}

fn now() -> Timestamp {
    "2026-01-01T00:10:00Z".parse().unwrap()
}
fn tally(j: &Job, pods: &[Arc<SlimPod>]) -> Tally {
    Tally::new(j, pods, &HashSet::new(), Backoff::default())
}

#[test]
fn a_pod_is_named_first_and_counted_after() {
    let j = job(json!({}), json!({}));
    let pods = [
        pod("a", "Succeeded", None, ""),
        pod("b", "Failed", None, ""),
        pod("c", "Running", None, ""),
    ];
    let t = tally(&j, &pods);
    assert_eq!((t.active.len(), t.succeeded, t.failed), (1, 1, 1));
    assert_eq!(t.wanted(&j), 2);
    let s = track::step(&j, Default::default(), &pods, &HashSet::new(), None, None, now());
    expect![[r#"{"uncountedTerminatedPods":{"failed":["b"],"succeeded":["a"]}}"#]]
        .assert_eq(&serde_json::to_string(&s.status).unwrap());
    assert_eq!(s.release.len(), 2);
    // Looking again before the finalizers are gone changes nothing.
    let again = track::step(&j, s.status.clone(), &pods, &HashSet::new(), None, None, now());
    assert_eq!(again.status, s.status);
    let left = HashSet::from(["a".to_owned(), "b".to_owned()]);
    let mut after = s.status;
    track::settle(&mut after, &track::holding(&pods, &left));
    expect![[r#"{"failed":1,"succeeded":1,"uncountedTerminatedPods":{}}"#]]
        .assert_eq(&serde_json::to_string(&after).unwrap());
}

#[test]
fn completion_is_announced_and_then_made() {
    let j = job(json!({"completions": 1}), json!({}));
    let pods = [pod("a", "Succeeded", None, "")];
    let t = tally(&j, &pods);
    assert!(t.is_complete(&j, 0));
    let met = super::tally::condition("SuccessCriteriaMet", "True", "CompletionsReached", "m", now());
    let s = track::step(&j, Default::default(), &pods, &HashSet::new(), None, Some(met), now());
    let kinds = |st: &k8s_openapi::api::batch::v1::JobStatus| -> Vec<String> {
        st.conditions.iter().flatten().map(|c| c.type_.clone()).collect()
    };
    assert_eq!(kinds(&s.status), ["SuccessCriteriaMet"]);
    let mut status = s.status;
    assert!(
        !track::finish(&mut status, s.finish.as_ref(), 0, now()),
        "one pod is not counted yet"
    );
    track::settle(&mut status, &HashSet::new());
    assert!(
        !track::finish(&mut status, s.finish.as_ref(), 1, now()),
        "one pod still terminates"
    );
    assert!(track::finish(&mut status, s.finish.as_ref(), 0, now()));
    assert_eq!(kinds(&status), ["SuccessCriteriaMet", "Complete"]);
    assert!(status.completion_time.is_some() && status.succeeded == Some(1));
}

#[test]
fn failures_deadlines_and_restarts_end_a_job() {
    let reason = |j: &Job, pods: &[Arc<SlimPod>]| {
        let (c, _) = tally(j, pods).verdict(j, pods, now());
        c.map(|c| format!("{} {}", c.type_, c.reason.unwrap()))
    };
    let failed: Vec<_> = ["a", "b", "c"].iter().map(|u| pod(u, "Failed", None, "")).collect();
    let j = job(json!({}), json!({}));
    assert_eq!(reason(&j, &failed[..2]), None);
    assert_eq!(
        reason(&j, &failed).as_deref(),
        Some("FailureTarget BackoffLimitExceeded")
    );
    let started = json!({"startTime": "2026-01-01T00:00:00Z"});
    let j = job(json!({"activeDeadlineSeconds": 600}), started.clone());
    assert_eq!(reason(&j, &[]).as_deref(), Some("FailureTarget DeadlineExceeded"));
    let j = job(json!({"activeDeadlineSeconds": 601}), started);
    assert_eq!(tally(&j, &[]).verdict(&j, &[], now()).1.unwrap().as_secs(), 1);
}

#[test]
fn indexes_get_one_pod_each() {
    let j = job(
        json!({"completionMode": "Indexed", "completions": 4, "parallelism": 3}),
        json!({"completedIndexes": "1", "succeeded": 1}),
    );
    let pods = [
        pod("a", "Succeeded", Some(0), ""),
        pod("b", "Running", Some(2), ""),
        pod("c", "Pending", Some(2), ""),
    ];
    let t = tally(&j, &pods);
    assert_eq!((t.succeeded, t.succeeded_indexes.to_string().as_str()), (2, "0,1"));
    assert_eq!(t.pending_indexes(&j, &pods, 5), [3]);
    let doubles = to_delete(&t.active, Some(4), 0);
    assert_eq!(doubles.len(), 1);
    assert_eq!(doubles[0].metadata.name.as_deref(), Some("c"));
    let s = track::step(&j, j.status.clone().unwrap(), &pods, &HashSet::new(), None, None, now());
    assert_eq!(s.status.completed_indexes.as_deref(), Some("0,1"));
    assert_eq!(s.status.succeeded, Some(2));
    let p = build_indexed(&j, 3, None);
    assert_eq!(p.metadata.generate_name.as_deref(), Some("j-3-"));
    assert_eq!(p.spec.as_ref().unwrap().hostname.as_deref(), Some("j-3"));
    assert_eq!(
        p.spec.unwrap().containers[0].env.as_ref().unwrap()[0].name,
        "JOB_COMPLETION_INDEX"
    );
}

#[test]
fn pods_back_off_by_failures_since_the_last_success() {
    let j = job(json!({"backoffLimit": 9}), json!({}));
    let f = |u: &str, t: &str| pod(u, "Failed", None, t);
    let t = tally(&j, &[f("a", "2026-01-01T00:09:40Z"), f("b", "2026-01-01T00:09:50Z")]);
    assert_eq!(t.backoff.failures, 2);
    assert_eq!(t.backoff.remaining(now()).unwrap().as_secs(), 10);
    let pods = [
        f("a", "2026-01-01T00:09:40Z"),
        pod("s", "Succeeded", None, "2026-01-01T00:09:45Z"),
        f("b", "2026-01-01T00:09:50Z"),
    ];
    let t = tally(&j, &pods);
    assert_eq!(t.backoff.failures, 1);
    assert_eq!(t.backoff.remaining(now()), None);
}

/// A Job of three indexes that fail by themselves, with a world that does what it is told.
struct Indexed {
    job: Job,
    pods: Vec<Arc<SlimPod>>,
    made: usize,
}

impl Indexed {
    fn new(extra: Value) -> Self {
        let spec =
            json!({"completionMode": "Indexed", "parallelism": 3, "backoffLimit": i32::MAX, "backoffLimitPerIndex": 1});
        let mut w = Indexed {
            job: job(patched(spec, &extra), json!({})),
            pods: Vec::new(),
            made: 0,
        };
        w.look(now());
        w
    }

    /// One look: what the verdict is, and which indexes got a pod.
    fn look(&mut self, at: Timestamp) -> (Option<String>, Vec<i32>) {
        let t = tally(&self.job, &self.pods);
        let (end, _) = t.verdict(&self.job, &self.pods, at);
        let p = t.per_index.as_ref().unwrap();
        let missing = usize::try_from(t.wanted(&self.job))
            .unwrap()
            .saturating_sub(t.active.len());
        let mut new = Vec::new();
        if end.is_none() {
            (new, _) = p.due(t.pending_indexes(&self.job, &self.pods, missing), at);
        }
        let made: Vec<SlimPod> = new
            .iter()
            .map(|i| slim(&build_indexed(&self.job, *i, Some(p))))
            .collect();
        let status = self.job.status.clone().unwrap();
        let reason = end.as_ref().map(|c| c.reason.clone().unwrap());
        let s = track::step(&self.job, status, &self.pods, &HashSet::new(), Some(p), end, at);
        // Its finalizer was all that kept a pod that had ended.
        self.pods.retain(|p| !s.release.iter().any(|r| Arc::ptr_eq(r, p)));
        let mut status = s.status;
        track::settle(&mut status, &track::holding(&self.pods, &HashSet::new()));
        self.job.status = Some(status);
        for mut p in made {
            self.made += 1;
            p.metadata.uid = Some(format!("p{}", self.made));
            self.pods.push(Arc::new(p));
        }
        (reason, new)
    }

    /// Ends the newest pod of an index now, with this exit code.
    fn end(&mut self, index: i32, code: i32) {
        let at = self
            .pods
            .iter()
            .rposition(|p| super::tally::index_of(p) == Some(index))
            .unwrap();
        let mut p = (*self.pods[at]).clone();
        let phase = if code == 0 { "Succeeded" } else { "Failed" };
        p.status = serde_json::from_value(json!({"phase": phase, "containerStatuses": [{"name": "c", "image": "",
            "imageID": "", "ready": false, "restartCount": 0,
            "state": {"terminated": {"exitCode": code, "finishedAt": now()}}}]}))
        .unwrap();
        self.pods[at] = Arc::new(p);
    }

    fn failures(&self) -> Vec<String> {
        let of = |p: &Arc<SlimPod>| {
            let a = p.metadata.annotations.as_ref().unwrap();
            let key = |k| a.get(k).cloned().unwrap_or_default();
            format!(
                "{}:{}/{}",
                key(super::pods::INDEX_KEY),
                key(per_index::FAILURES),
                key(per_index::IGNORED_FAILURES)
            )
        };
        self.pods.iter().map(of).collect()
    }

    fn status(&self) -> String {
        let s = self.job.status.as_ref().unwrap();
        let text = |t: &Option<String>| t.clone().unwrap_or_else(|| "-".into());
        format!(
            "completed {} failed {} pods {}",
            text(&s.completed_indexes),
            text(&s.failed_indexes),
            s.failed.unwrap_or(0)
        )
    }
}

fn seconds_later(s: i64) -> Timestamp {
    Timestamp::from_second(now().as_second() + s).unwrap()
}

#[test]
fn an_index_fails_by_itself() {
    let mut w = Indexed::new(json!({}));
    assert_eq!(w.failures(), ["0:0/", "1:0/", "2:0/"]);
    w.end(0, 0);
    w.end(1, 1);
    // The pause is the index's own, and its last pod stays for as long.
    assert_eq!(w.look(now()), (None, vec![]));
    assert_eq!(w.failures(), ["1:0/", "2:0/"]);
    assert_eq!(w.look(seconds_later(10)), (None, vec![1]));
    assert_eq!(w.failures(), ["1:0/", "2:0/", "1:1/"]);
    w.look(seconds_later(10));
    assert_eq!(w.failures(), ["2:0/", "1:1/"], "the next one knows of it");
    assert_eq!(w.status(), "completed 0 failed  pods 1");
    w.end(1, 1);
    assert_eq!(w.look(seconds_later(99)), (None, vec![]), "its limit is reached");
    assert_eq!(w.status(), "completed 0 failed 1 pods 2");
    w.end(2, 0);
    assert_eq!(w.look(seconds_later(99)).0.as_deref(), Some("FailedIndexes"));
    assert_eq!(w.status(), "completed 0,2 failed 1 pods 2");
}

#[test]
fn too_many_failed_indexes_end_the_job() {
    let mut w = Indexed::new(json!({"backoffLimitPerIndex": 0, "maxFailedIndexes": 1}));
    w.end(0, 1);
    assert_eq!(w.look(now()), (None, vec![]));
    w.end(2, 1);
    assert_eq!(w.look(now()).0.as_deref(), Some("MaxFailedIndexesExceeded"));
    assert_eq!(
        w.status(),
        "completed - failed 0,2 pods 3",
        "the running one counts as failed too"
    );
}

#[test]
fn the_failure_policy_can_end_an_index_or_pardon_it() {
    let rule = |action: &str, code: i32| json!({"action": action, "onExitCodes": {"operator": "In", "values": [code]}});
    let policy = json!({"rules": [rule("FailIndex", 42), rule("Ignore", 7)]});
    let mut w = Indexed::new(json!({"podFailurePolicy": policy, "backoffLimitPerIndex": 5}));
    w.end(0, 42);
    w.end(1, 7);
    assert_eq!(w.look(seconds_later(10)), (None, vec![1]));
    assert_eq!(w.failures(), ["1:0/", "2:0/", "1:0/1"]);
    w.look(seconds_later(10));
    assert_eq!(w.status(), "completed - failed 0 pods 1");
}

#[test]
fn a_resumed_job_has_its_whole_deadline() {
    let suspended = json!([{"type": "Suspended", "status": "True"}]);
    let j = job(
        json!({"activeDeadlineSeconds": 60}),
        json!({"startTime": "2026-01-01T00:00:00Z", "conditions": suspended}),
    );
    let (end, wait) = tally(&j, &[]).verdict(&j, &[], now());
    assert_eq!((end, wait.unwrap().as_secs()), (None, 60));
}
