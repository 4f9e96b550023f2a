//! What the controller writes, and what it leaves alone.
use super::*;
use crate::common::rig::Rig;
use crate::common::trigger_time::ANNOTATION;
use serde_json::{Value, json};

const CREATED: &str = "2026-03-04T05:06:07Z";

fn named(namespace: &str, name: &str) -> Value {
    json!({"metadata": {"name": name, "namespace": namespace, "creationTimestamp": CREATED}})
}

fn selecting(namespace: &str, name: &str) -> Value {
    let mut service = named(namespace, name);
    service["spec"] = json!({"selector": {"app": name}});
    service
}

#[tokio::test]
async fn only_the_controllers_own_endpoints_are_deleted() {
    let rig = Rig::new(Default::default());
    rig.put("endpoints", named("d", "election"));
    rig.put("endpoints", named("d", "db"));
    rig.put("services", named("d", "db"));
    rig.put("services", selecting("d", "web"));
    tokio::spawn(run(rig.ctx.clone()));
    let created = rig.written("POST", "/endpoints").await;
    assert_eq!(created["metadata"]["annotations"][ANNOTATION], CREATED);
    rig.remove("services", named("d", "db"));
    rig.put("endpoints", created);
    rig.remove("services", selecting("d", "web"));
    rig.written("DELETE", "/endpoints/web").await;
    assert!(
        !rig.other_writes()
            .iter()
            .any(|line| line.ends_with("/db") || line.ends_with("/election"))
    );
}

#[tokio::test]
async fn a_refused_write_is_reported_unless_the_namespace_is_being_deleted() {
    for (exists, reason) in [(false, "FailedToCreateEndpoint"), (true, "FailedToUpdateEndpoint")] {
        let rig = Rig::new(Default::default());
        rig.refuse("/ending/endpoints", "NamespaceTerminating");
        rig.refuse("/d/endpoints", "");
        rig.put("services", selecting("ending", "web"));
        if exists {
            rig.put("endpoints", named("d", "web"));
        }
        tokio::spawn(run(rig.ctx.clone()));
        rig.written("POST", "/ending/endpoints").await;
        rig.put("services", selecting("d", "web"));
        assert_eq!(rig.event(reason).await["involvedObject"]["namespace"], "d");
    }
}
