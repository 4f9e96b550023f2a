//! Cases of the replica calculator.
use super::AutoscalerOptions;
use super::calculator::{Calculator, Goal, Sample, Samples};
use k8s_openapi::jiff::Timestamp;
use keelson_pods::slim::SlimPod;
use serde_json::json;
use std::sync::Arc;

fn ago(seconds: i64) -> Timestamp {
    Timestamp::from_second(10_000 - seconds).unwrap()
}

/// A pod that requests one CPU: 600m in its container and 400m in a sidecar.
fn pod(name: usize, state: &str) -> Arc<SlimPod> {
    let (phase, ready, started, changed) = match state {
        "pending" => ("Pending", "False", 5, 5),
        "failed" => ("Failed", "False", 900, 5),
        "just-ready" => ("Running", "True", 60, 10),
        "young" => ("Running", "True", 60, 50),
        "never-ready" => ("Running", "False", 900, 890),
        "once-ready" => ("Running", "False", 900, 100),
        _ => ("Running", "True", 900, 890),
    };
    let cpu = |amount| json!({"requests": {"cpu": amount}});
    let mut pod = json!({"metadata": {"name": name.to_string()},
        "spec": {"containers": [{"name": "app", "resources": cpu("600m")}],
            "initContainers": [{"name": "init"}, {"name": "side", "restartPolicy": "Always", "resources": cpu("400m")}]},
        "status": {"phase": phase, "startTime": ago(started).to_string(),
            "conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": ago(changed).to_string()}]}});
    match state {
        "deleted" => pod["metadata"]["deletionTimestamp"] = ago(0).to_string().into(),
        "pod-level" => pod["spec"]["resources"] = cpu("2"),
        "no-request" => pod["spec"]["containers"][0]["resources"] = json!({}),
        _ => {}
    }
    Arc::new(serde_json::from_value(pod).unwrap())
}

/// `pods` has a word for each pod: its usage in millicores or `?`, and after a colon its state unless it is ready.
fn with<T>(current: i32, pods: &str, ask: impl Fn(&Calculator, &Samples) -> T) -> T {
    let (mut all, mut samples) = (Vec::new(), Samples::new());
    for (i, word) in pods.split_whitespace().enumerate() {
        let (usage, state) = word.split_once(':').unwrap_or((word, ""));
        all.push(pod(i, state));
        samples.extend(usage.parse().map(|value| {
            (
                i.to_string(),
                Sample {
                    value,
                    cpu_since: Some(ago(15)),
                },
            )
        }));
    }
    let options = &AutoscalerOptions::default();
    ask(
        &Calculator {
            pods: &all,
            current,
            observed: current,
            tolerated: 0.9..=1.1,
            options,
            now: ago(0),
        },
        &samples,
    )
}

fn half_of(container: Option<&str>) -> Goal<'_> {
    Goal::Utilization {
        percent: 50,
        resource: "cpu",
        container,
    }
}

fn replicas(current: i32, pods: &str, goal: Goal) -> Result<i32, String> {
    with(current, pods, |calculator, samples| {
        Ok(calculator.per_pod(samples, goal)?.replicas)
    })
}

#[test]
fn utilization() {
    for (current, pods, expected) in [
        (2, "900 700", 4),
        (3, "100 100 100", 1),
        (2, "550 550", 2),
        (2, "560 560", 3),
        (1, "2000:pod-level", 2),
        (1, "9223372036854775807", i32::MAX),
        // Pods that are on their way out do not count at all.
        (3, "200 9000:failed 9000:deleted", 1),
        // A pod without a sample is idle on the way up, and uses its whole request on the way down.
        (2, "2000 ?", 4),
        (3, "700 ? ?", 3),
        (4, "0 0 0 ?", 2),
        (2, "400 ?", 2),
        // An unready pod is idle on the way up, and does not count on the way down.
        (2, "1050 ?:pending", 2),
        (3, "100 100 ?:pending", 1),
        (2, "1000 3000:just-ready", 2),
        (2, "1000 3000:never-ready", 2),
        (2, "1000 3000:young", 8),
        (2, "1000 3000:once-ready", 8),
        // During a surge, low usage must not scale up.
        (2, "200 200 200 200 ?", 2),
    ] {
        assert_eq!(replicas(current, pods, half_of(None)), Ok(expected), "{pods}");
    }
    assert_eq!(replicas(1, "600:pod-level", half_of(Some("side"))), Ok(3));
    assert_eq!(replicas(4, "0:no-request 0 0 ?", Goal::Average(100)), Ok(1));
}

#[test]
fn what_prevents_a_proposal() {
    for (pods, container, expected) in [
        ("", None, "no pods returned by selector"),
        ("? 5:pending", None, "did not receive metrics for targeted pods"),
        (
            "5 5:no-request",
            None,
            "missing request for cpu in container app of Pod 1",
        ),
        ("5", Some("init"), "container init not found in Pod 0"),
    ] {
        let error = replicas(1, pods, half_of(container)).unwrap_err();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn single_values() {
    with(3, "? ? ?:pending", |calculator, _| {
        assert_eq!(calculator.for_value(300, 100), Ok(6));
        assert_eq!(calculator.for_value(105, 100), Ok(3));
        assert_eq!(calculator.for_value(-300, 100), Ok(0));
        assert_eq!(calculator.for_shared_value(320, 100), (3, 107));
        assert_eq!(calculator.for_shared_value(420, 100), (5, 140));
    });
    assert_eq!(
        with(0, "", |calculator, _| calculator.for_shared_value(150, 100)),
        (2, 150)
    );
}
