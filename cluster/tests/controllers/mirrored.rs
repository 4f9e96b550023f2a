use crate::world::{World, from, until};
use k8s_openapi::api::core::v1::{Endpoints, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::{DeleteParams, ListParams, Patch, PatchParams};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn endpoints_written_by_hand_reach_slices() {
    let w = World::start().await;
    // A condition without a time is valid here, and must not stop the informers of Services.
    let timeless = Patch::Merge(json!({"status": {"conditions": [{"type": "Seen", "status": "True"}]}}));
    w.api::<Service>("default")
        .patch_status("kubernetes", &PatchParams::default(), &timeless)
        .await
        .unwrap();
    let service: Service = from(json!({"metadata": {"name": "db"}, "spec": {"ports": [{"port": 5432}]}}));
    w.api::<Service>("default").create(&service).await.unwrap();
    let endpoints = w.api::<Endpoints>("default");
    let subset = |ip: &str| json!([{"addresses": [{"ip": ip}], "ports": [{"port": 5432}]}]);
    let by_hand: Endpoints = from(json!({"metadata": {"name": "db"}, "subsets": subset("192.0.2.7")}));
    endpoints.create(&by_hand).await.unwrap();
    let slices = w.api::<EndpointSlice>("default");
    let addresses = |want: Vec<&'static str>| {
        let slices = slices.clone();
        async move {
            until(&format!("slices have {want:?}"), || async {
                let l = slices
                    .list(&ListParams::labels("kubernetes.io/service-name=db"))
                    .await
                    .unwrap();
                let all: Vec<String> = l
                    .items
                    .into_iter()
                    .flat_map(|s| s.endpoints)
                    .flat_map(|e| e.addresses)
                    .collect();
                (all == want).then_some(())
            })
            .await;
        }
    };
    addresses(vec!["192.0.2.7"]).await;
    let moved = Patch::Merge(json!({"subsets": subset("192.0.2.8")}));
    endpoints.patch("db", &PatchParams::default(), &moved).await.unwrap();
    addresses(vec!["192.0.2.8"]).await;
    endpoints.delete("db", &DeleteParams::default()).await.unwrap();
    addresses(vec![]).await;
    // The API server writes slices of its own for this one.
    let own = slices
        .list(&ListParams::labels("kubernetes.io/service-name=kubernetes"))
        .await
        .unwrap();
    assert_eq!(own.items.len(), 1);
    w.stop().await;
}
