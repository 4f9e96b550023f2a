//! ResourceClaims of pods. The test allocates, as a scheduler would.
use crate::world::World;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claims_are_created_reserved_and_freed_with_their_pod() {
    let w = World::with_node("n").await;
    let claims = w.collection("resource.k8s.io/v1/namespaces/default/resourceclaims");
    let templates = w.collection("resource.k8s.io/v1/namespaces/default/resourceclaimtemplates");
    let claim = json!({"metadata": {"labels": {"team": "a"}},
        "spec": {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "gpu"}}]}}});
    claims.create("shared", claim.clone()).await;
    let requests =
        json!([{"name": "own", "resourceClaimTemplateName": "t"}, {"name": "s", "resourceClaimName": "shared"}]);
    w.create_pod("p", json!({"nodeName": "n", "resourceClaims": requests}))
        .await;
    assert!(
        w.await_event("p", "FailedResourceClaimCreation")
            .await
            .ends_with("\"t\" not found")
    );
    templates.create("t", json!({"spec": claim})).await;
    let pods = w.core("pods");
    let own = pods
        .await_set("p", "/status/resourceClaimStatuses/0/resourceClaimName")
        .await;
    let own = own.as_str().unwrap();
    assert!(own.starts_with("p-own-"));
    assert_eq!(claims.get(own, "/metadata/labels/team").await, "a");

    for name in [own, "shared"] {
        claims
            .patch(
                name,
                json!({"metadata": {"finalizers": ["resource.kubernetes.io/delete-protection"]}}),
            )
            .await;
        let device = json!({"request": "r", "driver": "gpu.example.com", "pool": "n", "device": name});
        let status = json!({"status": {"allocation": {"devices": {"results": [device]}}}});
        claims.patch(&format!("{name}/status"), status).await;
        claims.await_eq(name, "/status/reservedFor/0/name", json!("p")).await;
    }
    assert_eq!(claims.get("", "/items").await.as_array().unwrap().len(), 2);

    pods.await_phase("p", "Running").await;
    // The simulated node may repeat its report.
    crate::world::until("the claims are freed", async || {
        pods.patch("p/status", json!({"status": {"phase": "Succeeded"}})).await;
        let freed = claims.get("shared", "/metadata/finalizers").await == Value::Null;
        (freed && claims.get(own, "").await == Value::Null).then_some(())
    })
    .await;
    assert_eq!(claims.get("shared", "/status").await, json!({}));
    w.stop().await;
}
