//! DaemonSets through the API server and the scheduler, on hollow nodes.
use crate::world::{World, from, until};
use k8s_openapi::api::apps::v1::{ControllerRevision, DaemonSet};
use k8s_openapi::api::core::v1::{Node, Pod};
use keelson_client::Patch;
use serde_json::{Value, json};

/// The template of an image. The pods of `broken` never become ready.
fn template(image: &str) -> Value {
    json!({"metadata": {"labels": {"app": "agent"},
            "annotations": (image == "broken").then(|| json!({"test.keelson.io/behavior": "never-ready"}))},
        "spec": {"containers": [{"name": "c", "image": image, "command": ["sh", "-c", "a && b"]}]}})
}

async fn start() -> (World, Vec<Value>) {
    let w = World::with_node("n1").await;
    w.node("n2").await;
    let set = json!({"metadata": {"name": "agent"},
        "spec": {"selector": {"matchLabels": {"app": "agent"}}, "template": template("v1")}});
    w.objects::<DaemonSet>().create(set).await;
    let pods = running(&w, "n1:v1 n2:v1").await;
    (w, pods)
}

async fn change(w: &World, spec: Value) {
    w.objects::<DaemonSet>().merge("agent", json!({"spec": spec})).await;
}

/// Waits until exactly these pods run, each given as `node:image`, and returns their metadata in that order.
async fn running(w: &World, expected: &str) -> Vec<Value> {
    until(expected, || async {
        let mut found = Vec::new();
        for pod in w.objects::<Pod>().list().await {
            pod.status?.phase.filter(|phase| phase == "Running")?;
            let spec = pod.spec?;
            found.push((
                format!("{}:{}", spec.node_name?, spec.containers[0].image.as_ref()?),
                json!(pod.metadata),
            ));
        }
        found.sort_by(|a, b| a.0.cmp(&b.0));
        let (places, pods): (Vec<String>, _) = found.into_iter().unzip();
        (places.join(" ") == expected).then_some(pods)
    })
    .await
}

/// Waits until the revisions have these numbers, and returns the last.
async fn history(w: &World, numbers: &[i64]) -> ControllerRevision {
    until(&format!("revisions {numbers:?}"), || async {
        let mut all = w.objects::<ControllerRevision>().list().await;
        all.sort_by_key(|r| r.revision);
        all.iter().map(|r| &r.revision).eq(numbers).then(|| all.pop())?
    })
    .await
}

async fn status(w: &World, field: &str, expected: i32) {
    until(&format!("{field} is {expected}"), || async {
        let set = w.objects::<DaemonSet>().get("agent").await;
        let status = set
            .status
            .filter(|s| s.observed_generation == set.metadata.generation)?;
        (json!(status)[field] == expected).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn daemons_follow_the_nodes_and_replace_failed_pods() {
    let (w, _) = start().await;
    let nodes = w.objects_in::<Node>("");
    let set_node = async |name, spec: Value| nodes.merge(name, json!({"spec": spec})).await;
    w.node("n3").await;
    running(&w, "n1:v1 n2:v1 n3:v1").await;
    set_node("n2", json!({"taints": [{"key": "k", "effect": "NoSchedule"}]})).await;
    status(&w, "numberMisscheduled", 1).await;
    set_node("n3", json!({"taints": [{"key": "k", "effect": "NoExecute"}]})).await;
    set_node("n1", json!({"unschedulable": true})).await;

    // The second replacement waits for its backoff, and both come although the node is cordoned.
    let mut pods = running(&w, "n1:v1 n2:v1").await;
    for _ in 0..2 {
        let failed = Patch::Merge(json!({"status": {"phase": "Failed"}}));
        w.objects::<Pod>()
            .patch_status(pods[0]["name"].as_str().unwrap(), &failed)
            .await;
        pods = running(&w, "n1:v1 n2:v1").await;
    }
    w.await_reason("FailedDaemonPod").await;

    change(&w, json!({"template": {"spec": {"nodeSelector": {"disk": "ssd"}}}})).await;
    running(&w, "").await;
    nodes
        .merge("n1", json!({"metadata": {"labels": {"disk": "ssd"}}}))
        .await;
    running(&w, "n1:v1").await;
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stuck_rollout_is_undone_without_restarting_the_other_pods() {
    let (w, first) = start().await;
    let original = history(&w, &[1]).await;
    status(&w, "numberAvailable", 2).await;
    change(&w, json!({"template": template("broken")})).await;
    running(&w, "n1:broken n2:v1").await;
    change(&w, json!({"template": template("v1")})).await;
    assert_eq!(history(&w, &[2, 3]).await.metadata.uid, original.metadata.uid);
    status(&w, "updatedNumberScheduled", 2).await;

    // A duplicate with a higher number takes the revision's place, and its pods.
    let mut copy = original;
    copy.revision = 4;
    copy.metadata = from(json!({"name": "copy", "labels": {"app": "agent", "controller-revision-hash": "other"}}));
    w.objects::<ControllerRevision>().create(json!(copy)).await;
    history(&w, &[2, 4]).await;
    status(&w, "numberAvailable", 2).await;

    let surge = json!({"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}});
    change(
        &w,
        json!({"template": template("broken"), "updateStrategy": surge, "revisionHistoryLimit": 0}),
    )
    .await;
    let pods = running(&w, "n1:broken n1:v1 n2:v1").await;
    assert_eq!(pods[2]["uid"], first[1]["uid"]);
    assert_eq!(pods[2]["labels"]["controller-revision-hash"], "other");
    history(&w, &[4, 5]).await;
    change(&w, json!({"template": template("v2"), "minReadySeconds": 1})).await;
    running(&w, "n1:v2 n2:v2").await;
    history(&w, &[6]).await;
    w.stop().await;
}
