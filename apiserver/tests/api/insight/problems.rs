//! Problems of nodes and of the control plane, and their way to receivers.

use super::*;
use http_body_util::BodyExt;
use std::time::Duration;
use tokio::sync::mpsc;

async fn set_conditions(admin: &User, conditions: &[(&str, &str)]) {
    let conditions = Value::from_iter(
        conditions
            .iter()
            .map(|(kind, status)| json!({"type": kind, "status": status})),
    );
    admin
        .merge("/api/v1/nodes/n/status", json!({"status": {"conditions": conditions}}))
        .await;
}

#[tokio::test]
async fn one_cause_is_one_problem_and_the_deepest_comes_first() {
    let c = start().await;
    let admin = c.admin();
    let is =
        async |expected: &[&str]| shows(&admin, "problems", "/severity /reason /object/name /podCount", expected).await;
    admin.create("/api/v1/nodes", named("Node", "n")).await;
    set_conditions(&admin, &[("Ready", "True"), ("DiskPressure", "False")]).await;
    for n in 0..50 {
        place(&admin, "default", &format!("w{}-h-{n}", n % 3), "n", ready()).await;
    }
    is(&[]).await;
    set_conditions(&admin, &[("Ready", "Unknown")]).await;
    is(&["critical NodeUnreachable n 50"]).await;
    set_conditions(&admin, &[("Ready", "False")]).await;
    is(&["critical NodeNotReady n 50"]).await;

    set_conditions(&admin, &[("Ready", "True"), ("DiskPressure", "True")]).await;
    place(
        &admin,
        "default",
        "w0-h-x",
        "n",
        json!({"phase": "Failed", "reason": "Evicted"}),
    )
    .await;
    let mut database = pod("db", json!({}));
    (database["spec"]["nodeName"], database["spec"]["volumes"]) = (
        "n".into(),
        json!([{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]),
    );
    let uid = admin.create(PODS, database).await["metadata"]["uid"].take();
    admin
        .merge(&format!("{PODS}/db/status"), json!({"status": ready()}))
        .await;
    let findings = json!([
        {"reason": "OfALaterVersion"},

        {"reason": "DiskFillingUp", "percent": 97},
        {"reason": "CertificateExpiring", "role": "client", "at": "2020-01-01T00:00:00Z"},
        {"reason": "VolumeFillingUp", "pod": uid, "volume": 0, "percent": 90, "inodes": false},
    ]);
    admin
        .merge(
            "/api/v1/nodes/n",
            json!({"metadata": {"annotations": {"insight.keelson.io/findings": findings.to_string()}}}),
        )
        .await;
    let webhook = json!({"name": "w.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
        "clientConfig": {"service": {"namespace": "default", "name": "gone"}}});
    admin
        .create(
            "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations",
            json!({"metadata": {"name": "w"}, "webhooks": [webhook]}),
        )
        .await;
    c.server.set_store_size(870, 1000);
    is(&[
        "critical WebhookUnavailable w 0",
        "critical NodeDiskPressure n 1",
        "critical CertificateExpiring n 0",
        "warning DatastoreFillingUp etcd-0 0",
        "warning VolumeFillingUp data 1",
    ])
    .await;
}

#[tokio::test]
async fn a_stalled_disk_is_a_problem_and_fails_only_the_readiness() {
    let cluster = start().await;
    let admin = cluster.admin();
    let stall = keelson_apiserver::endpoints::StoreTrouble::Stalled("the disk has stalled".to_owned());
    cluster.server.set_store_trouble(Some(stall));
    shows(&admin, "problems", "/reason", &["DatastoreStalled"]).await;
    assert_eq!(admin.get("/readyz").await.code, 500);
    assert_eq!(admin.get("/livez").await.code, 200);
    cluster.server.set_store_trouble(None);
    assert_eq!(admin.get("/readyz").await.code, 200);
}

/// Its URL, and the path and the body of each request.
pub(super) async fn receiver() -> (String, mpsc::UnboundedReceiver<(String, Value)>) {
    let (listener, (sender, posts)) = (
        tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap(),
        mpsc::unbounded_channel(),
    );
    let url = format!("http://{}", listener.local_addr().unwrap());
    let service = hyper::service::service_fn(move |request: http::Request<hyper::body::Incoming>| {
        let (sender, (head, body)) = (sender.clone(), request.into_parts());
        async move {
            let _ = sender.send((
                head.uri.path().to_owned(),
                serde_json::from_slice(&body.collect().await?.to_bytes()).unwrap(),
            ));
            Ok::<_, hyper::Error>(http::Response::new(String::new()))
        }
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(
                hyper::server::conn::http1::Builder::new()
                    .serve_connection(hyper_util::rt::TokioIo::new(stream), service.clone()),
            );
        }
    });
    (url, posts)
}

#[tokio::test]
async fn receivers_hear_of_a_problem_and_of_its_end_across_a_restart() {
    let ((manager, mut alerts), (webhook, mut posts)) = (receiver().await, receiver().await);
    let configure = |options: &mut Options| {
        (options.insight.alertmanagers, options.insight.webhooks) =
            (vec![manager.clone().into()], vec![webhook.clone().into()]);
        options.insight.notify_every = Duration::from_millis(50);
    };
    let c = start_with(tempfile::tempdir().unwrap(), configure).await;
    c.admin().create("/api/v1/nodes", named("Node", "n")).await;
    set_conditions(&c.admin(), &[("Ready", "Unknown")]).await;
    let mut next_alert = async || {
        let (path, sent) = harness::in_time(alerts.recv()).await.unwrap();
        assert_eq!(
            (&*path, text(&sent[0]["labels"]["alertname"])),
            ("/api/v2/alerts", "NodeUnreachable")
        );
        text(&sent[0]["endsAt"]).parse::<jiff::Timestamp>().unwrap() > jiff::Timestamp::now()
    };
    assert_eq!([next_alert().await, next_alert().await, next_alert().await], [true; 3]);
    let c = Cluster::start_in(c.stop().await).await;
    set_conditions(&c.admin(), &[("Ready", "True")]).await;
    let _c = start_with(c.stop().await, configure).await;
    harness::in_time(async { while next_alert().await {} }).await;
    for status in ["firing", "resolved"] {
        let (_, post) = harness::in_time(posts.recv()).await.unwrap();
        assert_eq!([&post["status"], &post["alerts"][0]["labels"]["name"]], [status, "n"]);
    }
}

#[tokio::test]
async fn pods_outside_the_ranges_are_one_problem_for_those_who_may_see_them() {
    let c = start_with(tempfile::tempdir().unwrap(), |options| {
        options.insight.pod_ranges = vec!["10.244.0.0/16".parse().unwrap()];
    })
    .await;
    let admin = c.admin();
    admin.create("/api/v1/nodes", named("Node", "n")).await;
    set_conditions(&admin, &[("Ready", "True")]).await;
    for namespace in ["team", "tidy"] {
        create_namespace(&admin, namespace).await;
    }
    for (namespace, name, ip) in [
        ("default", "private-h-1", "192.168.0.1"),
        ("team", "web-h-1", "192.168.0.2"),
        ("tidy", "inside-h-1", "10.244.0.3"),
        ("tidy", "other-h-1", "fd00::4"),
    ] {
        let mut status = ready();
        status["podIPs"] = json!([{"ip": ip}]);
        status["podIP"] = ip.into();
        place(&admin, namespace, name, "n", status).await;
    }
    let columns = "/reason /podCount /affected/0/name";
    shows(&admin, "problems", columns, &["PodAddressOutsideRanges 2 private"]).await;
    assert!(rows(&admin, "problems", "/message").await[0].contains("(10.244.0.0/16)"));
    shows(&admin, "namespaces/tidy/problems", columns, &[]).await;

    let tenant = user_with(&c, "team", "tenant", view_rule()).await;
    shows(&tenant, "problems", columns, &["PodAddressOutsideRanges 1 web"]).await;
    let message = rows(&tenant, "problems", "/message").await.remove(0);
    assert!(
        message.contains("192.168.0.2 to Pod team/web-h-1") && !message.contains("10.244"),
        "{message}"
    );
}
