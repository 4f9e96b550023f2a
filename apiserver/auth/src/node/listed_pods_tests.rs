//! Tests that the pods of a list, which are decoded late, give their nodes the same rights as pods that were decoded at once.

use super::feed::{Feed, Part};
use super::{GROUP, Node, USER_PREFIX};
use keelson_api_common::keys::KeyValue;
use keelson_api_common::{Attributes, UserInfo};
use keelson_kinds::objects::Follower;
use keelson_kinds::stored::{self, Object};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;

const NAMESPACE: &str = "tenant";
const NODES: [&str; 3] = ["node-a", "node-b", "node-c"];
const PODS: [&str; 4] = ["pod-a", "pod-b", "pod-c", "pod-d"];
const SECRETS: [&str; 3] = ["secret-a", "secret-b", "secret-c"];

/// The fields of a pod that decide what a node may read.
#[derive(Clone, Copy)]
struct Placement {
    /// It is empty while the pod is not scheduled.
    node: &'static str,
    secret: &'static str,
    generation: u32,
}

fn stored_pod(name: &str, placement: Placement) -> Arc<Object> {
    let kind = Part::Pods.kind().unwrap();
    let pod = json!({
        "metadata": {"namespace": NAMESPACE, "name": name, "uid": name, "generation": placement.generation},
        "spec": {"nodeName": placement.node, "imagePullSecrets": [{"name": placement.secret}]},
    });
    let record = KeyValue {
        key: format!("/registry/pods/{NAMESPACE}/{name}").into(),
        value: stored::to_bytes(kind, pod).unwrap().into(),
        mod_revision: 1,
        create_revision: 1,
        is_stale: false,
    };
    Arc::new(Object::load(kind, &record, ""))
}

fn authorizer_and_feed() -> (Node, Arc<Feed>) {
    let mut authorizer = Node::default();
    let feed = Arc::new(Feed::new(authorizer.graph.clone(), Part::Pods).unwrap());
    authorizer.pod_feed = Some(feed.clone());
    (authorizer, feed)
}

fn may_get(authorizer: &Node, node: &str, resource: &str, name: &str) -> bool {
    let user = UserInfo {
        name: format!("{USER_PREFIX}{node}"),
        groups: vec![GROUP.into()],
        ..UserInfo::default()
    };
    let attributes = Attributes {
        user,
        verb: "get".into(),
        resource: resource.into(),
        namespace: NAMESPACE.into(),
        name: name.into(),
        is_resource: true,
        ..Attributes::default()
    };
    authorizer.decide(&attributes).is_allowed()
}

#[test]
fn a_list_is_decoded_only_for_the_node_that_sends_a_request() {
    let (authorizer, feed) = authorizer_and_feed();
    let pods = NODES.map(|node| {
        let placement = Placement {
            node,
            secret: SECRETS[0],
            generation: 1,
        };
        stored_pod(node, placement)
    });
    feed.reset(&mut pods.iter());
    assert!(may_get(&authorizer, NODES[0], "secrets", SECRETS[0]));
    let are_undecoded = NODES.map(|node| authorizer.graph.read().has_undecoded_pods(node));
    assert_eq!(are_undecoded, [false, true, true]);
}

#[test]
fn rights_follow_the_newest_pods_in_any_order_of_lists_changes_and_requests() {
    for seed in 0..200 {
        let mut random = StdRng::seed_from_u64(seed);
        let (authorizer, feed) = authorizer_and_feed();
        let mut placements = BTreeMap::<&str, Placement>::new();
        for generation in 1..40 {
            let pod = PODS[random.random_range(0..PODS.len())];
            let node = NODES[random.random_range(0..NODES.len())];
            let secret = SECRETS[random.random_range(0..SECRETS.len())];
            match random.random_range(0..6) {
                0 => {
                    let listed = Vec::from_iter(placements.iter().map(|(name, place)| stored_pod(name, *place)));
                    feed.reset(&mut listed.iter());
                }
                1 => {
                    placements.remove(pod);
                    feed.remove(NAMESPACE, pod);
                }
                2 | 3 => {
                    let placement = Placement {
                        node: if random.random_bool(0.2) { "" } else { node },
                        secret,
                        generation,
                    };
                    placements.insert(pod, placement);
                    feed.put(&stored_pod(pod, placement));
                }
                4 => {
                    let runs_there = placements.get(pod).is_some_and(|place| place.node == node);
                    assert_eq!(may_get(&authorizer, node, "pods", pod), runs_there, "seed {seed}");
                }
                _ => {
                    let is_needed = placements
                        .values()
                        .any(|place| place.node == node && place.secret == secret);
                    assert_eq!(may_get(&authorizer, node, "secrets", secret), is_needed, "seed {seed}");
                }
            }
        }
    }
}
