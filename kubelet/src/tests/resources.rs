//! What the node has, who gets it, and what becomes of a change.
use super::{NODE, condition, container, in_phase, reported, until, when};
use crate::fixture::{Node, PODS, path, pod};
use serde_json::{Value, json};

fn wants(name: &str, resources: Value) -> Value {
    json!({"containers": [{"name": name, "image": "app:1", "resources": resources}]})
}

fn failed(p: &Value) -> Option<(String, String)> {
    let text = |key: &str| p["status"][key].as_str().unwrap_or_default().to_owned();
    when(p["status"]["phase"] == "Failed").map(|()| (text("reason"), text("message")))
}

#[tokio::test]
async fn a_full_node_refuses_new_pods_and_keeps_its_own() {
    let mut node = Node::start_with(|options, _| options.pods_max = 1).await;
    node.run("large", wants("large", json!({"requests": {"cpu": "100000"}})));
    let (reason, message) = node.api.until(&path("large"), failed).await;
    assert_eq!(reason, "OutOfcpu");
    let want = "Pod was rejected: Node didn't have enough resource: cpu, requested: 100000000, used: 0, capacity: ";
    assert!(message.starts_with(want), "{message}");

    node.run("a", wants("a", json!({})));
    let first = node.runtime.running("a").await;
    in_phase(&node, "a", "Running").await;
    node.run("b", wants("b", json!({})));
    assert_eq!(node.api.until(&path("b"), failed).await.0, "OutOfpods");

    // An older pod that came while the agent was away does not take the place of one that runs.
    let mut older = pod("0", wants("zero", json!({})));
    older["metadata"]["creationTimestamp"] = "2020-01-01T00:00:00Z".into();
    node.api.create(PODS, older);
    node.restart().await;
    assert_eq!(node.api.until(&path("0"), failed).await.0, "OutOfpods");
    assert_eq!(node.runtime.running("a").await, first);

    node.api.delete(&path("a"), 30);
    until(&node, &path("a"), |p| p.is_null()).await;
    node.run("d", wants("stubborn", json!({})));
    node.runtime.running("stubborn").await;
    // Deleted by force, it holds nothing, however long it takes to end.
    node.api.delete(&path("d"), 0);
    node.run("e", wants("e", json!({})));
    node.runtime.running("e").await;
}

#[tokio::test]
async fn a_host_port_belongs_to_one_pod_at_a_time() {
    let node = Node::start().await;
    let run = |name: &str, port: u16| {
        let ports = json!([{"containerPort": 80, "hostPort": port}]);
        node.run(
            name,
            json!({"containers": [{"name": name, "image": "app:1", "ports": ports}]}),
        );
    };
    for (name, port) in [("a", 8001), ("b", 8002)] {
        run(name, port);
        node.runtime.running(name).await;
    }
    run("c", 8001);
    assert_eq!(node.api.until(&path("c"), failed).await.0, "NodePorts");
    node.api.delete(&path("a"), 30);
    until(&node, &path("a"), |p| p.is_null()).await;
    run("d", 8001);
    node.runtime.running("d").await;
}

/// `resources` of the container's status.
fn shown(p: &Value, name: &str) -> Value {
    container(p, name)["resources"].clone()
}

#[tokio::test]
async fn a_resize_is_in_force_or_says_why_not() {
    let node = Node::start().await;
    let shares = node.cgroup_file("kubepods/burstable", "cpu.shares");
    let amounts = |cpu: &str, memory: &str| json!({"requests": {"cpu": cpu}, "limits": {"memory": memory}});
    node.run("p", wants("c", amounts("100m", "64Mi")));
    node.runtime.running("c").await;
    let resize = |to: Value| resize(&node, wants("c", to));
    let settled = |want: Value| {
        move |p: &Value| {
            let quiet = condition(p, "PodResizeInProgress").is_null() && condition(p, "PodResizePending").is_null();
            when(quiet && shown(p, "c") == want)
        }
    };
    node.api.until(&path("p"), settled(amounts("100m", "64Mi"))).await;
    assert_eq!(node.state().count("UpdateContainerResources", "c"), 0);
    assert_eq!(std::fs::read_to_string(&shares).unwrap(), "102");

    resize(amounts("200m", "128Mi"));
    node.api.until(&path("p"), settled(amounts("200m", "128Mi"))).await;
    let limit = |s: &crate::fixture::State| {
        let r = s.running("c")?.status.resources.clone()?.linux?;
        Some((r.cpu_shares, r.memory_limit_in_bytes))
    };
    assert_eq!(limit(&node.state()), Some((204, 128 << 20)));
    assert_eq!(std::fs::read_to_string(&shares).unwrap(), "204");

    // More than there is.
    resize(amounts("100000", "128Mi"));
    let pending = |p: &Value| {
        let c = condition(p, "PodResizePending");
        when(c["reason"] == "Infeasible").map(|()| p.clone())
    };
    let pod = node.api.until(&path("p"), pending).await;
    assert_eq!(shown(&pod, "c"), amounts("200m", "128Mi"));
    assert_eq!(container(&pod, "c")["allocatedResources"], json!({"cpu": "200m"}));

    // Less than is in use.
    node.with_runtime(|s| s.memory_used = 100 << 20);
    resize(amounts("200m", "32Mi"));
    let error = |p: &Value| {
        let c = condition(p, "PodResizeInProgress");
        when(c["reason"] == "Error").map(|()| (p.clone(), c["message"].as_str().unwrap().to_owned()))
    };
    let (pod, why) = node.api.until(&path("p"), error).await;
    assert!(
        why.contains("memory limit (33554432) below current usage (104857600)"),
        "{why}"
    );
    assert_eq!(shown(&pod, "c"), amounts("200m", "128Mi"), "what is in force");
    assert!(condition(&pod, "PodResizePending").is_null());
}

#[tokio::test]
async fn a_resize_that_wants_a_restart_or_finds_a_mute_runtime() {
    let mut node = Node::start().await;
    node.with_runtime(|s| s.reports_resources = false);
    let spec = |cpu: &str, memory: &str| {
        json!({"restartPolicy": "OnFailure", "containers": [{"name": "c", "image": "app:1",
            "resizePolicy": [{"resourceName": "memory", "restartPolicy": "RestartContainer"}],
            "resources": {"limits": {"cpu": cpu, "memory": memory}}}]})
    };
    node.run("p", spec("1", "64Mi"));
    let first = node.runtime.running("c").await;
    let shows = |cpu: &'static str, memory: &'static str| {
        move |p: &Value| {
            let idle = condition(p, "PodResizeInProgress").is_null();
            let runs = container(p, "c")["state"]["running"].is_object();
            when(idle && runs && shown(p, "c") == json!({"limits": {"cpu": cpu, "memory": memory}}))
        }
    };
    node.api.until(&path("p"), shows("1", "64Mi")).await;
    node.restart().await;
    node.api.change(&path("p"), json!({"spec": spec("2", "64Mi")}));
    node.api.until(&path("p"), shows("2", "64Mi")).await;
    assert_eq!(node.runtime.running("c").await, first);
    assert_eq!(node.state().count("UpdateContainerResources", "c"), 1);
    node.api.change(&path("p"), json!({"spec": spec("2", "128Mi")}));
    let other = |s: &crate::fixture::State| s.running("c").filter(|c| c.status.id != first).map(|_| ());
    node.runtime.until("it is started again", other).await;
    node.api.until(&path("p"), shows("2", "128Mi")).await;
}

/// The containers `a` and `b` with these limits, in MiB.
fn limited(a: u32, b: u32) -> Value {
    let one = |name: &str, size: u32| {
        let limits = json!({"memory": format!("{size}Mi")});
        json!({"name": name, "image": "app:1", "resources": {"limits": limits}})
    };
    json!({"containers": [one("a", a), one("b", b)]})
}

fn resize(node: &Node, spec: Value) {
    let generation = node.api.get(&path("p"))["metadata"]["generation"].as_i64().unwrap() + 1;
    node.api.change(
        &path("p"),
        json!({"metadata": {"generation": generation}, "spec": spec}),
    );
}

const POD_CGROUP: &str = "kubepods/burstable/poduid-p";

#[tokio::test]
async fn the_pods_cgroup_follows_a_container_that_is_resized_in_a_crash_loop() {
    for is_kubelet_down in [false, true] {
        let mut node = Node::start().await;
        let limit = node.cgroup_file(POD_CGROUP, "memory.limit_in_bytes");
        node.run("p", limited(8, 8));
        for _ in 0..2 {
            node.runtime.running("a").await;
            node.runtime.exit("a", 137);
        }
        until(&node, &path("p"), |p| {
            container(p, "a")["state"]["waiting"]["reason"] == "CrashLoopBackOff"
        })
        .await;
        if is_kubelet_down {
            node.stop_agent().await;
        }
        resize(&node, limited(56, 8));
        if is_kubelet_down {
            node.restart().await;
        }
        node.runtime.running("a").await;
        assert_eq!(std::fs::read_to_string(limit).unwrap(), (64 << 20).to_string());
    }
}

#[tokio::test]
async fn memory_is_taken_before_it_is_given_and_only_if_it_is_free() {
    let node = Node::start().await;
    node.cgroup_file(POD_CGROUP, "memory.stat");
    std::fs::write(node.cgroup_file(POD_CGROUP, "memory.usage_in_bytes"), "100000000").unwrap();
    node.with_runtime(|s| s.memory_used = 20 << 20);
    node.run("p", limited(64, 64));
    in_phase(&node, "p", "Running").await;
    for (spec, message) in [
        (
            limited(32, 32),
            "pod memory limit (67108864) below current usage (100000000)",
        ),
        (limited(112, 16), "memory limit (16777216) below current usage"),
        (limited(96, 32), "Pod resize completed"),
    ] {
        resize(&node, spec);
        reported(&node, message).await;
    }
    let state = node.state();
    let updates = state
        .calls
        .iter()
        .filter(|call| call.method == "UpdateContainerResources");
    assert_eq!(Vec::from_iter(updates.map(|call| &call.about)), ["b", "a"]);
}

#[tokio::test]
async fn a_resize_that_changes_no_cgroup_completes() {
    let node = Node::start().await;
    node.run("p", wants("c", json!({"requests": {"memory": "1Mi"}})));
    in_phase(&node, "p", "Running").await;
    resize(&node, wants("c", json!({"requests": {"memory": "2Mi"}})));
    reported(&node, "Pod resize completed").await;
}

#[tokio::test]
async fn an_extended_resource_is_allocatable_while_it_is_in_the_capacity() {
    let node = Node::start().await;
    until(&node, NODE, |node| condition(node, "Ready")["status"] == "True").await;
    for amount in [json!("4"), json!("2"), Value::Null] {
        node.api
            .change(NODE, json!({"status": {"capacity": {"example.com/dongle": amount}}}));
        until(&node, NODE, |node| {
            node["status"]["allocatable"]["example.com/dongle"] == amount
        })
        .await;
    }
}

#[tokio::test]
async fn a_resource_that_is_only_allocatable_stays_in_the_oldest_version() {
    for (node, expected) in [
        (Node::start_newest().await, Value::Null),
        (Node::start().await, json!("1")),
    ] {
        until(&node, NODE, |node| condition(node, "Ready")["status"] == "True").await;
        let status = json!({"allocatable": {"example.com/alone": "1"}, "capacity": {"example.com/dongle": "1"}});
        node.api.change(NODE, json!({"status": status}));
        let patched = until(&node, NODE, |node| {
            node["status"]["allocatable"]["example.com/dongle"] == "1"
        })
        .await;
        assert_eq!(patched["status"]["allocatable"]["example.com/alone"], expected);
    }
}

#[tokio::test]
async fn the_node_reports_whether_it_is_in_a_user_namespace() {
    // The kernel gives the first user namespace this number.
    let is_nested = std::fs::read_link("/proc/self/ns/user").unwrap().as_os_str() != "user:[4026531837]";
    for (node, expected) in [
        (Node::start_newest().await, json!(is_nested)),
        (Node::start().await, Value::Null),
    ] {
        let ready = until(&node, NODE, |node| condition(node, "Ready")["status"] == "True").await;
        assert_eq!(ready["status"]["nodeInfo"]["runningInUserNamespace"], expected);
    }
}
