//! The condition `Unused` of PersistentVolumeClaims.
use crate::world::{World, until};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bound_claim_says_whether_a_pod_uses_it() {
    let world = World::newest().await;
    let size = json!({"storage": "1Gi"});
    let volume = json!({"spec": {"accessModes": ["ReadWriteOnce"], "capacity": size, "hostPath": {"path": "/data"}}});
    world.collection("v1/persistentvolumes").create("disk", volume).await;
    let claims = world.core("persistentvolumeclaims");
    claims
        .create(
            "data",
            json!({"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": size}}}),
        )
        .await;
    let await_reason = async |reason: &str| {
        until(reason, || async {
            (claims.get("data", "/status/conditions/0/reason").await == reason).then_some(())
        })
        .await;
    };
    await_reason("NoPodsUsingPVC").await;
    world
        .create_pod(
            "user",
            json!({"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}),
        )
        .await;
    await_reason("PodUsingPVC").await;
    world
        .core("pods")
        .patch("user/status", json!({"status": {"phase": "Succeeded"}}))
        .await;
    await_reason("NoPodsUsingPVC").await;
    world.stop().await;
}
