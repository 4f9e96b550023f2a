//! How pods end, and what hooks may do.
use super::{container, until, when};
use crate::fixture::{Node, path};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[tokio::test]
async fn hooks_at_once_signals_in_turn() {
    let node = Node::start().await;
    let stop = json!({"preStop": {"exec": {"command": ["x"]}}});
    node.run(
        "p",
        json!({"initContainers": [
                {"name": "s1", "image": "app:1", "restartPolicy": "Always", "lifecycle": stop},
                {"name": "s2", "image": "app:1", "restartPolicy": "Always", "lifecycle": stop}],
            "containers": [{"name": "c", "image": "app:1", "lifecycle": stop}]}),
    );
    node.runtime.running("c").await;
    node.api.delete(&path("p"), 30);
    until(&node, &path("p"), |p| p.is_null()).await;
    let s = node.state();
    let calls = s
        .calls
        .iter()
        .filter(|c| matches!(c.method, "ExecSync" | "StopContainer"));
    let mut calls: Vec<String> = calls.map(|c| format!("{} {}", c.method, c.about)).collect();
    calls[..3].sort();
    assert_eq!(
        calls,
        [
            "ExecSync c",
            "ExecSync s1",
            "ExecSync s2",
            "StopContainer c",
            "StopContainer s2",
            "StopContainer s1"
        ]
    );
}

#[tokio::test]
async fn there_is_always_a_moment_to_close_files() {
    let node = Node::start().await;
    node.run("p", json!({}));
    node.runtime.running("c").await;
    node.api.delete(&path("p"), 0);
    let stopped = |s: &crate::fixture::State| s.calls.iter().find(|c| c.method == "StopContainer").map(|c| c.grace);
    assert_eq!(node.runtime.until("it is stopped", stopped).await, 2);
    // More seconds than a clock has are as good as many.
    node.run(
        "q",
        json!({"terminationGracePeriodSeconds": i64::MAX, "containers": [{"name": "q", "image": "app:1"}]}),
    );
    node.runtime.running("q").await;
    node.api.delete(&path("q"), i64::MAX);
    until(&node, &path("q"), |p| p.is_null()).await;
}

/// Plain HTTP, and no page.
async fn server_without_tls() -> u16 {
    let l = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = l.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((mut s, _)) = l.accept().await {
            let mut asked = [0u8; 2048];
            let n = s.read(&mut asked).await.unwrap_or(0);
            let code = if asked[..n].starts_with(b"GET ") { 404 } else { 400 };
            let answer = format!("HTTP/1.1 {code} x\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
            let _ = s.write_all(answer.as_bytes()).await;
        }
    });
    port
}

#[tokio::test]
async fn any_answer_to_an_http_hook_will_do() {
    let node = Node::start().await;
    let port = server_without_tls().await;
    let hook = |scheme: &str| json!({"postStart": {"httpGet": {"path": "/no/page", "port": port, "scheme": scheme}}});
    node.run(
        "p",
        json!({"containers": [{"name": "a", "image": "app:1", "lifecycle": hook("HTTP")},
            {"name": "b", "image": "app:1", "lifecycle": hook("HTTPS")}]}),
    );
    let ready = |p: &serde_json::Value| when(["a", "b"].iter().all(|n| container(p, n)["ready"] == true));
    node.api.until(&path("p"), ready).await;
    let message = node.api.event("LifecycleHTTPFallback").await;
    assert_eq!(
        message,
        format!("request to HTTPS lifecycle hook 127.0.0.1:{port} got HTTP response, retry with HTTP succeeded")
    );
    assert!(!node.state().calls.iter().any(|c| c.method == "StopContainer"));
}

#[tokio::test]
async fn a_pod_that_is_deleted_before_its_start_still_has_container_statuses() {
    let node = Node::start().await;
    let mut pod = crate::fixture::pod("p", json!({}));
    pod["metadata"]["deletionTimestamp"] = "2024-01-01T00:00:30Z".into();
    pod["metadata"]["deletionGracePeriodSeconds"] = 30.into();
    pod["metadata"]["finalizers"] = json!(["batch.kubernetes.io/job-tracking"]);
    node.api.create(crate::fixture::PODS, pod);
    let pod = super::in_phase(&node, "p", "Failed").await;
    let ended = &container(&pod, "c")["state"]["terminated"];
    assert_eq!(
        (&ended["exitCode"], &ended["reason"]),
        (&json!(137), &json!("ContainerStatusUnknown"))
    );
}
