use crate::world::{World, until};
use k8s_openapi::api::core::v1::{Endpoints, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::Patch;
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn endpoints_written_by_hand_reach_slices() {
    let w = World::start().await;
    // A condition without a time is valid here, and must not stop the informers of Services.
    let timeless = Patch::Merge(json!({"status": {"conditions": [{"type": "Seen", "status": "True"}]}}));
    w.objects::<Service>().patch_status("kubernetes", &timeless).await;
    let service = json!({"metadata": {"name": "db"}, "spec": {"ports": [{"port": 5432}]}});
    w.objects::<Service>().create(service).await;
    let endpoints = w.objects::<Endpoints>();
    let subset = |ip: &str| json!([{"addresses": [{"ip": ip}], "ports": [{"port": 5432}]}]);
    let by_hand = json!({"metadata": {"name": "db"}, "subsets": subset("192.0.2.7")});
    endpoints.create(by_hand).await;
    let slices = w.objects::<EndpointSlice>();
    let addresses = async |want: Vec<&str>| {
        until(&format!("slices have {want:?}"), || async {
            let found = slices.labelled("kubernetes.io/service-name=db").await;
            let all: Vec<String> = found
                .into_iter()
                .flat_map(|s| s.endpoints)
                .flat_map(|e| e.addresses)
                .collect();
            (all == want).then_some(())
        })
        .await;
    };
    addresses(vec!["192.0.2.7"]).await;
    endpoints.merge("db", json!({"subsets": subset("192.0.2.8")})).await;
    addresses(vec!["192.0.2.8"]).await;
    endpoints.delete("db").await;
    addresses(vec![]).await;
    // The API server writes slices of its own for this one.
    let own = slices.labelled("kubernetes.io/service-name=kubernetes").await;
    assert_eq!(own.len(), 1);
    w.stop().await;
}
