//! The scheduler calls extenders over TLS.
use crate::volume_binding::NODE;
use crate::world::World;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use keelson_client::Client;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The pod's annotations say what the extender answers.
async fn answer(request: http::Request<Incoming>, api: Client) -> http::Result<http::Response<String>> {
    let (head, body) = request.into_parts();
    let args: Value = serde_json::from_slice(&body.collect().await.unwrap().to_bytes()).unwrap();
    let wish = &args["Pod"]["metadata"]["annotations"]["wish"];
    let answer = match head.uri.path() {
        "/v1/filter" if wish == "none" => json!({"failedNodes": {"a": "too hot", "b": "too hot"}}),
        "/v1/filter" if wish == "error" => json!({"Error": "out of order"}),
        "/v1/filter" if wish == "silence" => std::future::pending().await,
        "/v1/filter" => json!({"Nodes": args["Nodes"], "nodenames": args["NodeNames"]}),
        "/v1/prioritize" => json!([{"host": wish, "score": 10}]),
        "/v1/preempt" => {
            let node = wish.as_str().unwrap();
            json!({"NodeNameToMetaVictims": {node: args["NodeNameToMetaVictims"][node]}})
        }
        "/v1/bind" => {
            let path = format!(
                "/api/v1/namespaces/default/pods/{}/binding",
                args["PodName"].as_str().unwrap()
            );
            let binding = json!({"target": {"name": args["Node"]},
                "metadata": {"name": args["PodName"], "uid": args["PodUID"], "annotations": {"by": "extender"}}});
            api.json(http::Method::POST, &path, Some(binding.to_string().into()))
                .await
                .unwrap()
        }
        _ => return http::Response::builder().status(404).body(String::new()),
    };
    Ok(http::Response::new(answer.to_string()))
}

/// Serves the extenders, and runs a second scheduler that calls them.
async fn extend(w: &World, mut extenders: Value) -> DropGuard {
    let identity = rcgen::generate_simple_self_signed(["extender.test".to_owned()]).unwrap();
    let key = identity.signing_key.serialize_der().try_into().unwrap();
    let tls = rustls::ServerConfig::builder()
        .with_no_client_auth()
        .with_single_cert(vec![identity.cert.der().clone()], key);
    let (tls, api) = (tokio_rustls::TlsAcceptor::from(Arc::new(tls.unwrap())), w.admin.clone());
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let [ca, path] = ["ca.crt", "config.json"].map(|name| dir.path().join(name));
    std::fs::write(&ca, identity.cert.pem()).unwrap();
    for extender in extenders.as_array_mut().unwrap() {
        extender["urlPrefix"] = format!("https://{}/v1/", listener.local_addr().unwrap()).into();
        extender["tlsConfig"] = json!({"caFile": ca, "serverName": "extender.test"});
    }
    tokio::spawn(async move {
        loop {
            let Ok(socket) = tls.accept(listener.accept().await.unwrap().0).await else {
                continue;
            };
            let (socket, api) = (hyper_util::rt::TokioIo::new(socket), api.clone());
            let service = hyper::service::service_fn(move |request| answer(request, api.clone()));
            tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(socket, service));
        }
    });
    let config = json!({"apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration",
        "leaderElection": {"leaderElect": false}, "profiles": [{"schedulerName": "extended"}], "extenders": extenders});
    std::fs::write(&path, config.to_string()).unwrap();
    let options = keelson_scheduler::Options {
        config: Some(path),
        ..Default::default()
    };
    let stop = CancellationToken::new();
    let scheduler = keelson_scheduler::run(options, w.admin.clone(), stop.clone());
    tokio::spawn(async move { (scheduler.await.unwrap(), dir) });
    w.core("serviceaccounts").await_set("default", "/metadata").await;
    stop.drop_guard()
}

fn pod(wish: &str, resource: &str) -> Value {
    json!({"metadata": {"annotations": {"wish": wish}}, "spec": {"schedulerName": "extended",
        "containers": [{"name": "c", "image": "i", "resources": {"limits": {resource: "3"}}}]}})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_extender_filters_ranks_and_binds_the_pods_that_ask_for_its_resource() {
    let w = World::with_two_zones().await;
    let managed = |name| json!([{"name": name, "ignoredByScheduler": true}]);
    let extenders = json!([
        {"filterVerb": "missing", "ignorable": true},
        {"filterVerb": "filter", "httpTimeout": "50ms", "managedResources": managed("example.com/slow")},
        {"filterVerb": "filter", "prioritizeVerb": "prioritize", "weight": 5, "bindVerb": "bind", "httpTimeout": "1m",
            "managedResources": managed("example.com/fpga")},
    ]);
    let (_scheduler, pods) = (extend(&w, extenders).await, w.core("pods"));
    for name in ["b1", "b2", "b3", "a1"] {
        pods.create(name, pod(&name[..1], "example.com/fpga")).await;
        assert_eq!(pods.await_set(name, NODE).await, name[..1]);
        assert_eq!(pods.get(name, "/metadata/annotations/by").await, "extender");
    }
    for (wish, resource, why) in [
        ("none", "example.com/fpga", "0/2 nodes are available: 2 too hot."),
        ("error", "example.com/fpga", "out of order"),
        ("silence", "example.com/slow", "context deadline exceeded"),
    ] {
        pods.create(wish, pod(wish, resource)).await;
        w.await_unscheduled(wish, why).await;
    }
    pods.create("plain", pod("none", "cpu")).await;
    pods.await_set("plain", NODE).await;
    assert_eq!(pods.get("plain", "/metadata/annotations/by").await, Value::Null);
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_extender_chooses_where_to_preempt() {
    let w = World::with_two_zones().await;
    let pods = w.core("pods");
    // By itself the scheduler would evict the pod without a priority, on `a`.
    for (name, node, class) in [
        ("a", "a", ""),
        ("b", "b", "system-cluster-critical"),
        ("new", "", "system-node-critical"),
    ] {
        w.core("serviceaccounts").await_set("default", "/metadata").await;
        let mut pod = pod("b", "cpu");
        pod["spec"]["nodeName"] = node.into();
        pod["spec"]["priorityClassName"] = class.into();
        pods.create(name, pod).await;
    }
    let extenders = json!([{"filterVerb": "filter", "preemptVerb": "preempt", "nodeCacheCapable": true}]);
    let _scheduler = extend(&w, extenders).await;
    assert_eq!(pods.await_set("new", NODE).await, "b");
    assert_eq!(pods.get("a", NODE).await, "a");
    w.stop().await;
}
