//! One worker's batched watches take nothing from those of other nodes.
use super::harness::{Cluster, User, in_time};
use http::{Request, Response};
use http_body_util::BodyExt;
use keelson_client::Body;
use keelson_machinery::batch::{Frame, FrameKind, MEDIA_TYPE};
use keelson_machinery::meta::INCLUDE_DAMAGED_PARAMETER;
use serde_json::json;
use std::time::{Duration, Instant};

const SERVICES: &str = "/api/v1/namespaces/default/services";
/// The user that every node impersonates for these watches.
const PROXY: &str = "system:kube-proxy";

/// Starts a cluster with the Service `a`, and returns its revision.
async fn start() -> (Cluster, u64) {
    let cluster = Cluster::start().await;
    let admin = cluster.admin();
    let rbac = "/apis/rbac.authorization.k8s.io/v1";
    let rule = json!({"apiGroups": [""], "resources": ["users"], "resourceNames": [PROXY], "verbs": ["impersonate"]});
    let role = json!({"metadata": {"name": "a"}, "rules": [rule]});
    admin.create(&format!("{rbac}/clusterroles"), role).await;
    let binding = json!({"metadata": {"name": "a"}, "roleRef": {"kind": "ClusterRole", "name": "a"},
        "subjects": [{"kind": "Group", "name": "system:nodes"}]});
    admin.create(&format!("{rbac}/clusterrolebindings"), binding).await;
    let service = json!({"metadata": {"name": "a"}, "spec": {"ports": [{"port": 80}]}});
    let service = admin.create(SERVICES, service).await;
    let revision = service["metadata"]["resourceVersion"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap();
    let node = cluster.node("first");
    super::harness::until("nodes may impersonate", async || {
        watch(&node, "metadata(uid)", revision).await.status() == 200
    })
    .await;
    (cluster, revision)
}

async fn watch(node: &User, fields: &str, revision: u64) -> Response<Body> {
    let query =
        format!("watch=1&resourceVersion={revision}&{INCLUDE_DAMAGED_PARAMETER}=true&keelson.io/fields={fields}");
    let request = Request::get(format!("{SERVICES}?{query}"))
        .header("accept", format!("{MEDIA_TYPE},application/json"))
        .header("impersonate-user", PROXY)
        .body(keelson_client::transport::empty());
    in_time(node.0.send(request.unwrap())).await.unwrap()
}

/// Reads a batched watch until it has reached `revision`.
async fn read_until(watch: &mut Response<Body>, revision: u64) {
    let mut buffer = bytes::BytesMut::new();
    loop {
        let data = in_time(watch.body_mut().frame()).await.unwrap().unwrap();
        buffer.extend_from_slice(data.data_ref().unwrap());
        while let Some(frame) = Frame::take(&mut buffer).unwrap() {
            if frame.header.kind == FrameKind::Batch && frame.header.revision >= revision {
                return;
            }
        }
    }
}

#[tokio::test]
async fn thousands_of_watches_of_one_worker_do_not_delay_another() {
    const FIELDS: &str = "metadata(labels)";
    let (cluster, mut revision) = start().await;
    let greedy = cluster.node("greedy");
    let mut greedy_watches = Vec::new();
    for _ in 0..2500 {
        greedy_watches.push(watch(&greedy, FIELDS, revision).await);
    }
    let mut honest_watch = watch(&cluster.node("honest"), FIELDS, revision).await;

    let began = Instant::now();
    for change in 0..4 {
        let labels = json!({"metadata": {"labels": {"change": change.to_string()}}});
        let service = cluster.admin().merge(&format!("{SERVICES}/a"), labels).await;
        revision = service["metadata"]["resourceVersion"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap();
        read_until(&mut honest_watch, revision).await;
    }
    // If every watch counted, each of the three pauses would take five seconds.
    assert!(began.elapsed() < Duration::from_secs(14), "{:?}", began.elapsed());
    read_until(&mut greedy_watches[2499], revision).await;
}

#[tokio::test]
async fn one_worker_cannot_use_up_the_projections_or_the_broadcasts() {
    let names = "uid,labels,annotations,finalizers,generation,generateName,ownerReferences,creationTimestamp,\
        deletionTimestamp,deletionGracePeriodSeconds";
    let (cluster, revision) = start().await;
    let greedy = cluster.node("greedy");
    let mut greedy_watches = Vec::new();
    for subset in 1..=520 {
        let chosen = names.split(',').enumerate().filter(|(bit, _)| subset >> bit & 1 == 1);
        let chosen: Vec<_> = chosen.map(|(_, name)| name).collect();
        let response = watch(&greedy, &format!("metadata({})", chosen.join(",")), revision).await;
        assert_eq!(response.status(), 200);
        greedy_watches.push(response);
    }
    let honest_watch = watch(&cluster.node("honest"), "spec(ports)", revision).await;
    assert_eq!(honest_watch.headers()["content-type"], MEDIA_TYPE);
}
