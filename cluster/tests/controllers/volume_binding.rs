//! The scheduler with claims that wait for their first consumer.
use crate::volumes::{CLAIMS, VOLUMES, claim, using, volume, with};
use crate::world::{World, until};
use serde_json::{Value, json};
use std::collections::HashSet;

pub const NODE: &str = "/spec/nodeName";
const SELECTED: &str = "/metadata/annotations/volume.kubernetes.io~1selected-node";
const DRIVER: &str = "disks.example.com";

impl World {
    /// The nodes `a` and `b`, each with its name as the label `zone`.
    pub async fn with_two_zones() -> World {
        let w = World::start().await;
        for name in ["a", "b"] {
            w.node(name).await;
            let nodes = w.collection("v1/nodes");
            nodes.patch(name, json!({"metadata": {"labels": {"zone": name}}})).await;
            nodes.await_eq(name, "/spec/taints", Value::Null).await;
        }
        w
    }

    /// Waits until the pod's conditions contain `why`.
    pub async fn await_unscheduled(&self, pod: &str, why: &str) {
        let conditions = async || self.core("pods").get(pod, "/status/conditions").await.to_string();
        until(why, async || conditions().await.contains(why).then_some(())).await;
    }

    async fn create_storage(&self, plural: &str, name: &str, object: Value) {
        self.collection(&format!("storage.k8s.io/v1/{plural}"))
            .create(name, object)
            .await;
    }
}

async fn world(provisioner: &str) -> World {
    let w = World::with_two_zones().await;
    let class = json!({"provisioner": provisioner, "volumeBindingMode": "WaitForFirstConsumer"});
    w.create_storage("storageclasses", "late", class).await;
    w
}

fn late(object: Value) -> Value {
    with(object, "storageClassName", json!("late"))
}

fn volume_in(zone: &str) -> Value {
    let term = json!({"matchExpressions": [{"key": "zone", "operator": "In", "values": [zone]}]});
    with(
        late(volume("1Gi")),
        "nodeAffinity",
        json!({"required": {"nodeSelectorTerms": [term]}}),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pods_follow_their_local_volumes_and_share_none() {
    let w = world("kubernetes.io/no-provisioner").await;
    let (pods, claims) = (w.core("pods"), w.core(CLAIMS));
    let names = ["p", "q", "r"];
    for name in names {
        w.create_pod(name, using(name, "")).await;
        w.create_pod(&format!("{name}-twin"), using(name, "")).await;
        w.await_unscheduled(name, "not found").await;
        claims.create(name, late(claim("1Gi"))).await;
        w.await_unscheduled(name, "2 node(s) didn't find available persistent volumes to bind")
            .await;
    }
    for name in ["a1", "b1", "b2"] {
        w.collection(VOLUMES).create(name, volume_in(&name[..1])).await;
    }
    let mut taken = HashSet::new();
    for name in names {
        let node = pods.await_set(name, NODE).await;
        assert_eq!(pods.await_set(&format!("{name}-twin"), NODE).await, node);
        let volume = claims.get(name, "/spec/volumeName").await;
        assert_eq!(node, volume.as_str().unwrap()[..1]);
        assert!(taken.insert(volume));
    }
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pod_waits_for_its_provisioner_and_moves_when_that_gives_up() {
    let w = world(DRIVER).await;
    let (pods, claims, nodes) = (w.core("pods"), w.core(CLAIMS), w.collection("v1/nodes"));
    nodes
        .patch("b", json!({"metadata": {"labels": {"disks": "yes"}}}))
        .await;
    let ephemeral = json!({"name": "v", "ephemeral": {"volumeClaimTemplate": late(claim("1Gi"))}});
    w.create_pod("p", json!({"volumes": [ephemeral], "nodeSelector": {"disks": "yes"}}))
        .await;
    assert_eq!(claims.await_set("p-v", SELECTED).await, "b");
    assert_eq!(pods.get("p", NODE).await, Value::Null);

    nodes.patch("b", json!({"metadata": {"labels": {"disks": null}}})).await;
    nodes
        .patch("a", json!({"metadata": {"labels": {"disks": "yes"}}}))
        .await;
    // This shows that the scheduler has seen the labels, and that a waiting pod holds up no other.
    w.create_pod("other", json!({"nodeSelector": {"disks": "yes", "zone": "a"}}))
        .await;
    pods.await_set("other", NODE).await;
    claims
        .patch(
            "p-v",
            json!({"metadata": {"annotations": {"volume.kubernetes.io/selected-node": null}}}),
        )
        .await;
    claims.await_eq("p-v", SELECTED, json!("a")).await;
    w.await_unscheduled("p", "binding volumes: provisioning failed for PVC")
        .await;

    let owner = json!({"namespace": "default", "name": "p-v", "uid": claims.get("p-v", "/metadata/uid").await});
    w.collection(VOLUMES)
        .create("made", with(volume_in("a"), "claimRef", owner))
        .await;
    assert_eq!(pods.await_set("p", NODE).await, "a");

    w.create_pod("q", json!({"volumes": [ephemeral], "nodeSelector": {"zone": "b"}}))
        .await;
    claims.await_set("q-v", SELECTED).await;
    nodes.delete("b").await;
    w.await_unscheduled("q", "0/1 nodes are available").await;
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exclusive_claim_and_a_place_on_the_node_pass_to_the_next_pod() {
    let w = world("kubernetes.io/no-provisioner").await;
    let driver = json!({"name": DRIVER, "nodeID": "a", "allocatable": {"count": 1}});
    w.create_storage("csinodes", "a", json!({"spec": {"drivers": [driver]}}))
        .await;
    w.create_storage("csidrivers", DRIVER, json!({"spec": {"attachRequired": false}}))
        .await;
    let (pods, exclusive) = (w.core("pods"), |object| {
        with(object, "accessModes", json!(["ReadWriteOncePod"]))
    });
    for name in ["x", "y"] {
        let disk = with(volume_in("a"), "csi", json!({"driver": DRIVER, "volumeHandle": name}));
        w.collection(VOLUMES).create(name, exclusive(disk)).await;
        let bound = with(late(claim("1Gi")), "volumeName", json!(name));
        w.core(CLAIMS).create(name, exclusive(bound)).await;
    }
    w.create_pod("first", using("x", "")).await;
    pods.await_set("first", NODE).await;
    for (holder, next, claim, why) in [
        ("first", "second", "x", "ReadWriteOncePod access mode already in-use"),
        ("second", "third", "y", "1 node(s) exceed max volume count"),
    ] {
        w.create_pod(next, using(claim, "")).await;
        w.await_unscheduled(next, why).await;
        pods.delete(holder).await;
        assert_eq!(pods.await_set(next, NODE).await, "a");
    }
    w.stop().await;
}
