//! Containers that die are noticed, and those that live are left alone.
use super::{container, in_phase, mounting_all, reported, until, until_runtime, when};
use crate::fixture::{Node, path};
use keelson_proto::cri::ContainerState;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tonic::Status;

#[tokio::test]
async fn a_death_that_nobody_told() {
    let mut node = Node::start().await;
    node.run("p", json!({}));
    let first = node.runtime.running("c").await;
    // From here on the agent asks for nothing by itself.
    let runs = |p: &Value| when(container(p, "c")["state"]["running"].is_object());
    node.api.until(&path("p"), runs).await;
    node.runtime.down();
    node.runtime.exit_unseen("c", 1);
    node.runtime.up();
    let second = node.runtime.running("c").await;
    assert_ne!(first, second);

    // Another agent takes over what runs, and hears of the first death after it.
    node.restart().await;
    let listens = |s: &crate::fixture::State| when(s.count("Subscribe", "") >= 3);
    node.runtime.until("the new agent listens", listens).await;
    node.api.until(&path("p"), runs).await;
    assert_eq!(node.runtime.running("c").await, second);
    node.runtime.exit("c", 1);
    assert_ne!(node.runtime.running("c").await, second);
    // Its CRI events have one queue for all, from which a client that has gone takes the next one.
    assert_eq!(node.state().count("GetContainerEvents", ""), 0);
}

#[tokio::test]
async fn an_exit_is_noticed_although_a_busy_runtime_shows_it_late() {
    let node = Node::start().await;
    node.run("p", json!({}));
    let first = node.runtime.running("c").await;
    let runs = |pod: &Value| when(container(pod, "c")["state"]["running"].is_object());
    node.api.until(&path("p"), runs).await;
    node.runtime.shared.tell_exit(&first);
    // This is the delay under test. It outlasts the quick reads of the status, and the agent's first two relists.
    tokio::time::sleep(Duration::from_secs(4)).await;
    node.runtime.exit_unseen("c", 1);
    assert_ne!(node.runtime.running("c").await, first);
}

#[tokio::test]
async fn a_runtime_that_ends_its_event_stream_at_once_is_asked_for_lists_instead() {
    let mut node = Node::start().await;
    node.state().name = "cri-o";
    node.restart().await;
    node.run("p", json!({}));
    let first = node.runtime.running("c").await;
    let runs = |pod: &Value| when(container(pod, "c")["state"]["running"].is_object());
    node.api.until(&path("p"), runs).await;
    node.runtime.exit("c", 1);
    assert_ne!(node.runtime.running("c").await, first);
    assert_eq!(node.state().count("GetContainerEvents", ""), 1);
}

#[tokio::test]
async fn a_probe_that_cannot_run_says_nothing() {
    let node = Node::start().await;
    let broken = Arc::new(AtomicUsize::new(1));
    let seen = broken.clone();
    node.with_runtime(|s| {
        s.exec = Arc::new(move |_, command| {
            assert_eq!(command, ["check", "/x"], "with the container's own variables");
            match seen.load(Ordering::Relaxed) {
                0 => Ok(1),
                2 => Ok(0),
                _ => Err(Status::unavailable("the runtime is busy")),
            }
        });
    });
    // One failure would be enough.
    node.run(
        "p",
        json!({"restartPolicy": "OnFailure", "containers": [{"name": "c", "image": "app:1",
            "env": [{"name": "DIR", "value": "/x"}],
            "livenessProbe": {"exec": {"command": ["check", "$(DIR)"]}, "failureThreshold": 1, "periodSeconds": 1}}]}),
    );
    let first = node.runtime.running("c").await;
    let why = node.api.event("Unhealthy").await;
    assert!(why.starts_with("Liveness probe errored"), "{why}");
    until_runtime(&node, "it is asked again", |s| s.count("ExecSync", "c") > 1).await;
    assert_eq!(node.runtime.running("c").await, first);
    // A real failure ends it; and it is started again, although it ended in peace.
    broken.store(0, Ordering::Relaxed);
    let other = |s: &crate::fixture::State| s.running("c").filter(|c| c.status.id != first).map(|_| ());
    node.runtime.until("it is started again", other).await;
    broken.store(2, Ordering::Relaxed);
    let metrics = node.ask("/metrics/probes").await;
    let series = "prober_probe_total{probe_type=\"Liveness\",result=\"failed\",container=\"c\",pod=\"p\"";
    assert!(metrics.contains(series), "{metrics}");
    let metrics = node.ask("/metrics/cadvisor").await;
    let series = "container_memory_working_set_bytes{container=\"c\",id=\"/kubepods/besteffort/poduid-p/";
    assert!(metrics.contains(series), "{metrics}");
}

#[tokio::test]
async fn a_restart_that_lacks_its_config_map_is_no_crash_loop() {
    const CONFIG_MAP: &str = "/api/v1/namespaces/x/configmaps/settings";
    let config_map = json!({"metadata": {"name": "settings"}, "data": {"KEY": "value"}});
    let node = Node::start().await;
    node.api.create(CONFIG_MAP, config_map.clone());
    // The volume's event shows when the kubelet has seen the deletion.
    let spec = json!({"volumes": [{"name": "v", "configMap": {"name": "settings"}}],
        "containers": [{"name": "c", "image": "app:1", "envFrom": [{"configMapRef": {"name": "settings"}}]}]});
    node.run("p", mounting_all(spec));
    in_phase(&node, "p", "Running").await;
    until_runtime(&node, "events are followed", |state| state.count("Subscribe", "") > 0).await;
    node.api.delete(CONFIG_MAP, 0);
    reported(&node, r#"configmap "settings" not found"#).await;

    node.runtime.exit("c", 1);
    let lacks_config = |pod: &Value| container(pod, "c")["state"]["waiting"]["reason"] == "CreateContainerConfigError";
    until(&node, &path("p"), lacks_config).await;
    node.api.create(CONFIG_MAP, config_map);
    node.runtime.running("c").await;

    let events = node.api.events();
    assert!(events.iter().all(|(reason, _)| reason != "BackOff"), "{events:?}");
}

#[tokio::test]
async fn a_repaired_container_does_not_wait_for_its_past() {
    let node = Node::start().await;
    node.with_runtime(|s| s.images.insert("app:2".into(), "sha256:app2".into()));
    node.run("p", json!({}));
    let first = node.runtime.running("c").await;
    node.runtime.exit("c", 1);
    let again = |s: &crate::fixture::State| s.running("c").filter(|c| c.status.id != first).map(|_| ());
    node.runtime.until("it is started again", again).await;
    node.runtime.exit("c", 1);
    let reason =
        |wanted: &'static str| move |p: &Value| when(container(p, "c")["state"]["waiting"]["reason"] == wanted);
    node.api.until(&path("p"), reason("CrashLoopBackOff")).await;
    let began = Instant::now();
    let image = |name: &str| json!({"spec": {"containers": [{"name": "c", "image": name}]}});
    node.api.change(&path("p"), image("app:2"));
    node.runtime.running("c").await;
    assert!(began.elapsed() < Duration::from_secs(8), "it waited for its crash loop");

    // The same for an image that could not be pulled.
    node.run("q", json!({"containers": [{"name": "d", "image": "typo:1"}]}));
    let waits = |p: &Value| when(container(p, "d")["state"]["waiting"]["reason"] == "ImagePullBackOff");
    node.api.until(&path("q"), waits).await;
    let began = Instant::now();
    node.api.change(
        &path("q"),
        json!({"spec": {"containers": [{"name": "d", "image": "app:1"}]}}),
    );
    node.runtime.running("d").await;
    assert!(
        began.elapsed() < Duration::from_secs(8),
        "it waited for the other image"
    );
}

/// A node whose pod `p` has this spec, once its status shows a running container.
async fn running(spec: Value) -> Node {
    let node = Node::start().await;
    node.run("p", spec);
    until(&node, &path("p"), |p| p["status"].to_string().contains("startedAt")).await;
    until_runtime(&node, "events are followed", |s| s.count("Subscribe", "") > 0).await;
    node
}

#[tokio::test]
async fn a_lost_container_counts_as_a_failed_one() {
    for (policy, name) in [("Never", "c"), ("Never", "i"), ("OnFailure", "c"), ("Always", "i")] {
        for with_sandbox in [false, true] {
            let init = (name == "i").then(|| json!([{"name": "i", "image": "app:1"}]));
            let node = running(json!({"restartPolicy": policy, "initContainers": init})).await;
            let id = node.runtime.running(name).await;
            node.with_runtime(|s| {
                s.containers.clear();
                s.sandboxes.retain(|_, _| !with_sandbox);
            });
            node.runtime.shared.tell_exit(&id);
            if policy == "Never" {
                let status = in_phase(&node, "p", "Failed").await["status"].to_string();
                assert!(status.contains("ContainerStatusUnknown"), "{status}");
                assert_eq!(node.state().count("CreateContainer", name), 1);
            } else {
                assert_eq!(super::started(&node, name).await.metadata.unwrap().attempt, 1);
            }
        }
    }
}

#[tokio::test]
async fn a_container_that_was_stopped_with_its_sandbox_has_not_succeeded() {
    let node = running(json!({"restartPolicy": "OnFailure"})).await;
    lose_sandbox(&node);
    until(&node, &path("p"), |p| container(p, "c")["restartCount"] == 1).await;
}

#[tokio::test]
async fn only_a_readiness_probe_runs_before_its_first_period_is_over() {
    let node = Node::start().await;
    let calls = AtomicUsize::new(0);
    node.state().exec = Arc::new(move |_, _| Ok((calls.fetch_add(1, Ordering::Relaxed) == 0).into()));
    let probe = json!({"exec": {"command": ["x"]}, "periodSeconds": 600, "failureThreshold": 1});
    let kinds = ["startupProbe", "livenessProbe", "readinessProbe"];
    node.run(
        "p",
        json!({"containers": kinds.map(|kind| json!({"name": kind, "image": "app:1", kind: probe}))}),
    );
    until(&node, &path("p"), |p| container(p, kinds[2])["ready"] == true).await;
    assert_eq!(kinds.map(|kind| node.state().count("ExecSync", kind)), [0, 0, 2]);
}

#[tokio::test]
async fn a_container_that_a_probe_has_stopped_never_shows_as_completed() {
    let probe = json!({"exec": {"command": ["x"]}, "periodSeconds": 1, "failureThreshold": 1});
    let hooks = json!({"postStart": {"sleep": {"seconds": 1}}});
    for (kind, hooks) in [
        ("livenessProbe", None),
        ("startupProbe", None),
        ("livenessProbe", Some(hooks)),
    ] {
        let node = Node::start().await;
        let calls = AtomicUsize::new(0);
        node.state().exec = Arc::new(move |_, _| Ok((calls.fetch_add(1, Ordering::Relaxed) == 0).into()));
        node.run(
            "p",
            json!({"restartPolicy": "OnFailure",
                "containers": [{"name": "c", "image": "app:1", kind: probe, "lifecycle": hooks}]}),
        );
        until(&node, &path("p"), |p| {
            assert!(container(p, "c")["state"]["terminated"].is_null(), "{p}");
            container(p, "c")["restartCount"] == 1
        })
        .await;
    }
}

#[tokio::test]
async fn the_log_of_a_removed_container_is_not_waited_for() {
    let node = running(json!({"restartPolicy": "Never"})).await;
    node.runtime.exit("c", 0);
    in_phase(&node, "p", "Succeeded").await;
    node.state().containers.clear();
    let reported = async { while !node.ask("/containerLogs/x/p/c").await.contains("unable to retrieve") {} };
    tokio::time::timeout(keelson_testing::PATIENCE, reported).await.unwrap();
    assert!(node.ask("/containerLogs/x/q/c").await.ends_with("does not exist"));
}

/// What `keelson down` and `keelson up` do to a node.
async fn down_and_up(node: &mut Node) {
    node.stop_agent().await;
    let options = crate::StopAll {
        endpoint: &node.runtime.socket.display().to_string(),
        node_ip: node.options.node_ip,
        time_max: Duration::from_secs(30),
        progress: &|_| {},
    };
    crate::stop_all(&options).await.unwrap();
    assert!(node.state().containers.is_empty());
    node.restart().await;
}

#[tokio::test]
async fn after_down_and_up_only_pods_that_may_restart_run_again() {
    for (policy, phase, starts) in [
        ("Never", "Failed", 1),
        ("OnFailure", "Running", 2),
        ("Always", "Running", 2),
    ] {
        let mut node = running(json!({"restartPolicy": policy})).await;
        down_and_up(&mut node).await;
        let pod = until(&node, &path("p"), |p| {
            let c = container(p, "c");
            c["restartCount"] == 1 && c["state"]["waiting"].is_null()
        })
        .await;
        assert_eq!(pod["status"]["phase"], phase, "{policy}");
        let state = node.state();
        let counts = [state.count("RunPodSandbox", "p"), state.count("StartContainer", "c")];
        assert_eq!(counts, [starts; 2], "{policy}");
    }
}

#[tokio::test]
async fn a_lost_debugger_does_not_run_again() {
    let mut node = running(json!({})).await;
    let debugger = json!({"name": "debug", "image": "app:1"});
    node.api
        .change(&path("p"), json!({"spec": {"ephemeralContainers": [debugger]}}));
    let state = |p: &Value| p["status"]["ephemeralContainerStatuses"][0]["state"].clone();
    until(&node, &path("p"), |p| state(p)["running"].is_object()).await;
    down_and_up(&mut node).await;
    let pod = until(&node, &path("p"), |p| {
        container(p, "c")["restartCount"] == 1 && container(p, "c")["ready"] == true
    })
    .await;
    assert_eq!(state(&pod)["terminated"]["reason"], "ContainerStatusUnknown");
    assert_eq!(node.state().count("CreateContainer", "debug"), 1);
}

#[tokio::test]
async fn a_failed_start_counts_by_the_state_that_it_leaves() {
    for (left, field, shown) in [
        (
            ContainerState::ContainerCreated,
            "/state/waiting/reason",
            json!("RunContainerError"),
        ),
        (
            ContainerState::ContainerExited,
            "/state/terminated/exitCode",
            json!(128),
        ),
        (ContainerState::ContainerRunning, "/ready", json!(true)),
    ] {
        let node = Node::start().await;
        node.state().failing_starts.insert("c", left);
        let c = json!({"name": "c", "image": "app:1", "readinessProbe": {"exec": {"command": ["x"]}}});
        // It keeps the pod alive, and its probe shows that the worker has had time for another start.
        let probe = json!({"exec": {"command": ["x"]}, "initialDelaySeconds": 1});
        let other = json!({"name": "other", "image": "app:1", "readinessProbe": probe});
        node.run("p", json!({"restartPolicy": "Never", "containers": [c, other]}));
        until(&node, &path("p"), |p| {
            container(p, "c").pointer(field) == Some(&shown) && container(p, "other")["ready"] == true
        })
        .await;
        assert_eq!(node.state().count("CreateContainer", "c"), 1, "{left:?}");
    }
}

#[tokio::test]
async fn only_a_pod_in_the_nodes_network_starts_before_the_cni() {
    let node = Node::start().await;
    node.state().is_network_ready = false;
    node.run("early", json!({}));
    node.run("installer", json!({"hostNetwork": true}));
    reported(&node, "network is not ready: container runtime network not ready").await;
    until_runtime(&node, "the installer starts", |s| {
        s.count("RunPodSandbox", "installer") > 0
    })
    .await;
    assert_eq!(node.state().count("RunPodSandbox", "early"), 0);
    node.state().is_network_ready = true;
    until_runtime(&node, "the other starts", |s| s.count("RunPodSandbox", "early") > 0).await;
}

#[tokio::test]
async fn a_sandbox_without_an_address_is_replaced_after_a_pause() {
    let node = Node::start().await;
    node.state().pod_ip = "";
    node.run("p", json!({}));
    until_runtime(&node, "it is replaced", |s| s.count("RunPodSandbox", "p") > 0).await;
    let began = Instant::now();
    // The agent's first two relists may each end a pause early.
    until_runtime(&node, "it is replaced", |s| s.count("RunPodSandbox", "p") > 3).await;
    assert!(began.elapsed() > Duration::from_secs(1));
    assert!(node.state().sandboxes.len() < 3);
}

/// The pod's sandbox dies, and its containers run on.
fn lose_sandbox(node: &Node) {
    let id = node.state().sandboxes.keys().next().unwrap().clone();
    node.state().sandboxes.get_mut(&id).unwrap().ready = false;
    node.runtime.shared.tell_exit(&id);
}

#[tokio::test]
async fn a_pod_that_fails_with_its_sandbox_frees_its_address() {
    let node = running(json!({"restartPolicy": "Never"})).await;
    lose_sandbox(&node);
    until_runtime(&node, "it is stopped", |s| s.count("StopPodSandbox", "p") > 0).await;
    assert_eq!(node.state().count("RunPodSandbox", "p"), 1);
}

#[tokio::test]
async fn a_pod_is_pending_while_the_sidecars_of_a_new_sandbox_start() {
    let probe = json!({"exec": {"command": ["x"]}, "periodSeconds": 1, "failureThreshold": 600});
    let sidecar = json!({"name": "s", "image": "app:1", "restartPolicy": "Always", "startupProbe": probe});
    let node = running(json!({"initContainers": [sidecar]})).await;
    in_phase(&node, "p", "Running").await;
    node.state().exec = Arc::new(|_, _| Ok(1));
    lose_sandbox(&node);
    let restarted = |p: &Value| p["status"]["initContainerStatuses"][0]["restartCount"] == 1;
    assert_eq!(until(&node, &path("p"), restarted).await["status"]["phase"], "Pending");
}
