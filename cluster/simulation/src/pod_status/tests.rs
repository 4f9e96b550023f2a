use super::*;
use crate::{BEHAVIOR_ANNOTATION, Rules};

/// Plays the first statuses of a pod on a clock of its own. It returns the second, phase, state and restarts of each.
fn timeline(behavior: &str, mut spec: Value) -> String {
    spec["containers"] = json!([{"name": "main", "image": "web:1"}]);
    let mut pod = json!({"metadata": {"annotations": {BEHAVIOR_ANNOTATION: behavior}}, "spec": spec});
    let mut situation = Situation {
        behavior: Rules::default().behavior_of(&pod).unwrap(),
        restart_delay: Duration::from_secs(10),
        ..Situation::default()
    };
    let mut steps = Vec::new();
    while steps.len() < 5 {
        let Report {
            status, next_change, ..
        } = report(&pod, &situation);
        let container = &status["containerStatuses"][0];
        if container["state"] != pod["status"]["containerStatuses"][0]["state"] {
            situation.time_in_state = Duration::ZERO;
        }
        let state = container["state"].as_object().unwrap().values().next().unwrap();
        let is_ready = by_key(&status["conditions"], "type")["Ready"]["status"] == "True";
        let state = state["reason"]
            .as_str()
            .unwrap_or(if is_ready { "ready" } else { "unready" });
        steps.push(format!(
            "{}s {} {state} {}",
            situation.now.as_second(),
            text(&status["phase"]),
            container["restartCount"]
        ));
        pod["status"] = status;
        let Some(pause) = next_change else { break };
        if !pause.is_zero() {
            assert_eq!(
                report(&pod, &situation).status,
                pod["status"],
                "it changes before its time"
            );
        }
        situation.now += pause;
        situation.time_in_state += pause;
    }
    steps.join(", ")
}

#[test]
fn each_behavior_has_its_timeline() {
    let never = json!({"restartPolicy": "Never"});
    let on_failure = json!({"restartPolicy": "OnFailure"});
    for (behavior, spec, expected) in [
        ("{}", json!({}), "0s Running ready 0"),
        ("ready-after: 2s", json!({}), "0s Running unready 0, 2s Running ready 0"),
        ("never-ready", json!({}), "0s Running unready 0"),
        ("pull-error", json!({}), "0s Pending ImagePullBackOff 0"),
        (
            "exit: 0",
            on_failure.clone(),
            "0s Running unready 0, 0s Succeeded Completed 0",
        ),
        (
            "{oom: true, after: 3s}",
            never,
            "0s Running ready 0, 3s Failed OOMKilled 0",
        ),
        (
            "exit: 1",
            on_failure,
            "0s Running unready 0, 0s Running CrashLoopBackOff 0, 0s Running unready 1, 0s Running CrashLoopBackOff 1, \
             10s Running unready 2",
        ),
        (
            "{}",
            json!({"activeDeadlineSeconds": 4}),
            "0s Running ready 0, 4s Failed Error 0",
        ),
        (
            "{}",
            json!({"readinessGates": [{"conditionType": "a"}]}),
            "0s Running unready 0",
        ),
    ] {
        assert_eq!(timeline(behavior, spec), expected, "{behavior}");
    }
}

#[test]
fn init_containers_complete_sidecars_run_and_a_new_image_restarts() {
    let mut pod = json!({"spec": {
        "initContainers": [{"name": "once", "image": "a"}, {"name": "sidecar", "image": "a", "restartPolicy": "Always"}],
        "containers": [{"name": "main", "image": "a"}],
    }});
    pod["status"] = report(&pod, &Situation::default()).status;
    pod["spec"]["containers"][0]["image"] = "b".into();
    let status = report(&pod, &Situation::default()).status;
    assert_eq!(status["initContainerStatuses"], pod["status"]["initContainerStatuses"]);
    assert_eq!(
        status["initContainerStatuses"][0]["state"]["terminated"]["reason"],
        "Completed"
    );
    assert_eq!(status["initContainerStatuses"][1]["started"], true);
    assert_eq!(status["containerStatuses"][0]["restartCount"], 1);
}
