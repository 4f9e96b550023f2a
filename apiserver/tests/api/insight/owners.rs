//! A right belongs to an object, not to its name: no resource shows anything of an earlier namespace or pod.

use super::kubelet::{Kubelet, run_pod};
use super::*;

/// It stands in everything of the earlier objects, as a text and as a number.
const MARK: u64 = 7_770_777;
const QUERIES: [&str; 9] = [
    "",
    "/web-h-1",
    "?show=all&content=true",
    "?kind=pod&name=web-h-1&show=all&content=true",
    "?kind=pod&name=web-h-1&to=REVISION",
    "?kind=deploy&name=web",
    "?text=7770",
    "?by=owner",
    "?by=kind",
];

/// Returns the resources that show the mark to the user.
async fn marked_resources(user: &User, revision: &str) -> Vec<&'static str> {
    let mut marked = Vec::new();
    for resource in RESOURCES.iter().map(|resource| resource.name.plural) {
        let stream = (resource == "loglines").then_some("/all/log?name=web-h-1");
        for query in QUERIES.into_iter().chain(stream) {
            for scope in ["", "namespaces/team/"] {
                let path = format!("{ROOT}/{scope}{resource}{}", query.replace("REVISION", revision));
                if user.get(&path).await.text().contains(&MARK.to_string()) {
                    marked.push(resource);
                }
            }
        }
    }
    marked.dedup();
    marked
}

/// Runs a pod that has the mark in its status, its log and its usage. Returns its last revision.
async fn run_marked_pod(admin: &User, kubelet: &Kubelet) -> String {
    let pod = run_pod(admin, "team", "web-h-1", "a").await;
    kubelet.add_line(&pod, &MARK.to_string());
    kubelet.add_usage(&pod, MARK);
    let status = json!({"status": {"message": MARK.to_string()}});
    let pod = admin
        .merge(&format!("{NAMESPACES}/team/pods/web-h-1/status"), status)
        .await;
    text(&pod["metadata"]["resourceVersion"]).to_owned()
}

async fn wait_for_marks(user: &User, revision: &str, expected: &[&str]) {
    let end = std::time::Instant::now() + harness::WAIT_MAX / 2;
    while marked_resources(user, revision).await != expected && std::time::Instant::now() < end {}
    assert_eq!(marked_resources(user, revision).await, expected);
}

#[tokio::test]
async fn the_next_owner_of_a_namespace_reads_nothing_of_the_last_one() {
    let cluster = start().await;
    let admin = cluster.admin();
    let kubelet = Kubelet::start(&admin, "a").await;
    create_namespace(&admin, "team").await;
    let first = user_with(&cluster, "team", "first", view_rule()).await;
    let revision = run_marked_pod(&admin, &kubelet).await;
    wait_for_marks(
        &first,
        &revision,
        &["changes", "loglines", "podusages", "searchresults"],
    )
    .await;

    // The pod ends in the second of the new `creationTimestamp`, so only revisions can tell the two owners apart.
    until("a second begins", async || {
        jiff::Timestamp::now().subsec_millisecond() < 200
    })
    .await;
    remove_pod(&admin, "team", "web-h-1").await;
    delete_namespace(&admin, "team").await;
    create_namespace(&admin, "team").await;
    let second = user_with(&cluster, "team", "second", view_rule()).await;
    shows(&second, "namespaces/team/summaries", "/count", &[]).await;
    assert_eq!(marked_resources(&second, &revision).await, [""; 0]);

    let pod = run_pod(&admin, "team", "web-h-1", "a").await;
    kubelet.add_line(&pod, "new");
    shows(&second, "namespaces/team/loglines", "/message", &["new"]).await;
    assert_eq!(marked_resources(&second, &revision).await, [""; 0]);
    assert_eq!(marked_resources(&admin, &revision).await, ["changes", "loglines"]);
}

#[tokio::test]
async fn the_right_to_one_pod_covers_neither_an_earlier_pod_nor_those_that_it_owns() {
    let cluster = start().await;
    let admin = cluster.admin();
    let kubelet = Kubelet::start(&admin, "a").await;
    create_namespace(&admin, "team").await;
    let rule =
        json!({"apiGroups": [""], "resources": ["pods", "pods/log"], "resourceNames": ["web-h-1"], "verbs": ["get"]});
    let user = user_with(&cluster, "team", "one", rule).await;
    let revision = run_marked_pod(&admin, &kubelet).await;
    wait_for_marks(&user, &revision, &["changes", "loglines"]).await;

    remove_pod(&admin, "team", "web-h-1").await;
    let driver = run_pod(&admin, "team", "web-h-1", "a").await;
    kubelet.add_line(&driver, "new");
    let mut executor = pod("executor", json!({}));
    executor["spec"]["nodeName"] = "a".into();
    executor["metadata"]["ownerReferences"] = json!([{"apiVersion": "v1", "kind": "Pod", "name": "web-h-1", "uid": driver["metadata"]["uid"], "controller": true}]);
    let executor = admin.create(&format!("{NAMESPACES}/team/pods"), executor).await;
    kubelet.add_line(&executor, &MARK.to_string());
    shows(&user, "namespaces/team/loglines?name=web-h-1", "/message", &["new"]).await;
    assert_eq!(marked_resources(&user, &revision).await, [""; 0]);
    let changes = "namespaces/team/changes?kind=pod&name=web-h-1&show=all";
    assert_eq!(rows(&user, changes, "/action").await, ["update", "create"]);
}
