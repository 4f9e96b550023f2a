//! Restart rules, final statuses, debuggers, and what the runtime is told of pod-level resources.
use super::{condition, container, in_phase, until, until_runtime};
use crate::fixture::{Node, path};
use crate::pod::agreed;
use serde_json::json;
use std::sync::Arc;

#[tokio::test]
async fn a_rule_restarts_a_container_for_its_exit_codes_only() {
    let node = Node::start().await;
    let rules = json!([{"action": "Restart", "exitCodes": {"operator": "In", "values": [42]}}]);
    node.run(
        "p",
        json!({"containers": [{"name": "c", "image": "app:1", "restartPolicy": "Never", "restartPolicyRules": rules}]}),
    );
    until_runtime(&node, "events are followed", |s| s.count("Subscribe", "") > 0).await;
    for code in [42, 1] {
        node.runtime.running("c").await;
        node.runtime.exit("c", code);
    }
    let pod = in_phase(&node, "p", "Failed").await;
    assert_eq!(container(&pod, "c")["restartCount"], 1);
    assert_eq!(condition(&pod, "PodReadyToStartContainers")["status"], "False");
}

#[tokio::test]
async fn a_pod_that_ends_early_closes_the_containers_that_were_due() {
    let node = Node::start().await;
    node.run("p", json!({"initContainers": [{"name": "i", "image": "missing:1"}]}));
    in_phase(&node, "p", "Pending").await;
    node.api
        .change(&path("p"), json!({"spec": {"activeDeadlineSeconds": 1}}));
    let pod = in_phase(&node, "p", "Failed").await;
    assert_eq!(
        pod["status"]["initContainerStatuses"][0]["state"]["terminated"]["reason"],
        "ContainerStatusUnknown"
    );
    assert!(container(&pod, "c")["state"]["waiting"].is_object());
}

#[tokio::test]
async fn readiness_is_reported_while_a_pod_terminates() {
    let node = Node::start().await;
    let probe = json!({"exec": {"command": ["x"]}, "periodSeconds": 1, "timeoutSeconds": 20, "failureThreshold": 1});
    node.run(
        "p",
        json!({"containers": [{"name": "stubborn", "image": "app:1", "readinessProbe": probe}]}),
    );
    until(&node, &path("p"), |p| condition(p, "Ready")["status"] == "True").await;
    node.api.delete(&path("p"), 300);
    until_runtime(&node, "it is signalled", |s| s.count("StopContainer", "stubborn") == 1).await;
    node.state().exec = Arc::new(|_, _| Ok(1));
    until(&node, &path("p"), |p| condition(p, "Ready")["status"] == "False").await;
}

#[tokio::test]
async fn overhead_pod_limits_and_a_debugger_reach_the_runtime() {
    let node = Node::start_with(|options, _| options.pod_pids_max = Some(64)).await;
    node.run(
        "p",
        json!({"overhead": {"memory": "100"}, "resources": {"limits": {"memory": "900"}}}),
    );
    let target = node.runtime.running("c").await;
    let debugger = json!({"name": "debug", "image": "app:1", "targetContainerName": "c"});
    node.api
        .change(&path("p"), json!({"spec": {"ephemeralContainers": [debugger]}}));
    node.runtime.running("debug").await;

    let state = node.state();
    let sandbox = state.sandboxes.values().next().unwrap().config.linux.clone().unwrap();
    let linux = |name| state.running(name).unwrap().config.linux.clone().unwrap();
    let limits = [sandbox.overhead, sandbox.resources, linux("c").resources].map(|r| r.unwrap().memory_limit_in_bytes);
    assert_eq!(limits, [100, 900, 900]);
    assert_eq!(
        linux("debug")
            .security_context
            .unwrap()
            .namespace_options
            .unwrap()
            .target_id,
        target
    );
    let pids = node
        .dir
        .path()
        .join(format!("cgroup{}/pids.max", sandbox.cgroup_parent));
    assert_eq!(std::fs::read_to_string(pids).unwrap(), "64");
}

#[tokio::test]
async fn what_a_container_inherits_from_its_pod_and_namespace() {
    let node = Node::start_with(|_, api| {
        for (name, port) in [("default/kubernetes", 443), ("x/kubernetes", 80)] {
            api.put(
                "services",
                name,
                json!({"metadata": {}, "spec": {"clusterIP": "192.0.2.1", "ports": [{"port": port}]}}),
            );
        }
    })
    .await;
    let env = json!([{"name": "A", "valueFrom": {"fieldRef": {"fieldPath": "spec.host"}}}]);
    let c = json!({"name": "c", "image": "app:1", "env": env, "ports": [{"containerPort": 1}, {"containerPort": 1}],
        "resources": {"limits": {"memory": "0.1Gi"}}});
    node.run(
        "p",
        json!({"resources": {"limits": {"cpu": "500m"}}, "containers": [c, {"name": "d", "image": "app:1"}]}),
    );
    let pod = in_phase(&node, "p", "Running").await;
    assert_eq!(
        container(&pod, "c")["resources"]["limits"],
        json!({"cpu": "500m", "memory": "107374183"})
    );
    let pod: Arc<k8s_openapi::api::core::v1::Pod> = serde_json::from_value(pod).unwrap();
    assert!(
        Arc::ptr_eq(&pod, &agreed::applied(&pod, &agreed::told(&pod))),
        "a new agent would resize it"
    );
    let envs = super::started(&node, "c").await.envs;
    assert!(
        envs[0].value == "n1" && envs.len() > 1 && !envs.iter().any(|e| e.key.contains("443")),
        "{envs:?}"
    );
    let sandbox = node.state().sandboxes.values().next().unwrap().config.clone();
    assert!(sandbox.annotations["kubernetes.io/config.source"] == "api" && sandbox.port_mappings.len() == 1);
    let linux = sandbox.linux.unwrap();
    assert_eq!(
        (
            linux.overhead.unwrap().cpu_shares,
            linux.resources.unwrap().memory_limit_in_bytes
        ),
        (0, 107_374_183)
    );
}

#[tokio::test]
async fn readiness_is_reported_while_another_container_holds_the_worker() {
    let probe = |command: &str| json!({"exec": {"command": [command]}, "periodSeconds": 1, "failureThreshold": 1});
    let hook = json!({"postStart": {"sleep": {"seconds": 600}}});
    for (c, method, about) in [
        (json!({"name": "c", "image": "endless:1"}), "PullImage", "endless"),
        (
            json!({"name": "c", "image": "app:1", "lifecycle": hook}),
            "StartContainer",
            "c",
        ),
        (
            json!({"name": "stubborn", "image": "app:1", "livenessProbe": probe("live")}),
            "StopContainer",
            "stubborn",
        ),
    ] {
        let node = Node::start().await;
        node.state().exec = Arc::new(|_, _| Ok(1));
        let sidecar =
            json!({"name": "s", "image": "app:1", "restartPolicy": "Always", "readinessProbe": probe("ready")});
        node.run("p", json!({"initContainers": [sidecar], "containers": [c]}));
        until_runtime(&node, method, |s| s.count(method, about) == 1).await;
        for ready in [true, false] {
            node.state().exec = Arc::new(move |_, _| Ok((!ready).into()));
            until(&node, &path("p"), |p| {
                p["status"]["initContainerStatuses"][0]["ready"] == ready
            })
            .await;
        }
    }
}

#[tokio::test]
async fn a_phase_that_others_have_made_final_stays() {
    for phase in ["Failed", "Succeeded"] {
        let node = Node::start().await;
        node.run("p", json!({}));
        until(&node, &path("p"), |p| condition(p, "Ready")["status"] == "True").await;
        node.api
            .change(&path("p"), json!({"status": {"phase": phase, "reason": "GivenUp"}}));
        until(&node, &path("p"), |p| {
            assert!(
                p["status"]["phase"] == phase && p["status"]["reason"] == "GivenUp",
                "{p}"
            );
            container(p, "c")["state"]["terminated"].is_object()
        })
        .await;
    }
}

#[tokio::test]
async fn a_reason_goes_with_the_phase_that_it_explains() {
    let node = Node::start().await;
    let mut pod = crate::fixture::pod("p", json!({}));
    pod["status"] = json!({"phase": "Pending", "reason": "Queued", "message": "it waits for its turn"});
    node.api.create(crate::fixture::PODS, pod);
    let pod = in_phase(&node, "p", "Running").await;
    assert!(
        pod["status"]["reason"].is_null() && pod["status"]["message"].is_null(),
        "{pod}"
    );
}

#[tokio::test]
async fn a_debugger_has_its_share_of_the_termination_messages() {
    let node = Node::start().await;
    let debugger = json!({"name": "debug", "image": "app:1"});
    node.run(
        "p",
        json!({"restartPolicy": "Never", "ephemeralContainers": [debugger]}),
    );
    let id = node.runtime.running("c").await;
    until_runtime(&node, "events are followed", |s| s.count("Subscribe", "") > 0).await;
    node.state().containers.get_mut(&id).unwrap().status.message = "x".repeat(9000);
    node.runtime.exit("c", 1);
    let pod = in_phase(&node, "p", "Failed").await;
    assert_eq!(
        container(&pod, "c")["state"]["terminated"]["message"],
        "x".repeat(6 << 10)
    );
}
