//! Checks that a controller does not create a pod again while its cache lacks the first one.
use crate::common::expectations::EXPECTATIONS_MAX;
use crate::common::rig::Rig;
use serde_json::json;

#[tokio::test(start_paused = true)]
async fn a_pod_is_replaced_only_when_the_api_server_lacks_it_too() {
    let rig = Rig::new(Default::default());
    let labels = json!({"app": "web"});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": []}});
    let spec = json!({"replicas": 1, "selector": {"matchLabels": labels}, "template": template});
    rig.put(
        "replicasets",
        json!({"metadata": {"namespace": "default", "name": "web", "uid": "web"}, "spec": spec}),
    );
    tokio::spawn(crate::replicaset::run(rig.ctx.clone()));
    let pod = rig.written("POST", "/pods").await;

    for (stored_pods, is_replaced) in [(json!([pod]), false), (json!([]), true)] {
        rig.serve("/pods", json!({"metadata": {}, "items": stored_pods}));
        tokio::time::sleep(3 * EXPECTATIONS_MAX).await;
        assert_eq!(
            rig.other_writes().iter().any(|write| write.ends_with("/pods")),
            is_replaced
        );
    }
}
