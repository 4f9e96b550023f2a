//! ReplicationControllers.
use crate::statefulsets::template;
use crate::world::{World, until};
use k8s_openapi::api::core::v1::{Pod, ReplicationController, ServiceAccount};
use keelson_client::Patch;
use serde_json::{Value, json};

/// Creates the ReplicationController `rc`.
pub async fn create(w: &World, replicas: i32, template: Value) {
    let rc = json!({"metadata": {"name": "rc"}, "spec": {"replicas": replicas, "template": template}});
    w.objects::<ReplicationController>().create(rc).await;
}

/// Waits until it has just `replicas` pods, all ready, and no condition.
pub async fn settled(w: &World, replicas: i32) {
    until("the ReplicationController has settled", || async {
        let status = w.objects::<ReplicationController>().list().await.pop()?.status?;
        (status.replicas == replicas && status.ready_replicas? == replicas && status.conditions.is_none()).then_some(())
    })
    .await;
}

#[tokio::test]
async fn it_reports_failures_releases_adopts_and_corrects_its_status() {
    let w = World::with_node("n").await;
    let mut refused = template("rc", "v1");
    refused["spec"]["serviceAccountName"] = "late".into();
    create(&w, 1, refused).await;
    let failure = until("a condition", || async {
        w.objects::<ReplicationController>()
            .list()
            .await
            .pop()?
            .status?
            .conditions?
            .pop()
    })
    .await;
    assert_eq!(
        (&*failure.type_, failure.reason.as_deref()),
        ("ReplicaFailure", Some("FailedCreate"))
    );
    let account = json!({"metadata": {"name": "late"}});
    w.objects::<ServiceAccount>().create(account).await;
    settled(&w, 1).await;

    let pod = w.objects::<Pod>().list().await.remove(0).metadata;
    let owner = &pod.owner_references.unwrap()[0];
    assert_eq!((&*owner.api_version, &*owner.kind), ("v1", "ReplicationController"));
    // A released pod is replaced; when it is adopted again, one of the two goes.
    for (app, all) in [("other", 2), ("rc", 1)] {
        w.objects::<Pod>()
            .merge(
                pod.name.as_ref().unwrap(),
                json!({"metadata": {"labels": {"app": app}}}),
            )
            .await;
        until("one pod is owned", || async {
            let pods = w.objects::<Pod>().list().await;
            let owned = pods.iter().filter(|p| p.metadata.owner_references.is_some()).count();
            ((pods.len(), owned) == (all, 1)).then_some(())
        })
        .await;
    }

    settled(&w, 1).await;
    let wrong = Patch::Merge(json!({"status": {"readyReplicas": 0, "availableReplicas": 0}}));
    w.objects::<ReplicationController>().patch_status("rc", &wrong).await;
    settled(&w, 1).await;
    w.stop().await;
}

#[tokio::test]
async fn an_owner_whose_events_are_batched_counts_every_pod() {
    let w = World::start().await;
    w.node("n").await.cancel();
    create(&w, 0, template("rc", "v1")).await;
    for replicas in [150, 140] {
        w.objects::<ReplicationController>()
            .merge("rc", json!({"spec": {"replicas": replicas}}))
            .await;
        until("all pods are counted", || async {
            w.objects::<ReplicationController>()
                .list()
                .await
                .pop()?
                .status
                .filter(|s| s.replicas == replicas)
        })
        .await;
    }
    // No kubelet removes the deleted ones, so these are all that were ever created.
    assert_eq!(w.objects::<Pod>().list().await.len(), 150);
    w.stop().await;
}
