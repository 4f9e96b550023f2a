//! Lists and watches.
use super::harness::{Cluster, names};
use super::*;

async fn fill(admin: &harness::User, n: usize) -> Vec<String> {
    let names: Vec<String> = (0..n).map(|i| format!("cm-{i:02}")).collect();
    for name in &names {
        admin.create(CONFIG_MAPS, config_map(name, json!({"n": name}))).await;
    }
    names
}

#[tokio::test]
async fn a_list_in_pages_is_the_list() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let all = fill(&admin, 10).await;
    let path = format!("{CONFIG_MAPS}?labelSelector=!x&limit=4");
    let (mut got, mut token, mut pages) = (Vec::new(), String::new(), 0);
    loop {
        let page = admin.get(&format!("{path}&continue={token}")).await.ok();
        assert_eq!(page["kind"], "ConfigMapList");
        assert_eq!(page["apiVersion"], "v1");
        assert!(page["items"][0]["kind"].is_null());
        assert!(page["items"][0]["metadata"]["resourceVersion"].is_string());
        got.extend(names(&page).into_iter().map(str::to_owned));
        pages += 1;
        match page["metadata"]["continue"].as_str() {
            Some(t) => token = t.to_owned(),
            None => break,
        }
    }
    got.retain(|n| n.starts_with("cm-"));
    assert_eq!(got, all);
    assert!(pages >= 3);
    let first = admin.get(&format!("{CONFIG_MAPS}?limit=4")).await.ok();
    assert!(first["metadata"]["remainingItemCount"].as_i64().unwrap() >= 6);
}

#[tokio::test]
async fn a_watch_tells_what_happens() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let list = admin.get(PODS).await.ok();
    let rv = list["metadata"]["resourceVersion"].as_str().unwrap();
    let mut all = admin.watch(&format!("{PODS}?watch=true&resourceVersion={rv}")).await;
    let mut some = admin
        .watch(&format!("{PODS}?watch=1&resourceVersion={rv}&labelSelector=app%3Dx"))
        .await;
    let mut old = admin
        .watch(&format!("/api/v1/watch/namespaces/default/pods/a?resourceVersion={rv}"))
        .await;
    admin.create(PODS, pod("a", json!({"app": "x"}))).await;
    admin.create(PODS, pod("b", json!({"app": "y"}))).await;
    let relabel = json!({"metadata": {"labels": {"app": "y"}}});
    admin.merge(&format!("{PODS}/a"), relabel).await;
    admin.delete(&format!("{PODS}/a?gracePeriodSeconds=0")).await.ok();
    for expected in ["ADDED a", "ADDED b", "MODIFIED a", "MODIFIED a", "DELETED a"] {
        assert_eq!(all.told().await, expected);
    }
    for expected in ["ADDED a", "DELETED a"] {
        assert_eq!(some.told().await, expected);
    }
    for expected in ["ADDED a", "MODIFIED a", "MODIFIED a", "DELETED a"] {
        assert_eq!(old.told().await, expected);
    }
}

#[tokio::test]
async fn a_watch_list_ends_its_initial_events() {
    let c = Cluster::start().await;
    let admin = c.admin();
    admin.create(PODS, pod("a", json!({}))).await;
    let query = "watch=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
    let mut w = admin.watch(&format!("{PODS}?{query}")).await;
    assert_eq!(w.told().await, "ADDED a");
    let end = w.next().await;
    assert_eq!(end["type"], "BOOKMARK");
    assert_eq!(end["object"]["kind"], "Pod");
    assert_eq!(
        end["object"]["metadata"]["annotations"]["k8s.io/initial-events-end"],
        "true"
    );
    admin.create(PODS, pod("b", json!({}))).await;
    assert_eq!(w.told().await, "ADDED b");
    let wrong = admin.get(&format!("{PODS}?watch=true&sendInitialEvents=true")).await;
    assert_eq!(wrong.code, 422);
}

#[tokio::test]
async fn an_old_revision_is_gone() {
    let c = Cluster::start().await;
    let admin = c.admin();
    // The caches of pods are as old as the server: they would know.
    let mut w = admin
        .watch(&format!("{DEPLOYMENTS}?watch=true&resourceVersion=1"))
        .await;
    let e = w.next().await;
    assert_eq!(e["type"], "ERROR");
    assert_eq!(e["object"]["code"], 410);
    assert_eq!(e["object"]["reason"], "Expired");
    let message = admin
        .get(&format!("{PODS}?resourceVersion=999999999&resourceVersionMatch=Exact"))
        .await
        .refusal(504);
    assert!(
        message.starts_with("Timeout: Too large resource version: 999999999, current: "),
        "{message}"
    );
}

#[tokio::test]
async fn field_selectors() {
    let c = Cluster::start().await;
    let admin = c.admin();
    for (name, node) in [("a", "n1"), ("b", "n2")] {
        let mut p = pod(name, json!({}));
        p["spec"]["nodeName"] = node.into();
        admin.create(PODS, p).await;
    }
    let by = |s: &str| format!("/api/v1/pods?fieldSelector={}", s.replace('=', "%3D"));
    assert_eq!(names(&admin.get(&by("spec.nodeName=n1")).await.ok()), ["a"]);
    assert_eq!(names(&admin.get(&by("spec.nodeName!=n1")).await.ok()), ["b"]);
    assert_eq!(names(&admin.get(&by("metadata.name=b")).await.ok()), ["b"]);
    assert_eq!(names(&admin.get(&by("status.phase=Pending")).await.ok()), ["a", "b"]);
    let message = admin.get(&by("spec.what=1")).await.refusal(400);
    assert_eq!(message, "field label not supported: spec.what");
    let message = admin
        .get("/api/v1/configmaps?fieldSelector=data.k%3Dv")
        .await
        .refusal(400);
    assert_eq!(
        message,
        "\"data.k\" is not a known field selector: only \"metadata.name\", \"metadata.namespace\""
    );
}

#[tokio::test]
async fn events_are_one_kind_in_two_groups() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let made = admin
        .create(
            "/apis/events.k8s.io/v1/namespaces/default/events",
            json!({
                "apiVersion": "events.k8s.io/v1", "kind": "Event", "metadata": {"name": "e"},
                "eventTime": "2026-01-02T03:04:05.000006Z", "action": "Bind", "reason": "Scheduled", "type": "Normal",
                "note": "hello", "reportingController": "sched", "reportingInstance": "sched-1",
                "regarding": {"kind": "Pod", "name": "a", "namespace": "default"},
            }),
        )
        .await;
    assert_eq!(made["note"], "hello");
    let core = admin.get("/api/v1/namespaces/default/events/e").await.ok();
    assert_eq!(core["message"], "hello");
    assert_eq!(core["involvedObject"]["name"], "a");
    assert_eq!(core["reportingComponent"], "sched");
    let selector = "fieldSelector=involvedObject.name%3Da,source%3Dsched";
    let selected = format!("/api/v1/namespaces/default/events?{selector}");
    assert_eq!(names(&admin.get(&selected).await.ok()), ["e"]);
    let list = admin.get("/apis/events.k8s.io/v1/events").await.ok();
    assert_eq!(list["kind"], "EventList");
    assert_eq!(list["items"][0]["regarding"]["name"], "a");
}
