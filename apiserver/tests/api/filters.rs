//! Audit events, pod security and the default flow control objects, compared with one kube-apiserver.
use super::audit::{self, events};
use super::harness::{JSON, PROTOBUF, User, until};
use super::peer::Peer;
use super::*;
use http::Method;
use std::path::Path;

/// Hides what differs between any two servers.
fn normalize(value: &mut Value) {
    const VARYING: [&str; 5] = [
        "uid",
        "resourceVersion",
        "creationTimestamp",
        "requestReceivedTimestamp",
        "stageTimestamp",
    ];
    // Upstream shows these options in its internal version.
    if value["kind"] == "DeleteOptions" {
        value["apiVersion"].take();
    }
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|key, _| !key.contains("latency.k8s.io") && key != "extra");
        for (key, field) in fields.iter_mut() {
            if VARYING.contains(&key.as_str()) {
                *field = "…".into();
            }
            normalize(field);
        }
    }
    value.as_array_mut().into_iter().flatten().for_each(normalize);
}

async fn audited(admin: &User, log: &Path) -> Vec<Value> {
    let at = pod_security::namespace(admin, "audited", &[("audit", "restricted")]).await;
    let (map, none, plain) = (format!("{CONFIG_MAPS}/a"), Value::Null, ("accept", JSON));
    let merge = ("content-type", "application/merge-patch+json");
    let requests = [
        ("POST", CONFIG_MAPS, plain, config_map("a", json!({"k": "1\n"}))),
        ("POST", CONFIG_MAPS, plain, config_map("a", json!({}))),
        ("GET", &map, ("accept", PROTOBUF), none.clone()),
        ("GET", &map, ("accept", "application/yaml"), none.clone()),
        (
            "GET",
            &format!("{CONFIG_MAPS}?labelSelector=!x"),
            ("accept", PROTOBUF),
            none.clone(),
        ),
        (
            "GET",
            &format!("{CONFIG_MAPS}?watch=1&timeoutSeconds=1"),
            plain,
            none.clone(),
        ),
        ("GET", &format!("{CONFIG_MAPS}/quiet"), plain, none.clone()),
        ("PATCH", &map, merge, json!({"data": {"k": null}})),
        ("DELETE", &map, ("impersonate-user", "jane"), none.clone()),
        (
            "DELETE",
            &map,
            plain,
            json!({"kind": "DeleteOptions", "apiVersion": "v1", "gracePeriodSeconds": 0}),
        ),
        (
            "POST",
            &format!("{at}/secrets"),
            plain,
            json!({"metadata": {"name": "a"}, "data": {"a": "YQ=="}}),
        ),
        ("POST", &format!("{at}/pods"), plain, pod("a", json!({}))),
        ("GET", &format!("{at}/pods/a/status"), plain, none.clone()),
        ("POST", DEPLOYMENTS, plain, deployment("a", 1)),
        (
            "PATCH",
            &format!("{DEPLOYMENTS}/a/scale"),
            merge,
            json!({"spec": {"replicas": 2}}),
        ),
        ("GET", "/version", ("x-forwarded-for", "192.0.2.7, nonsense"), none),
    ];
    for (n, (method, path, header, body)) in requests.into_iter().enumerate() {
        let id = format!("test-{n:02}");
        let mut headers = vec![header, ("audit-id", &id), ("user-agent", "test")];
        headers.extend((header != merge).then_some(("content-type", JSON)));
        let body = if body.is_null() {
            Vec::new()
        } else {
            body.to_string().into()
        };
        let answer = admin
            .send(method.parse::<Method>().unwrap(), path, &headers, body)
            .await;
        assert_eq!(answer.headers["audit-id"], id);
    }
    let ours = || Vec::from_iter(events(log).into_iter().filter(|event| event["userAgent"] == "test"));
    until("all events", async || ours().len() >= 27).await;
    let mut all = ours();
    all.sort_by_key(|event| event["auditID"].to_string());
    all.iter_mut().for_each(normalize);
    all
}

async fn observe(admin: &User, log: &Path) -> Vec<Value> {
    let parts = [
        fairness::defaults(admin).await,
        pod_security::verdicts(admin).await,
        pod_security::tightening(admin).await,
        audited(admin, log).await,
    ];
    parts.concat()
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
async fn the_filters_act_as_those_of_the_stock_server() {
    let c = audit::start(|options, dir| options.log = Some(audit::log(dir))).await;
    let [policy, our_log, their_log] =
        ["policy.yaml", "logs/audit.log", "stock.log"].map(|name| c.dir.path().join(name));
    let flags = [
        format!("--audit-policy-file={}", policy.display()),
        format!("--audit-log-path={}", their_log.display()),
    ];
    let (peer, admin) = (Peer::start_with(&c, &flags).await, c.admin());
    let (ours, theirs) = tokio::join!(observe(&admin, &our_log), observe(&peer.admin, &their_log));
    let different = ours.iter().zip(&theirs).filter(|(ours, theirs)| ours != theirs);
    let different: Vec<_> = different
        .map(|(ours, theirs)| format!("ours   {ours}\ntheirs {theirs}"))
        .collect();
    assert!(different.is_empty(), "\n{}", different.join("\n"));
    assert_eq!(ours.len(), theirs.len());
}
