//! Scores a node by how much of its storage the claims of a pod would use.
use super::matching::{Choices, Demands};
use crate::config::args::Point;
use crate::framework::{NODE_SCORE_MAX, Node};
use crate::plugins::node_resources_fit::{on_line, percent};
use keelson_volumes::ClaimExt;
use std::collections::HashMap;

/// The shape that prefers the node with the most free storage.
pub const DEFAULT_SHAPE: [Point; 2] = [
    Point {
        utilization: 0,
        score: 10,
    },
    Point {
        utilization: 100,
        score: 0,
    },
];

/// The bytes of one storage class on a node.
#[derive(Default)]
struct ClassUsage {
    requested: i64,
    capacity: i64,
}

/// Returns the mean score of the storage classes. If any claim gets an existing volume, only such claims count.
pub fn score(shape: &[Point], demands: &Demands, choices: &Choices, node: &Node) -> i64 {
    let binds_existing_volume = choices.iter().any(Option::is_some);
    let mut classes = HashMap::<_, ClassUsage>::new();
    for (waiting, volume) in demands.waiting.iter().zip(choices) {
        let storage = waiting.capacity_on(node).filter(|_| !binds_existing_volume);
        if volume.is_none() && storage.is_none() {
            continue;
        }
        let usage = classes.entry(waiting.claim.class()).or_default();
        usage.requested = usage.requested.saturating_add(waiting.claim.request().value());
        usage.capacity = match volume {
            Some(volume) => usage.capacity.saturating_add(volume.size().value()),
            None => storage.and_then(|storage| storage.capacity).unwrap_or_default().0,
        };
    }
    let utilization = |usage: &ClassUsage| match usage.capacity {
        ..=0 => NODE_SCORE_MAX,
        capacity => percent(usage.requested.min(capacity), capacity),
    };
    let sum: i64 = classes.values().map(|usage| on_line(shape, utilization(usage))).sum();
    (sum as f64 / classes.len().max(1) as f64).round() as i64
}
