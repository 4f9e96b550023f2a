//! Addresses stay current while a finalizer holds a deleted Service, Endpoints object or slice.
use crate::plain::{delete, get, patch, post, shows};
use crate::world::{World, until};
use k8s_openapi::api::core::v1::ServiceAccount;
use keelson_machinery::tree::{items, text};
use serde_json::{Value, json};

const CORE: &str = "/api/v1/namespaces/default";
const SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";

fn held() -> Value {
    json!({"metadata": {"finalizers": ["example.com/hold"]}})
}

/// Waits for a live slice of `web` that begins with `address`, and returns its path.
async fn slice_with(w: &World, address: Option<&str>) -> String {
    until(&format!("a slice with {address:?}"), || async {
        let list = get(w, &format!("{SLICES}?labelSelector=kubernetes.io/service-name=web")).await;
        let mut live = items(&list["items"])
            .iter()
            .filter(|s| s["metadata"]["deletionTimestamp"].is_null());
        let slice = live.find(|s| s["endpoints"][0]["addresses"][0].as_str() == address)?;
        Some(format!("{SLICES}/{}", text(&slice["metadata"]["name"])))
    })
    .await
}

async fn add_pod(w: &World, ip: &str) {
    let pod = json!({"metadata": {"name": "p", "labels": {"app": "web"}},
        "spec": {"containers": [{"name": "c", "image": "v1"}]}});
    post(w, &format!("{CORE}/pods"), pod).await;
    patch(
        w,
        &format!("{CORE}/pods/p/status"),
        json!({"status": {"podIP": ip, "podIPs": [{"ip": ip}]}}),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_held_service_follows_its_pods() {
    let world = World::start().await;
    let w = &world;
    w.objects::<ServiceAccount>().await_present("default").await;
    let service = json!({"metadata": {"name": "web"}, "spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]}});
    post(w, &format!("{CORE}/services"), service).await;
    // The controller deletes this empty slice, and must not wait until it is gone.
    patch(w, &slice_with(w, None).await, held()).await;
    add_pod(w, "10.0.0.1").await;
    slice_with(w, Some("10.0.0.1")).await;
    patch(w, &format!("{CORE}/services/web"), held()).await;
    delete(w, &format!("{CORE}/services/web")).await;
    delete(w, &format!("{CORE}/pods/p")).await;
    slice_with(w, None).await;
    add_pod(w, "10.0.0.2").await;
    slice_with(w, Some("10.0.0.2")).await;
    shows(
        w,
        &format!("{CORE}/endpoints/web"),
        "/subsets/0/notReadyAddresses/0/ip",
        json!("10.0.0.2"),
    )
    .await;
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn held_endpoints_are_mirrored() {
    let world = World::start().await;
    let w = &world;
    let endpoints = |ip, port| json!({"metadata": {"name": "web"}, "subsets": [{"addresses": [{"ip": ip}], "ports": [{"port": port}]}]});
    post(
        w,
        &format!("{CORE}/services"),
        json!({"metadata": {"name": "web"}, "spec": {"ports": [{"port": 80}]}}),
    )
    .await;
    post(w, &format!("{CORE}/endpoints"), endpoints("10.0.0.1", 80)).await;
    let (slice, path) = (slice_with(w, Some("10.0.0.1")).await, format!("{CORE}/endpoints/web"));
    patch(w, &path, held()).await;
    delete(w, &path).await;
    patch(w, &path, endpoints("10.0.0.2", 81)).await;
    assert_eq!(slice_with(w, Some("10.0.0.2")).await, slice);
    world.stop().await;
}
