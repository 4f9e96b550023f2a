//! An owner whose template times its replicas is too large gets the pods that fit, and an Event.
use crate::plain::post;
use crate::world::{World, from, until};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Event, Pod};
use serde_json::{Value, json};

/// Its pods have a little more than 1 MiB beyond the ordinary size, so 15 of them fit.
fn large(name: &str, mut spec: Value) -> Value {
    let container = json!({"name": "c", "image": "i", "args": ["x".repeat((1 << 20) + (64 << 10))]});
    spec["selector"] = json!({"matchLabels": {"app": name}});
    spec["template"] = json!({"metadata": {"labels": {"app": name}},
        "spec": {"containers": [container], "schedulerName": "none"}});
    json!({"metadata": {"name": name}, "spec": spec})
}

async fn warned(w: &World, name: &str, text: &str) {
    let about = format!("reason=LimitExceeded,involvedObject.name={name}");
    until(name, || async {
        let events = w.objects::<Event>().with_fields(&about).await;
        events
            .iter()
            .any(|e| e.message.as_ref().unwrap().contains(text))
            .then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_template_is_copied_only_up_to_a_limit() {
    let w = World::start().await;
    let set = large("stateful", json!({"replicas": 100, "podManagementPolicy": "Parallel"}));
    w.objects::<StatefulSet>().create(set).await;
    let mut job = large("job", json!({"parallelism": 100, "manualSelector": true}));
    job["spec"]["template"]["spec"]["restartPolicy"] = "Never".into();
    w.objects::<Job>().create(job).await;
    for name in ["stateful", "job"] {
        warned(&w, name, "exceed the limit of 16777216 bytes").await;
        let own = format!("app={name}");
        let count = until(name, || async {
            let pods = w.objects::<Pod>().labelled(&own).await.len();
            (pods >= 15).then_some(pods)
        });
        assert_eq!(count.await, 15, "{name}");
    }
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn too_many_claims_for_one_pod_are_not_made() {
    let w = World::start().await;
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}});
    let templates: Value = (0..257)
        .map(|n| json!({"metadata": {"name": format!("v{n}")}, "spec": spec}))
        .collect();
    let set = large("claims", json!({"volumeClaimTemplates": templates}));
    w.objects::<StatefulSet>().create(set).await;
    warned(&w, "claims", "the volumeClaimTemplates exceed the limit of 256").await;

    let template = json!({"metadata": {"name": "t"}, "spec": {"spec": {}}});
    post(
        &w,
        "/apis/resource.k8s.io/v1/namespaces/default/resourceclaimtemplates",
        template,
    )
    .await;
    let claims: Value = (0..513)
        .map(|n| json!({"name": format!("c{n}"), "resourceClaimTemplateName": "t"}))
        .collect();
    let pod = json!({"metadata": {"name": "devices"},
        "spec": {"containers": [{"name": "c", "image": "i"}], "resourceClaims": claims}});
    until("the pod", || async {
        w.objects::<Pod>().0.create(&from(pod.clone())).await.ok()
    })
    .await;
    warned(&w, "devices", "the pod's resourceClaims exceed the limit of 512").await;
    w.stop().await;
}
