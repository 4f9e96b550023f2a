//! Tells kubelets for how long they may cache Secrets and ConfigMaps: the more nodes, the longer.
//!
//! A node gets a new value with its next update, so that a growing cluster does not write all nodes at once.
use crate::common::keyed::{Reconcile, done, enqueue_own, serve};
use crate::common::{Context, Outcome};
use k8s_openapi::api::core::v1::Node;
use keelson_client::{Api, ObjectExt, Patch, PatchParams, Store, WorkQueue};
use parking_lot::Mutex;
use serde_json::json;
use std::ops::RangeInclusive;

const ANNOTATION: &str = "node.alpha.kubernetes.io/ttl";
/// Seconds by the number of nodes. The ranges overlap, so that the value does not flap at a boundary.
const STEPS: [(RangeInclusive<usize>, u32); 5] = [
    (0..=100, 0),
    (90..=500, 15),
    (450..=1000, 30),
    (900..=2000, 60),
    (1800..=usize::MAX, 300),
];

/// Runs the controller until it is dropped.
pub async fn run(ctx: Context) {
    let nodes = ctx.factory.informer::<Node>();
    let queue = WorkQueue::new("ttlcontroller");
    enqueue_own(&nodes, &queue);
    nodes.wait_synced().await;
    let controller = Ttl {
        api: Api::all(ctx.client.clone()),
        nodes: nodes.store(),
        seconds: Mutex::new(0),
    };
    serve(&ctx, &queue, controller).await;
}

/// Of the steps that fit `nodes`, the nearest to `current`.
fn next_seconds(current: u32, nodes: usize) -> u32 {
    let fitting = STEPS.into_iter().filter(|(range, _)| range.contains(&nodes));
    fitting
        .map(|(_, seconds)| seconds)
        .min_by_key(|seconds| seconds.abs_diff(current))
        .unwrap_or(current)
}

struct Ttl {
    api: Api<Node>,
    nodes: Store<Node>,
    seconds: Mutex<u32>,
}

impl Reconcile for Ttl {
    async fn reconcile(&self, name: &str) -> Outcome {
        let wanted = {
            let mut seconds = self.seconds.lock();
            *seconds = next_seconds(*seconds, self.nodes.len());
            seconds.to_string()
        };
        if self
            .nodes
            .get(name)
            .is_none_or(|node| node.annotation(ANNOTATION) == Some(&wanted))
        {
            return Ok(None);
        }
        let patch = Patch::Merge(json!({"metadata": {"annotations": {ANNOTATION: wanted}}}));
        done(self.api.patch(name, &PatchParams::default(), &patch).await)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_changes_only_outside_its_range() {
        for (current, nodes, expected) in [
            (0, 100, 0),
            (0, 101, 15),
            (15, 90, 15),
            (15, 89, 0),
            (0, 1900, 60),
            (0, 5000, 300),
        ] {
            assert_eq!(next_seconds(current, nodes), expected, "{current} s, {nodes} nodes");
        }
    }
}
