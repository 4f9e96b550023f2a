//! The plugins, under upstream's names, and the profiles made of them.
mod balanced_allocation;
mod declared_features;
mod default_binder;
mod devices;
mod image_locality;
mod memo;
mod node_affinity;
mod node_ports;
mod node_resources_fit;
mod node_unschedulable;
mod pod_affinity;
mod preemption;
mod scheduling_gates;
mod spread;
mod stored;
mod taint_toleration;
#[cfg(test)]
mod tests;
mod volumes;

use crate::config::{Config, args::Args};
use crate::framework::Point::{self, *};
use crate::framework::{Handle, Plugin, Profile};
use std::collections::BTreeMap;
use std::sync::Arc;
use volumes::{binding, limits, restrictions, zone};

type Build = fn(&Args, &Handle) -> Arc<dyn Plugin>;

/// A plugin as the configuration knows it.
pub struct Row {
    pub name: &'static str,
    /// The default weight of its score.
    pub weight: i64,
    pub points: &'static [Point],
    /// `None` for a plugin whose rule holds without a call.
    build: Option<Build>,
}

const fn row(name: &'static str, weight: i64, points: &'static [Point], build: Build) -> Row {
    Row {
        name,
        weight,
        points,
        build: Some(build),
    }
}

const fn implied(name: &'static str, points: &'static [Point]) -> Row {
    Row {
        name,
        weight: 0,
        points,
        build: None,
    }
}

const FILTER_AND_SCORE: &[Point] = &[PreFilter, Filter, PreScore, Score];

/// Every plugin, in upstream's default order.
pub const REGISTRY: &[Row] = &[
    row(scheduling_gates::NAME, 0, &[PreEnqueue], |_, _| {
        Arc::new(scheduling_gates::SchedulingGates)
    }),
    // This is the order of the queue.
    implied("PrioritySort", &[QueueSort]),
    row(node_unschedulable::NAME, 0, &[Filter], |_, _| {
        Arc::new(node_unschedulable::NodeUnschedulable)
    }),
    // A pod with `spec.nodeName` is never queued.
    implied("NodeName", &[Filter]),
    row(taint_toleration::NAME, 3, &[Filter, PreScore, Score], |_, _| {
        Arc::new(taint_toleration::TaintToleration)
    }),
    row(node_affinity::NAME, 2, FILTER_AND_SCORE, node_affinity::build),
    row(node_ports::NAME, 0, &[PreFilter, Filter], |_, _| {
        Arc::new(node_ports::NodePorts)
    }),
    row(node_resources_fit::NAME, 1, FILTER_AND_SCORE, node_resources_fit::build),
    row(restrictions::NAME, 0, &[PreFilter, Filter], |_, handle| {
        Arc::new(restrictions::VolumeRestrictions::new(handle))
    }),
    row(limits::NAME, 0, &[PreFilter, Filter], |_, handle| {
        Arc::new(limits::NodeVolumeLimits::new(handle))
    }),
    row(
        binding::NAME,
        0,
        &[PreFilter, Filter, PreScore, Score, Reserve, PreBind],
        |args, handle| Arc::new(binding::VolumeBinding::new(args, handle)),
    ),
    row(zone::NAME, 0, &[PreFilter, Filter], |_, handle| {
        Arc::new(zone::VolumeZone::new(handle))
    }),
    row(spread::NAME, 2, FILTER_AND_SCORE, spread::build),
    row(pod_affinity::NAME, 2, FILTER_AND_SCORE, pod_affinity::build),
    row(
        devices::NAME,
        2,
        &[PreEnqueue, PreFilter, Filter, PostFilter, Score, Reserve, PreBind],
        |args, handle| Arc::new(devices::DynamicResources::new(args, handle)),
    ),
    row(preemption::NAME, 0, &[PreEnqueue, PostFilter], preemption::build),
    row(
        balanced_allocation::NAME,
        1,
        &[PreScore, Score],
        balanced_allocation::build,
    ),
    row(image_locality::NAME, 1, &[Score], image_locality::build),
    row(default_binder::NAME, 0, &[Bind], default_binder::build),
    row(
        declared_features::NAME,
        0,
        &[PreFilter, Filter],
        declared_features::build,
    ),
];

/// Whether a resource is one that few pods ask for: those that do not are not scored by it.
fn is_scalar(name: &str) -> bool {
    !matches!(name, "cpu" | "memory" | "ephemeral-storage")
}

/// Builds the profiles, by scheduler name. A plugin that is disabled is not built, and watches nothing.
pub fn profiles(config: &Config, handle: &Handle) -> BTreeMap<String, Arc<Profile>> {
    let mut profiles = BTreeMap::new();
    for (name, choice) in &config.profiles {
        let mut profile = Profile::default();
        profile.name.clone_from(name);
        profile.percentage_of_nodes = choice.percentage_of_nodes;
        profile.extenders.clone_from(&config.extenders);
        for (point, row, weight) in &choice.plugins {
            if let Some(build) = row.build {
                let plugin = profile.plugin(row.name).unwrap_or_else(|| build(&choice.args, handle));
                profile.add(*point, plugin, *weight);
            }
        }
        profiles.insert(name.clone(), Arc::new(profile));
    }
    profiles
}
