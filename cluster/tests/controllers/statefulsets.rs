//! StatefulSets: order, revisions and claims.
use crate::world::{World, until};
use k8s_openapi::api::apps::v1::{ControllerRevision, StatefulSet, StatefulSetStatus};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use keelson_client::api::Object;
use keelson_client::{Event, Informer, ListParams, ObjectExt, Propagation};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// A template for the node `n`. Its pods are bound from the start, since no volume is there for their claims.
pub fn template(app: &str, image: &str) -> Value {
    json!({"metadata": {"labels": {"app": app}},
        "spec": {"nodeName": "n", "containers": [{"name": "c", "image": image, "args": ["a && b"]}]}})
}

/// Creates the set `web` with the image `v1` and the claim template `data`.
pub async fn create(w: &World, mut spec: Value) {
    spec["selector"] = json!({"matchLabels": {"app": "web"}});
    spec["template"] = template("web", "v1");
    spec["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}}]);
    let set = json!({"metadata": {"name": "web"}, "spec": spec});
    w.objects::<StatefulSet>().create(set).await;
}

pub async fn change(w: &World, spec: Value) {
    w.objects::<StatefulSet>().merge("web", json!({"spec": spec})).await;
}

async fn until_only<K: Object>(w: &World, names: &[&str]) {
    until(&format!("the only {}s are {names:?}", K::KIND), || async {
        let all = w.objects::<K>().list().await;
        all.iter()
            .map(|o| o.metadata().name.as_ref().unwrap())
            .eq(names)
            .then_some(())
    })
    .await;
}

/// Waits until the set has `replicas` available pods, of which `updated` have its template.
pub async fn settled(w: &World, replicas: i32, updated: i32) -> StatefulSetStatus {
    until("the set has settled", || async {
        let set = w.objects::<StatefulSet>().get("web").await;
        let status = set
            .status
            .filter(|s| s.observed_generation == set.metadata.generation)?;
        let counts = (
            status.replicas,
            status.available_replicas?,
            status.updated_replicas.unwrap_or(0),
        );
        (counts == (replicas, replicas, updated)).then_some(status)
    })
    .await
}

/// The pods of the set `web` as they come (`+0:v1`) and go (`-0`).
pub struct Journal(Arc<Mutex<Vec<String>>>);

impl Journal {
    pub async fn start(w: &World) -> Self {
        let lines = Arc::<Mutex<Vec<String>>>::default();
        let journal = Journal(lines.clone());
        let pods = Informer::new(w.objects::<Pod>().0, ListParams::labels("app=web"));
        pods.on_event(move |event| {
            let ordinal = event.object().name().trim_start_matches("web-");
            let image = event.object().spec.as_ref().unwrap().containers[0]
                .image
                .as_ref()
                .unwrap();
            match event {
                Event::Added(_) => lines.lock().push(format!("+{ordinal}:{image}")),
                Event::Deleted(_) => lines.lock().push(format!("-{ordinal}")),
                Event::Updated(..) => {}
            }
        });
        pods.run(CancellationToken::new()).wait_synced().await;
        journal
    }

    /// Asserts what has happened since the last call.
    pub async fn expect(&self, expected: &str) {
        until(expected, || async {
            (self.0.lock().len() >= expected.split(' ').count()).then_some(())
        })
        .await;
        assert_eq!(std::mem::take(&mut *self.0.lock()).join(" "), expected);
    }
}

#[tokio::test]
async fn a_set_rolls_by_partition_and_back_to_its_old_revision() {
    let w = World::with_node("n").await;
    let journal = Journal::start(&w).await;
    let partition = |at: i32| json!({"rollingUpdate": {"partition": at}});
    create(&w, json!({"replicas": 3})).await;
    let first = settled(&w, 3, 3).await.update_revision.unwrap();
    journal.expect("+0:v1 +1:v1 +2:v1").await;

    change(
        &w,
        json!({"template": template("web", "v2"), "updateStrategy": partition(2)}),
    )
    .await;
    assert_eq!(settled(&w, 3, 1).await.current_revision.unwrap(), first);
    w.objects::<Pod>().delete("web-0").await;
    journal.expect("-2 +2:v2 -0 +0:v1").await;
    change(&w, json!({"updateStrategy": partition(0)})).await;
    assert_ne!(settled(&w, 3, 3).await.current_revision.unwrap(), first);
    journal.expect("-1 +1:v2 -0 +0:v2").await;

    change(
        &w,
        json!({"template": template("web", "v1"), "replicas": 1, "revisionHistoryLimit": 0}),
    )
    .await;
    assert_eq!(settled(&w, 1, 1).await.current_revision.unwrap(), first);
    journal.expect("-2 -1 -0 +0:v1").await;
    until_only::<ControllerRevision>(&w, &[&first]).await;
    assert_eq!(w.objects::<ControllerRevision>().list().await[0].revision, 3);
    assert_eq!(w.objects::<PersistentVolumeClaim>().list().await.len(), 3);

    // Protobuf shows the stored bytes, which upstream's controllers compare.
    let path = w.objects::<ControllerRevision>().0.path(Some(&first), None);
    let protobuf = "application/vnd.kubernetes.protobuf";
    let stored = w
        .admin
        .exchange(http::Method::GET, &path, protobuf, protobuf, None)
        .await
        .unwrap();
    assert!(String::from_utf8_lossy(&stored).contains(r#"{"args":["a \u0026\u0026 b"],"image":"v1","#));
    w.stop().await;
}

#[tokio::test]
async fn claims_go_with_their_pod_or_their_set() {
    let w = World::with_node("n").await;
    let spec = json!({"replicas": 2, "ordinals": {"start": 4}, "podManagementPolicy": "Parallel", "minReadySeconds": 2,
        "persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete", "whenDeleted": "Delete"}});
    create(&w, spec).await;
    settled(&w, 2, 2).await;
    until_only::<PersistentVolumeClaim>(&w, &["data-web-4", "data-web-5"]).await;
    change(&w, json!({"replicas": 1})).await;
    until_only::<PersistentVolumeClaim>(&w, &["data-web-4"]).await;
    w.objects::<StatefulSet>().delete("web").await;
    until_only::<PersistentVolumeClaim>(&w, &[]).await;
    until_only::<ControllerRevision>(&w, &[]).await;
    w.stop().await;
}

#[tokio::test]
async fn a_new_set_adopts_the_pods_and_revisions_of_its_predecessor() {
    let w = World::with_node("n").await;
    let journal = Journal::start(&w).await;
    create(&w, json!({"replicas": 2})).await;
    settled(&w, 2, 2).await;
    w.objects::<StatefulSet>().delete_by("web", Propagation::Orphan).await;
    until_only::<StatefulSet>(&w, &[]).await;
    let mut stranger = template("web", "other");
    stranger["metadata"]["name"] = "web-x".into();
    w.objects::<Pod>().create(stranger).await;

    create(&w, json!({"replicas": 3})).await;
    settled(&w, 3, 3).await;
    journal.expect("+0:v1 +1:v1 +x:other +2:v1").await;
    until("the revision is adopted", || async {
        w.objects::<ControllerRevision>()
            .list()
            .await
            .pop()?
            .metadata
            .owner_references
    })
    .await;
    w.stop().await;
}

#[tokio::test]
async fn a_revision_whose_name_is_taken_gets_another() {
    let w = World::start().await;
    create(&w, json!({"replicas": 0})).await;
    let name = settled(&w, 0, 0).await.update_revision.unwrap();
    change(
        &w,
        json!({"template": template("web", "v2"), "revisionHistoryLimit": 0}),
    )
    .await;
    let second = settled(&w, 0, 0).await.update_revision.unwrap();
    until_only::<ControllerRevision>(&w, &[&second]).await;
    let foreign = json!({"metadata": {"name": name}, "data": {"a": 1}, "revision": 1});
    w.objects::<ControllerRevision>().create(foreign).await;

    change(&w, json!({"template": template("web", "v1")})).await;
    let status = settled(&w, 0, 0).await;
    assert_eq!(status.collision_count, Some(1));
    assert_ne!(status.update_revision.unwrap(), name);
    w.stop().await;
}
