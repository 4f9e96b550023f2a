//! What a pod demands of its isolation: it gets it, or it does not run and says why.
use super::{container, until, when};
use crate::fixture::{Node, path};
use keelson_proto::cri as pb;
use serde_json::json;

const ABLE: pb::RuntimeHandlerFeatures = pb::RuntimeHandlerFeatures {
    recursive_read_only_mounts: true,
    user_namespaces: true,
};

#[tokio::test]
async fn users_of_its_own_or_none() {
    let node = Node::start().await;
    node.run("old", json!({"hostUsers": false}));
    assert_eq!(
        node.api.event("FailedCreatePodSandBox").await,
        "Failed to create pod sandbox: can't set `spec.hostUsers: false`, runtime does not support user namespaces"
    );
    assert_eq!(node.state().count("RunPodSandbox", "old"), 0);

    node.with_runtime(|s| s.handler = Some(ABLE));
    node.run("new", json!({"hostUsers": false}));
    node.run("plain", json!({"containers": [{"name": "plain", "image": "app:1"}]}));
    node.runtime.running("c").await;
    node.runtime.running("plain").await;
    let s = node.state();
    let users = |name: &str| {
        let b = s
            .sandboxes
            .values()
            .find(|b| b.config.metadata.as_ref().unwrap().name == name);
        let context = b.unwrap().config.linux.clone().unwrap().security_context.unwrap();
        context.namespace_options.unwrap().userns_options
    };
    let given = users("new").unwrap();
    assert!(given.uids[0].host_id >= 65_536 && given.uids[0].length == 65_536);
    assert_eq!(given.uids, given.gids);
    let c = &s.running("c").unwrap().config;
    assert!(!c.mounts.is_empty() && c.mounts.iter().all(|m| m.uid_mappings == given.uids));
    assert_eq!(users("plain"), None);
}

#[tokio::test]
async fn groups_policy_and_sysctls() {
    let node = Node::start().await;
    let refused = async |name: &str, context: serde_json::Value| {
        node.run(name, json!({"securityContext": context}));
        let failed = |p: &serde_json::Value| when(p["status"]["phase"] == "Failed").map(|()| p.clone());
        let pod = node.api.until(&path(name), failed).await;
        assert_eq!(pod["status"]["containerStatuses"], json!(null));
        assert!(pod["status"]["startTime"].is_string() && pod["status"]["hostIP"].is_null());
        assert!(super::condition(&pod, "Ready").is_null());
        let text = |key: &str| pod["status"][key].as_str().unwrap_or_default().to_owned();
        (text("reason"), text("message"))
    };
    let (reason, message) = refused("strict", json!({"supplementalGroupsPolicy": "Strict"})).await;
    assert_eq!(reason, "SupplementalGroupsPolicyNotSupported");
    assert!(
        message.starts_with("Pod was rejected: SupplementalGroupsPolicy=Strict is not"),
        "{message}"
    );
    let sysctl = |name: &str| json!({"sysctls": [{"name": name, "value": "1"}]});
    let (reason, message) = refused("swappy", sysctl("vm.swappiness")).await;
    assert_eq!(reason, "SysctlForbidden");
    assert_eq!(
        message,
        "Pod was rejected: forbidden sysctl: \"vm.swappiness\" not allowlisted"
    );
    assert_eq!(
        node.api.event("SysctlForbidden").await,
        message["Pod was rejected: ".len()..]
    );

    node.run("safe", json!({"securityContext": sysctl("kernel/shm_rmid_forced")}));
    node.runtime.running("c").await;
    let s = node.state();
    assert_eq!(s.sandboxes.len(), 1, "nothing of the others was made");
    let linux = s.sandboxes.values().next().unwrap().config.linux.clone().unwrap();
    assert_eq!(linux.sysctls["kernel.shm_rmid_forced"], "1");
}

#[tokio::test]
async fn read_only_with_all_that_is_below() {
    let node = Node::start().await;
    let spec = json!({"volumes": [{"name": "v", "emptyDir": {}}], "containers": [{"name": "c", "image": "app:1",
        "volumeMounts": [{"name": "v", "mountPath": "/v", "readOnly": true, "recursiveReadOnly": "Enabled"}]}]});
    node.run("old", spec.clone());
    let why = node.api.event("Failed").await;
    assert!(why.ends_with("but it is not supported by the runtime"), "{why}");
    node.with_runtime(|s| s.handler = Some(ABLE));
    node.run("new", spec);
    node.runtime.running("c").await;
    let mode = |p: &serde_json::Value| {
        let m = &container(p, "c")["volumeMounts"][0];
        when(m["recursiveReadOnly"] == "Enabled")
    };
    node.api.until(&path("new"), mode).await;
}

/// Output of hooks may hold secrets, and many may read events and statuses.
#[tokio::test]
async fn hooks_do_not_tell() {
    let node = Node::start().await;
    node.with_runtime(|s| {
        s.exec = std::sync::Arc::new(|_, command| Ok(i32::from(command[0] != "ok")));
    });
    let hook = |start: &str, stop: &str| {
        json!({"containers": [{"name": "c", "image": "app:1", "lifecycle": {
            "postStart": {"exec": {"command": [start]}}, "preStop": {"exec": {"command": [stop]}}}}]})
    };
    node.run("p", hook("ok", "bad"));
    node.runtime.running("c").await;
    until(&node, &path("p"), |p| container(p, "c")["ready"] == true).await;
    node.api.delete(&path("p"), 30);
    assert_eq!(node.api.event("FailedPreStopHook").await, "PreStopHook failed");
    until(&node, &path("p"), |p| p.is_null()).await;

    node.run("q", hook("bad", "ok"));
    assert_eq!(node.api.event("FailedPostStartHook").await, "PostStartHook failed");
    let waits = |p: &serde_json::Value| {
        let w = &container(p, "c")["state"]["waiting"];
        when(w["reason"] == "PostStartHookError").map(|()| w["message"].clone())
    };
    let message = node.api.until(&path("q"), waits).await;
    assert_eq!(message, "PostStartHook failed: command terminated with exit code 1");
    let told = format!("{:?} {}", node.api.events(), node.api.get(&path("q")));
    assert!(!told.contains("hunter2"), "{told}");
}

#[tokio::test]
async fn what_the_runtime_is_told_and_tells() {
    let node = Node::start().await;
    node.with_runtime(|s| {
        s.user = Some(pb::LinuxContainerUser {
            uid: 5,
            gid: 6,
            supplemental_groups: vec![6, 7],
        });
    });
    let profile = json!({"type": "Localhost", "localhostProfile": "fitted.json"});
    node.run(
        "p",
        json!({"securityContext": {"seccompProfile": profile},
            "containers": [{"name": "z", "image": "app:1"}, {"name": "a", "image": "app:1"}]}),
    );
    let both = |p: &serde_json::Value| {
        let names = p["status"]["containerStatuses"].as_array()?;
        when(names.iter().all(|s| s["ready"] == true)).map(|()| p.clone())
    };
    let pod = node.api.until(&path("p"), both).await;
    assert_eq!(pod["status"]["containerStatuses"][0]["name"], "a", "by name");
    let user = json!({"linux": {"uid": 5, "gid": 6, "supplementalGroups": [6, 7]}});
    assert_eq!(container(&pod, "z")["user"], user);
    let s = node.state();
    let linux = s.sandboxes.values().next().unwrap().config.linux.clone().unwrap();
    let pause = linux.security_context.unwrap().seccomp.unwrap();
    assert_eq!(
        (pause.profile_type, pause.localhost_ref.as_str()),
        (0, ""),
        "the runtime's own profile"
    );
    let own = s
        .running("z")
        .unwrap()
        .config
        .linux
        .clone()
        .unwrap()
        .security_context
        .unwrap();
    assert!(own.seccomp.unwrap().localhost_ref.ends_with("seccomp/fitted.json"));
}
