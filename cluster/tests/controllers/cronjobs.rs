//! CronJobs through the API server. A `lastScheduleTime` in the past stands in for waiting.
use crate::world::{World, until};
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use keelson_client::Patch;
use serde_json::{Value, json};

const HOUR_S: i64 = 3600;

/// Makes a run of the hourly CronJob due at `time`, in seconds since 1970.
async fn make_due(w: &World, time: i64) {
    let last = Timestamp::from_second(time - HOUR_S).unwrap();
    let patch = Patch::Merge(json!({"status": {"lastScheduleTime": last}}));
    w.objects::<CronJob>().patch_status("c", &patch).await;
}

async fn change(w: &World, spec: Value) {
    w.objects::<CronJob>().merge("c", json!({"spec": spec})).await;
}

/// Waits until the run of `time` is the only Job and is listed as active. Returns its name.
async fn only_job(w: &World, time: i64) -> String {
    let name = format!("c-{}", time / 60);
    until(&format!("{name} is the only Job"), || async {
        let active = w.objects::<CronJob>().get("c").await.status?.active?;
        let jobs = w.objects::<Job>().list().await;
        (jobs.len() == 1 && active.len() == 1 && active[0].name.as_ref() == Some(&name)).then_some(())
    })
    .await;
    name
}

async fn start(policy: &str) -> World {
    let w = World::start().await;
    let template = json!({"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "v1"}]}});
    let cron = json!({"metadata": {"name": "c"}, "spec": {"schedule": "@every 1h", "concurrencyPolicy": policy,
        "successfulJobsHistoryLimit": 0, "jobTemplate": {"spec": {"template": template}}}});
    w.objects::<CronJob>().create(cron).await;
    w
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_starts_by_the_timer_and_is_pruned_after_its_success() {
    let w = start("Allow").await;
    let soon = Timestamp::now().as_second() + 2;
    make_due(&w, soon).await;
    only_job(&w, soon).await;
    assert!(Timestamp::now().as_second() >= soon);
    let pods = w.objects::<Pod>();
    let pod = until("the pod", || async { pods.list().await.pop() }).await;
    let done = Patch::Merge(json!({"status": {"phase": "Succeeded"}}));
    pods.patch_status(&pod.metadata.name.unwrap(), &done).await;
    until("the Job is pruned with its pod", || async {
        pods.list().await.is_empty().then_some(())
    })
    .await;
    let status = w.objects::<CronJob>().get("c").await.status.unwrap();
    assert_eq!((status.active, status.last_successful_time.is_some()), (None, true));
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_waits_for_the_one_before_or_replaces_it() {
    let w = start("Forbid").await;
    // The first run is more than an hour old, so the second is due as soon as the schedule is hourly again.
    let first = Timestamp::now().as_second() - HOUR_S - 60;
    change(&w, json!({"schedule": "@every 2h"})).await;
    make_due(&w, first - HOUR_S).await;
    only_job(&w, first).await;
    change(&w, json!({"schedule": "@every 1h"})).await;
    change(&w, json!({"startingDeadlineSeconds": HOUR_S})).await;
    w.await_reason("JobAlreadyActive").await;
    only_job(&w, first).await;
    change(&w, json!({"concurrencyPolicy": "Replace"})).await;
    let second = only_job(&w, first + HOUR_S).await;
    w.objects::<Job>().delete(&second).await;
    w.await_reason("MissingJob").await;
    w.stop().await;
}
