#![allow(clippy::unwrap_used)]
use super::plan::{Plan, plan};
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::jiff::Timestamp;
use keelson_client::ObjectExt;
use serde_json::{Value, from_value, json};
use std::sync::Arc;

/// Times are minutes since 1970, as in the names of Jobs.
fn minute(n: i64) -> Timestamp {
    Timestamp::from_second(n * 60).unwrap()
}

/// Due every ten minutes. It last ran at minute 10, and lists that run as active.
fn cron(changes: &Value) -> CronJob {
    let mut spec = json!({"schedule": "*/10 * * * *", "timeZone": "UTC", "jobTemplate": {}});
    spec.as_object_mut()
        .unwrap()
        .extend(changes.as_object().unwrap().clone());
    from_value(json!({"metadata": {"name": "c", "uid": "c"}, "spec": spec,
        "status": {"lastScheduleTime": minute(10), "active": [{"name": "c-10", "uid": "c-10"}]}}))
    .unwrap()
}

/// `10` runs since minute 10; `10:Failed` has ended so.
fn jobs(list: &str) -> Vec<Arc<Job>> {
    let job = |text: &str| {
        let (n, end) = text.split_once(':').unwrap_or((text, "Other"));
        let (name, time) = (format!("c-{n}"), minute(n.parse().unwrap()));
        json!({"metadata": {"name": name, "uid": name, "ownerReferences": [{"uid": "c", "controller": true}],
                "annotations": {"batch.kubernetes.io/cronjob-scheduled-timestamp": time}},
            "status": {"startTime": time, "completionTime": time, "conditions": [{"type": end, "status": "True"}]}})
    };
    list.split_whitespace()
        .map(|text| from_value(job(text)).unwrap())
        .collect()
}

fn summary(plan: &Plan) -> String {
    let mut steps: Vec<String> = plan.events.iter().map(|event| event.1.to_owned()).collect();
    steps.extend(plan.replace.iter().map(|job| format!("-{}", job.name())));
    steps.extend(plan.start.iter().map(|(job, _)| format!("+{}", job.name())));
    steps.extend(plan.prune.iter().map(|job| format!("-{}", job.name())));
    steps.extend(plan.wait.map(|wait| format!("{}m", wait.as_secs() / 60)));
    steps.join(" ")
}

#[test]
fn cases() {
    let (allow, forbid) = (json!({}), json!({"concurrencyPolicy": "Forbid"}));
    let replace = json!({"concurrencyPolicy": "Replace"});
    let deadline = json!({"startingDeadlineSeconds": 120});
    let history = json!({"successfulJobsHistoryLimit": 1, "failedJobsHistoryLimit": 0, "suspend": true});
    #[rustfmt::skip]
    let cases = [
        (&allow, "10", 19, "1m"),
        (&allow, "10", 20, "+c-20 10m"),
        (&allow, "10", 1019, "+c-1010 1m"),
        (&allow, "10", 1020, "TooManyMissedTimes +c-1020 10m"),
        (&allow, "5 10", 11, "UnexpectedJob 9m"),
        // The clock was set back.
        (&allow, "10", 5, "15m"),
        (&forbid, "10", 21, "JobAlreadyActive 9m"),
        (&forbid, "10:Failed", 21, "SawCompletedJob +c-20 9m"),
        (&forbid, "", 21, "MissingJob +c-20 9m"),
        (&replace, "10", 19, "1m"),
        (&replace, "10", 20, "-c-10 +c-20 10m"),
        // The controller was killed after it created c-20, before it wrote the status.
        (&replace, "20", 21, "MissingJob 9m"),
        (&replace, "20", 31, "MissingJob -c-20 +c-30 9m"),
        (&forbid, "20", 31, "MissingJob JobAlreadyActive 9m"),
        (&deadline, "10", 5002, "+c-5000 8m"),
        (&deadline, "10", 5003, "MissSchedule 7m"),
        (&json!({"startingDeadlineSeconds": i64::MAX}), "10", 20, "+c-20 10m"),
        (&history, "3:Complete 1:Complete 2:Failed 10", 20, "-c-1 -c-2"),
        (&json!({"schedule": "@every 7m"}), "10", 25, "+c-24 6m"),
        (&json!({"schedule": "0 6 * * *", "timeZone": "Asia/Kolkata"}), "10", 30, "+c-30 1440m"),
        (&json!({"schedule": "TZ=Asia/Kolkata 0 6 * * *"}), "10", 29, "UnsupportedSchedule 1m"),
        (&json!({"schedule": "0 0 30 2 *"}), "10", 20, "InvalidSchedule"),
        (&json!({"schedule": "often"}), "10", 20, "UnparseableSchedule"),
        (&json!({"timeZone": "Mars/One"}), "10", 20, "UnknownTimeZone"),
    ];
    for (spec, list, now, expected) in cases {
        let plan = plan(&cron(spec), &jobs(list), minute(now));
        assert_eq!(summary(&plan), expected, "{spec} with [{list}] at {now}");
    }
}

#[test]
fn a_cronjob_in_deletion_keeps_its_status_and_starts_nothing() {
    let mut cron = cron(&json!({}));
    cron.metadata.deletion_timestamp = from_value(json!(minute(30))).unwrap();
    let plan = plan(&cron, &jobs("10:Complete 5:Complete 20:Failed"), minute(40));
    assert!(plan.start.is_none());
    assert_eq!(
        json!(plan.status),
        json!({"lastScheduleTime": minute(20), "lastSuccessfulTime": minute(10)})
    );
}
