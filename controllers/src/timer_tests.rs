//! Checks that the timer of an object ends with the object. These timers can last for weeks.
#![allow(clippy::unwrap_used)]
use crate::common::Context;
use crate::common::rig::Rig;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use std::time::Duration;

const TIMER_SECONDS: u64 = 3600;

/// Runs a controller past the object's timer on the paused clock, and returns whether the timer has queued anything.
async fn does_timer_fire<F>(run: fn(Context) -> F, resource: &'static str, object: &Value, is_deleted: bool) -> bool
where
    F: Future<Output = ()> + Send + 'static,
{
    let rig = Rig::new(Default::default());
    let pass_seconds = async |seconds| tokio::time::sleep(Duration::from_secs(seconds)).await;
    let addition_counters = || {
        let page = rig.ctx.options.metrics.render();
        let counters = page.lines().filter(|line| line.starts_with("workqueue_adds_total"));
        counters.collect::<String>()
    };
    let taint = json!({"key": "away", "effect": "NoExecute"});
    rig.put(
        "nodes",
        json!({"metadata": {"name": "tainted"}, "spec": {"taints": [taint]}}),
    );
    rig.put(resource, object.clone());
    tokio::spawn(run(rig.ctx.clone()));
    pass_seconds(10).await;
    if is_deleted {
        rig.remove(resource, object.clone());
    }
    pass_seconds(10).await;
    let before = addition_counters();
    pass_seconds(TIMER_SECONDS).await;
    addition_counters() != before
}

async fn check<F>(run: fn(Context) -> F, resource: &'static str, mut object: Value)
where
    F: Future<Output = ()> + Send + 'static,
{
    object["metadata"] =
        json!({"namespace": "default", "name": "a", "uid": "a", "creationTimestamp": Timestamp::now()});
    assert!(
        does_timer_fire(run, resource, &object, false).await,
        "there is no timer"
    );
    assert!(
        !does_timer_fire(run, resource, &object, true).await,
        "the timer has stayed"
    );
}

#[tokio::test(start_paused = true)]
async fn the_time_to_live_of_a_job() {
    let complete = json!({"type": "Complete", "status": "True", "lastTransitionTime": Timestamp::now()});
    let job = json!({"spec": {"ttlSecondsAfterFinished": TIMER_SECONDS}, "status": {"conditions": [complete]}});
    check(crate::ttlafterfinished::run, "jobs", job).await;
}

#[tokio::test(start_paused = true)]
async fn the_deadline_of_a_job() {
    let spec = json!({"activeDeadlineSeconds": TIMER_SECONDS, "parallelism": 0, "completions": 1,
        "selector": {"matchLabels": {"job": "a"}}});
    let job = json!({"spec": spec, "status": {"startTime": Timestamp::now()}});
    check(crate::job::run, "jobs", job).await;
}

#[tokio::test(start_paused = true)]
async fn the_next_run_of_a_cron_job() {
    let cron_job = json!({"spec": {"schedule": format!("@every {TIMER_SECONDS}s")}});
    check(crate::cronjob::run, "cronjobs", cron_job).await;
}

#[tokio::test(start_paused = true)]
async fn the_toleration_of_a_pod() {
    let toleration = json!({"operator": "Exists", "tolerationSeconds": TIMER_SECONDS});
    let pod = json!({"spec": {"nodeName": "tainted", "tolerations": [toleration]}});
    check(crate::tainteviction::run, "pods", pod).await;
}

#[tokio::test(start_paused = true)]
async fn the_cleanup_of_a_pod_certificate_request() {
    check(
        crate::certificates::pod_request_cleaner::run,
        "podcertificaterequests",
        json!({}),
    )
    .await;
}
