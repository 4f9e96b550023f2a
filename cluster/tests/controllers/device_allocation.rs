//! The scheduler allocates devices for ResourceClaims.
use crate::rest::Collection;
use crate::volume_binding::NODE;
use crate::world::World;
use serde_json::{Value, json};
use std::collections::HashSet;

const DRIVER: &str = "gpu.example.com";
const CLAIMS: &str = "namespaces/default/resourceclaims";
const DEVICE: &str = "/status/allocation/devices/results/0/device";

pub fn resources(w: &World, path: &str) -> Collection {
    w.collection(&format!("resource.k8s.io/v1/{path}"))
}

fn opaque(from: &str) -> Value {
    json!({"driver": DRIVER, "parameters": {"from": from}})
}

/// The class `gpu` selects all devices but the first.
async fn world() -> World {
    let w = World::with_two_zones().await;
    let selector = json!({"cel": {"expression": format!("device.attributes['{DRIVER}'].index > 0")}});
    let class = json!({"spec": {"selectors": [selector], "config": [{"opaque": opaque("class")}]}});
    resources(&w, "deviceclasses").create("gpu", class).await;
    w
}

/// Puts four devices on the node `b`.
async fn publish(w: &World) {
    let devices = [0, 1, 2, 3].map(|n| json!({"name": format!("d{n}"), "attributes": {"index": {"int": n}}}));
    let slice = json!({"spec": {"driver": DRIVER, "nodeName": "b", "devices": devices,
        "pool": {"name": "b", "generation": 1, "resourceSliceCount": 1}}});
    resources(w, "resourceslices").create("b", slice).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_device_goes_to_one_claim_at_a_time() {
    let w = world().await;
    let pods = w.core("pods");
    let request = json!({"name": "r", "exactly": {"deviceClassName": "gpu"}});
    let template = json!({"spec": {"spec": {"devices": {"requests": [request]}}}});
    resources(&w, "namespaces/default/resourceclaimtemplates")
        .create("one", template)
        .await;
    let create_waiting = async |name| {
        w.create_pod(
            name,
            json!({"resourceClaims": [{"name": "c", "resourceClaimTemplateName": "one"}]}),
        )
        .await;
        w.await_unscheduled(name, "2 cannot allocate all claims. still not schedulable")
            .await;
    };
    let device_of = async |name| {
        assert_eq!(pods.await_set(name, NODE).await, "b");
        let claim = pods
            .get(name, "/status/resourceClaimStatuses/0/resourceClaimName")
            .await;
        resources(&w, CLAIMS).get(claim.as_str().unwrap(), DEVICE).await
    };
    for name in ["p", "q", "r"] {
        create_waiting(name).await;
    }
    publish(&w).await;
    let devices = [device_of("p").await, device_of("q").await, device_of("r").await];
    assert_eq!(
        HashSet::from(devices.clone()),
        ["d1", "d2", "d3"].map(Value::from).into()
    );
    create_waiting("heir").await;
    pods.delete("q").await;
    assert_eq!(device_of("heir").await, devices[1]);
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pods_share_a_claim_that_is_moved_to_where_they_fit() {
    let w = world().await;
    publish(&w).await;
    let claims = resources(&w, CLAIMS);
    let alternatives =
        [("many", 4), ("few", 2)].map(|(name, n)| json!({"name": name, "deviceClassName": "gpu", "count": n}));
    let config = ["r/many", "r/few"].map(|name| json!({"requests": [name], "opaque": opaque(name)}));
    let devices = json!({"requests": [{"name": "r", "firstAvailable": alternatives}], "config": config});
    claims.create("shared", json!({"spec": {"devices": devices}})).await;
    let on = |node| json!({"nodeSelectorTerms": [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}]});
    claims
        .patch(
            "shared/status",
            json!({"status": {"allocation": {"nodeSelector": on("gone")}}}),
        )
        .await;
    for name in ["p", "q", "r"] {
        w.create_pod(
            name,
            json!({"resourceClaims": [{"name": "c", "resourceClaimName": "shared"}]}),
        )
        .await;
    }
    for name in ["p", "q", "r"] {
        assert_eq!(w.core("pods").await_set(name, NODE).await, "b");
    }
    let claim = claims.get("shared", "").await;
    assert_eq!(
        claim["metadata"]["finalizers"],
        json!(["resource.kubernetes.io/delete-protection"])
    );
    assert_eq!(claim["status"]["reservedFor"].as_array().unwrap().len(), 3);
    let results = ["d1", "d2"].map(|name| json!({"request": "r/few", "driver": DRIVER, "pool": "b", "device": name}));
    let config = [("FromClass", "class"), ("FromClaim", "r/few")]
        .map(|(source, from)| json!({"source": source, "requests": ["r/few"], "opaque": opaque(from)}));
    assert_eq!(
        claim["status"]["allocation"],
        json!({"nodeSelector": on("b"), "devices": {"results": results, "config": config}})
    );
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn taints_keep_claims_off_devices_and_evict_their_pods() {
    let world = World::newest().await;
    world.node("b").await;
    resources(&world, "deviceclasses")
        .create("gpu", json!({"spec": {}}))
        .await;
    let rules = resources(&world, "devicetaintrules");
    let pods = world.core("pods");
    let rule = |effect| json!({"spec": {"deviceSelector": {"pool": "b"}, "taint": {"key": "hot", "effect": effect}}});
    rules.create("hot", rule("NoSchedule")).await;
    rules.await_set("hot", "/status/conditions").await;
    publish(&world).await;
    for (name, key) in [("tolerant", "hot"), ("plain", "other")] {
        let tolerations =
            ["NoSchedule", "NoExecute"].map(|effect| json!({"key": key, "operator": "Exists", "effect": effect}));
        let request = json!({"name": "r", "exactly": {"deviceClassName": "gpu", "tolerations": tolerations}});
        resources(&world, CLAIMS)
            .create(name, json!({"spec": {"devices": {"requests": [request]}}}))
            .await;
        world
            .create_pod(
                name,
                json!({"resourceClaims": [{"name": "c", "resourceClaimName": name}]}),
            )
            .await;
        pods.await_set("tolerant", NODE).await;
    }
    world.await_unscheduled("plain", "cannot allocate all claims").await;
    rules.patch("hot", rule("None")).await;
    pods.await_set("plain", NODE).await;

    rules.patch("hot", rule("NoExecute")).await;
    pods.await_gone("plain").await;
    rules
        .await_eq("hot", "/status/conditions/0/reason", "Completed".into())
        .await;
    assert!(pods.get("tolerant", "/metadata/deletionTimestamp").await.is_null());

    let device = resources(&world, CLAIMS).get("tolerant", DEVICE).await;
    let broken = json!({"name": device, "taints": [{"key": "broken", "effect": "NoExecute"}]});
    resources(&world, "resourceslices")
        .patch("b", json!({"spec": {"devices": [broken]}}))
        .await;
    pods.await_gone("tolerant").await;
    world.stop().await;
}
