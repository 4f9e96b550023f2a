//! Devices that are partitioned, shared, attached late, or requested as extended resources.
use crate::device_allocation::resources;
use crate::volume_binding::NODE;
use crate::world::World;
use serde_json::{Value, json};

const DRIVER: &str = "gpu.example.com";
const CLAIMS: &str = "namespaces/default/resourceclaims";

/// Starts a cluster whose one node has a pool of these slices.
async fn world_with(slices: &[Value]) -> World {
    let world = World::newest().await;
    world.node("node").await;
    resources(&world, "deviceclasses")
        .create("gpu", json!({"spec": {"extendedResourceName": "example.com/gpu"}}))
        .await;
    for (index, mut spec) in slices.iter().cloned().enumerate() {
        spec["driver"] = DRIVER.into();
        spec["nodeName"] = "node".into();
        spec["pool"] = json!({"name": "pool", "generation": 1, "resourceSliceCount": slices.len()});
        resources(&world, "resourceslices")
            .create(&format!("slice-{index}"), json!({"spec": spec}))
            .await;
    }
    world
}

async fn create_pod_with_claim(world: &World, name: &str) {
    let request = json!({"name": "gpu", "exactly": {"deviceClassName": "gpu"}});
    resources(world, CLAIMS)
        .create(name, json!({"spec": {"devices": {"requests": [request]}}}))
        .await;
    world
        .create_pod(
            name,
            json!({"resourceClaims": [{"name": "gpu", "resourceClaimName": name}]}),
        )
        .await;
}

/// Checks that two pods fit, and that a third one waits until one of them is gone.
async fn check_room_for_two(world: World, create_pod: impl AsyncFn(&World, &str)) {
    let pods = world.core("pods");
    for name in ["first", "second"] {
        create_pod(&world, name).await;
        pods.await_set(name, NODE).await;
    }
    create_pod(&world, "third").await;
    world.await_unscheduled("third", "cannot allocate all claims").await;
    pods.delete("first").await;
    pods.await_set("third", NODE).await;
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_take_from_the_counters_of_their_device() {
    let memory = |amount: &str| json!({"memory": {"value": amount}});
    let consumption = json!([{"counterSet": "card", "counters": memory("4Gi")}]);
    let partitions = ["a", "b", "c"].map(|name| json!({"name": name, "consumesCounters": consumption}));
    let slices = [
        json!({"sharedCounters": [{"name": "card", "counters": memory("10Gi")}]}),
        json!({"devices": partitions}),
    ];
    check_room_for_two(world_with(&slices).await, create_pod_with_claim).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claims_share_the_capacity_of_a_device() {
    let capacity = json!({"memory": {"value": "10Gi", "requestPolicy": {"default": "4Gi"}}});
    let slice = json!({"devices": [{"name": "card", "allowMultipleAllocations": true, "capacity": capacity}]});
    check_room_for_two(world_with(&[slice]).await, create_pod_with_claim).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_extended_resource_is_served_by_the_devices_of_its_class() {
    let world = world_with(&[json!({"devices": [{"name": "a"}, {"name": "b"}]})]).await;
    let container = json!({"name": "app", "image": "app", "resources": {"limits": {"example.com/gpu": "1"}}});
    check_room_for_two(world, async |world, name| {
        world.create_pod(name, json!({"containers": [container]})).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pod_is_bound_only_when_its_device_is_attached() {
    let device = json!({"name": "card", "bindingConditions": ["Attached"], "bindingFailureConditions": ["Failed"]});
    let world = world_with(&[json!({"devices": [device]})]).await;
    let claims = resources(&world, CLAIMS);
    let pods = world.core("pods");
    create_pod_with_claim(&world, "waiting").await;
    claims.await_set("waiting", "/status/reservedFor").await;
    world.create_pod("later", json!({})).await;
    pods.await_set("later", NODE).await;
    assert_eq!(pods.get("waiting", NODE).await, Value::Null);

    let attached =
        json!({"type": "Attached", "status": "True", "reason": "Done", "lastTransitionTime": crate::world::now()});
    let status = json!({"driver": DRIVER, "pool": "pool", "device": "card", "conditions": [attached]});
    claims
        .patch("waiting/status", json!({"status": {"devices": [status]}}))
        .await;
    pods.await_set("waiting", NODE).await;
    world.stop().await;
}
