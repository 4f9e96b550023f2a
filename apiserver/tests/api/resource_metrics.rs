//! The server's own `metrics.k8s.io`, over a kubelet that the test plays.
use super::harness::{Cluster, Store, TABLE, User, names, until};
use super::*;
use http::Response;
use keelson_client::transport::full;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const METRICS: &str = "/apis/metrics.k8s.io/v1beta1";
const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";

pub async fn start() -> Cluster {
    Cluster::start_with(tempfile::tempdir().unwrap(), Store::Embedded, |options| {
        options.kubelet.serves_resource_metrics = true;
        options.kubelet.ca = None;
    })
    .await
}

/// Each reading is ten seconds after the one before: the node uses two cores, and each pod half of one.
fn reading(n: u64) -> String {
    let at = 1_700_000_000_000 + n * 10_000;
    let mut text = format!(
        "node_cpu_usage_seconds_total {} {at}\nnode_memory_working_set_bytes 4096 {at}\n",
        n * 20
    );
    for pod in ["web", "db", "ended"] {
        let labels = format!(r#"{{container="c",namespace="default",pod="{pod}"}}"#);
        text += &format!("container_cpu_usage_seconds_total{labels} {} {at}\n", n * 5);
        text += &format!("container_memory_working_set_bytes{labels} 1024 {at}\n");
    }
    text
}

/// Returns its port, and counts the readings.
pub async fn kubelet(readings: Arc<AtomicU64>) -> u16 {
    let key = rcgen::KeyPair::generate().unwrap();
    let cert = rcgen::CertificateParams::default().self_signed(&key).unwrap();
    let tls = https::acceptor(&cert.pem(), &key.serialize_pem(), None);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    https::serve(listener, tls, move || {
        let n = readings.fetch_add(1, Ordering::Relaxed);
        hyper::service::service_fn(move |_| async move { Ok(Response::new(full(reading(n)))) })
    });
    port
}

#[tokio::test]
async fn usage_is_read_from_kubelets_on_request() {
    let c = start().await;
    let (admin, readings) = (c.admin(), Arc::new(AtomicU64::new(0)));
    let reachable = json!({"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": kubelet(readings.clone()).await}}});
    for (name, status) in [("up", reachable), ("down", json!({}))] {
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "status": status});
        admin.create("/api/v1/nodes", node).await;
    }
    for (name, node, phase) in [
        ("web", "up", "Running"),
        ("db", "up", "Running"),
        ("ended", "up", "Failed"),
        ("lost", "down", "Running"),
    ] {
        let mut pod = pod(name, json!({"app": name}));
        pod["spec"]["nodeName"] = node.into();
        admin.create(PODS, pod).await;
        admin
            .merge(&format!("{PODS}/{name}/status"), json!({"status": {"phase": phase}}))
            .await;
    }
    assert_eq!(
        admin.get(METRICS).await.ok()["resources"][1]["verbs"],
        json!(["get", "list"])
    );
    assert_eq!(readings.load(Ordering::Relaxed), 0);

    let get = async |path: &str| admin.get(&format!("{METRICS}/{path}")).await;
    for (path, expected) in [
        ("nodes", "up"),
        ("pods", "db web"),
        ("pods?labelSelector=app%3Dweb", "web"),
        ("namespaces/default/pods?fieldSelector=metadata.name%3Ddb", "db"),
        ("namespaces/kube-system/pods", ""),
    ] {
        let list = get(path).await.ok();
        assert_eq!(names(&list).join(" "), expected, "{path}");
    }
    let web = get("namespaces/default/pods/web").await.ok();
    assert_eq!(
        web["containers"],
        json!([{"name": "c", "usage": {"cpu": "500m", "memory": "1Ki"}}])
    );
    assert_eq!([&web["kind"], &web["metadata"]["labels"]["app"]], ["PodMetrics", "web"]);
    let table = admin.get_as(&format!("{METRICS}/nodes/up"), TABLE).await.ok();
    assert_eq!(table["rows"][0]["cells"], json!(["up", "2", "4Ki", "10s"]));

    for (path, code) in [
        ("nodes/down", 404),
        ("pods/web", 404),
        ("services", 404),
        ("pods?watch=true", 405),
        ("pods?fieldSelector=spec.nodeName%3Dup", 400),
    ] {
        assert_eq!(get(path).await.code, code, "{path}");
    }
    let jane = c.user("jane", &["system:authenticated"]);
    assert_eq!(jane.get(&format!("{METRICS}/pods")).await.code, 403);
}

#[tokio::test]
async fn an_api_service_takes_over_until_it_is_deleted() {
    let c = start().await;
    let admin = c.admin();
    let code = async || {
        // A consistent list returns when the server has seen all APIServices.
        admin.get(API_SERVICES).await.ok();
        admin.get(&format!("{METRICS}/nodes")).await.code
    };
    assert_eq!(code().await, 200);
    let service = json!({"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService",
        "metadata": {"name": "v1beta1.metrics.k8s.io"},
        "spec": {"group": "metrics.k8s.io", "version": "v1beta1", "groupPriorityMinimum": 100, "versionPriority": 100,
            "service": {"namespace": "kube-system", "name": "metrics-server"}}});
    admin.create(API_SERVICES, service).await;
    assert_eq!(code().await, 503, "its Service does not exist");
    let group = admin.get("/apis/metrics.k8s.io").await.ok();
    assert_eq!(group["versions"].as_array().unwrap().len(), 1);
    admin
        .delete(&format!("{API_SERVICES}/v1beta1.metrics.k8s.io"))
        .await
        .ok();
    assert_eq!(code().await, 200);
}

const API_SERVICE: &str = "/apis/apiregistration.k8s.io/v1/apiservices/v1beta1.metrics.k8s.io";

async fn wait_for_placeholder(admin: &User) {
    until("the placeholder", async || {
        let response = admin.get(API_SERVICE).await;
        response.code == 200 && response.ok()["status"]["conditions"][0]["reason"] == "Local"
    })
    .await;
}

#[tokio::test]
async fn the_placeholder_is_available_and_makes_way_for_installers() {
    let c = start().await;
    let admin = c.admin();
    let placeholder = admin.get(API_SERVICE).await.ok();
    let condition = &placeholder["status"]["conditions"][0];
    assert_eq!(
        (&condition["type"], &condition["status"]),
        (&json!("Available"), &json!("True"))
    );
    let code_for_helm = async || {
        let headers = [("user-agent", "Helm/4.2.0")];
        admin
            .send(http::Method::GET, API_SERVICE, &headers, Vec::new())
            .await
            .code
    };
    assert_eq!(code_for_helm().await, 404);
    let headers = [("user-agent", "Helm/4.2.0")];
    let listed = admin.send(http::Method::GET, API_SERVICES, &headers, Vec::new()).await;
    assert!(!names(&listed.ok()).contains(&"v1beta1.metrics.k8s.io"));

    // This is what `kubectl apply` sends.
    let service = json!({"namespace": "kube-system", "name": "metrics-server"});
    admin.merge(API_SERVICE, json!({"spec": {"service": service}})).await;
    until("the end of the label", async || {
        !admin.get(API_SERVICE).await.ok()["metadata"]["labels"]["keelson.io/placeholder"].is_string()
    })
    .await;
    assert_eq!(admin.get(&format!("{METRICS}/nodes")).await.code, 503);
    assert_eq!(code_for_helm().await, 200);
    let mut second = admin.get(API_SERVICE).await.ok();
    second["metadata"] = json!({"name": "v1beta1.metrics.k8s.io"});
    assert_eq!(admin.post(API_SERVICES, second.clone()).await.code, 409);

    admin.delete(API_SERVICE).await.ok();
    wait_for_placeholder(&admin).await;
    let dry_run = format!("{API_SERVICES}?dryRun=All");
    assert_eq!(admin.post(&dry_run, second).await.code, 201);
}

#[tokio::test]
async fn the_kinds_are_in_the_openapi_documents() {
    let c = start().await;
    let admin = c.admin();
    let index = admin.get("/openapi/v3").await.ok();
    let url = &index["paths"]["apis/metrics.k8s.io/v1beta1"]["serverRelativeURL"];
    let version_3 = admin.get(url.as_str().unwrap()).await.ok();
    let version_2 = admin.get("/openapi/v2").await.ok();
    for (document, models) in [
        (&version_3, &version_3["components"]["schemas"]),
        (&version_2, &version_2["definitions"]),
    ] {
        let pods = &document["paths"][format!("{METRICS}/pods")];
        assert_eq!(pods["get"]["x-kubernetes-group-version-kind"]["kind"], "PodMetrics");
        assert!(document["paths"][format!("{METRICS}/nodes")]["post"].is_null());
        let model = &models["io.k8s.metrics.v1beta1.PodMetrics"];
        assert_eq!(model["properties"]["containers"]["type"], "array");
    }
}
