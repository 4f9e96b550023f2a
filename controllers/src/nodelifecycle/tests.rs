//! What the controller writes to nodes and their pods.
use super::*;
use crate::common::rig::Rig;
use serde_json::Value;

fn node(ready: &str, labels: &Value) -> Value {
    json!({"metadata": {"name": "n", "uid": "n", "labels": labels},
        "status": {"conditions": [{"type": "Ready", "status": ready}]}})
}

#[tokio::test]
async fn beta_labels_follow_the_stable_ones() {
    let (os, old_os) = ("kubernetes.io/os", "beta.kubernetes.io/os");
    let (arch, old_arch) = ("kubernetes.io/arch", "beta.kubernetes.io/arch");
    for (labels, expected) in [
        (
            json!({os: "linux", arch: "s390x"}),
            json!({old_os: "linux", old_arch: "s390x"}),
        ),
        (
            json!({os: "linux", old_os: "linux", arch: "arm64", old_arch: "arm"}),
            json!({old_arch: "arm64"}),
        ),
        (json!({os: "linux", old_arch: "arm"}), json!({old_os: "linux"})),
    ] {
        let rig = Rig::new(Default::default());
        rig.put("nodes", node("True", &json!({})));
        tokio::spawn(run(rig.ctx.clone()));
        rig.event("RegisteredNode").await;
        rig.put("nodes", node("True", &labels));
        assert_eq!(rig.written("PATCH", "/nodes/n").await["metadata"]["labels"], expected);
        rig.remove("nodes", node("True", &labels));
        rig.event("RemovingNode").await;
    }
}

#[tokio::test]
async fn a_node_turns_unknown_only_if_it_has_not_reported_meanwhile() {
    let rig = Rig::new(crate::Options {
        node_monitor_grace_period: Duration::from_millis(10),
        ..Default::default()
    });
    rig.put("nodes", node("True", &json!({})));
    let lease = json!({"metadata": {"name": "n", "namespace": LEASE_NAMESPACE}, "spec": {"renewTime": "2026-01-01T00:00:00.000000Z"}});
    rig.serve("/leases", json!({"metadata": {}, "items": [lease]}));
    tokio::spawn(run(rig.ctx.clone()));
    rig.event("RegisteredNode").await;
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_eq!(rig.other_writes(), [""; 0], "the watch lacks a renewal");
    rig.put("leases", lease);
    let patch = rig.written("PATCH", "/nodes/n/status").await;
    assert_eq!(patch["status"]["conditions"][0]["status"], "Unknown");
    assert_eq!(patch["metadata"]["resourceVersion"], "1");
}

#[tokio::test]
async fn a_pod_that_cannot_be_written_keeps_no_other_ready() {
    let rig = Rig::new(Default::default());
    rig.put("nodes", node("Unknown", &json!({})));
    for name in ["a", "b"] {
        let pod = json!({"metadata": {"name": name, "namespace": "d"}, "spec": {"nodeName": "n"},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
        rig.put("pods", pod);
    }
    rig.refuse("/pods/", "");
    tokio::spawn(run(rig.ctx.clone()));
    for path in ["/a/status", "/b/status"] {
        assert_eq!(
            rig.written("PATCH", path).await["status"]["conditions"][0]["status"],
            "False"
        );
    }
}
