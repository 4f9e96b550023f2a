//! One event through both of its APIs.
use super::harness::Cluster;
use super::*;

#[tokio::test]
async fn an_event_is_selected_patched_and_deleted_through_either_api() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let (core, new) = (
        "/api/v1/namespaces/default/events",
        "/apis/events.k8s.io/v1/namespaces/default/events",
    );
    let event = json!({
        "metadata": {"name": "a", "labels": {"set": "1"}}, "regarding": {"namespace": "default"},
        "eventTime": "2020-01-01T00:00:00.000000Z", "note": "n", "action": "Do", "reason": "Test", "type": "Normal",
        "reportingController": "tester", "reportingInstance": "one",
    });
    let mut expected = admin.create(new, event).await;
    for (path, field, note) in [(core, "source", "message"), (new, "reportingController", "note")] {
        assert_eq!(
            admin.get(&format!("{path}?fieldSelector={field}=tester")).await.ok()["items"][0][note],
            "n"
        );
    }
    expected["series"] = json!({"count": 2, "lastObservedTime": "2020-01-01T00:00:01.000000Z"});
    let one = format!("{new}/a");
    let patched = admin
        .patch(&one, "strategic-merge", json!({"series": expected["series"]}))
        .await
        .ok();
    expected["metadata"] = patched["metadata"].clone();
    assert_eq!(patched, expected);
    expected["series"]["count"] = 100.into();
    assert_eq!(admin.put(&one, expected).await.ok()["series"]["count"], 100);
    admin.delete(&format!("{new}?labelSelector=set=1")).await.ok();
    assert_eq!(admin.get(&format!("{core}/a")).await.code, 404);
}
