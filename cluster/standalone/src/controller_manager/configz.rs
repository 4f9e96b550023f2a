//! `/configz`: the settings in force.

use keelson_controllers::{CONTROLLERS, Options};
use serde_json::{Map, Value, json};
use std::time::Duration;

fn seconds(duration: Duration) -> String {
    format!("{}s", duration.as_secs_f64())
}

/// The fields have the names of KubeControllerManagerConfiguration, apart from `Workers`.
pub fn page(o: &Options) -> Value {
    let election = match &o.leader_election {
        None => json!({"leaderElect": false}),
        Some(e) => json!({
            "leaderElect": true, "resourceLock": "leases", "resourceName": e.name, "resourceNamespace": e.namespace,
            "leaseDuration": seconds(e.lease_duration), "renewDeadline": seconds(e.renew_deadline),
            "retryPeriod": seconds(e.retry_period),
        }),
    };
    let selected = CONTROLLERS.iter().filter(|c| c.exists() && o.enabled(c));
    let workers: Map<_, _> = selected.map(|c| (c.name.to_owned(), o.workers_of(c).into())).collect();
    json!({"kubecontrollermanager.config.k8s.io": {
        "Generic": {"Controllers": o.controllers, "LeaderElection": election},
        "Workers": workers,
        "KubeCloudShared": {"AllocateNodeCIDRs": o.cluster_cidr.is_some(), "ClusterCIDR": o.cluster_cidr},
        "HPAController": {
            "HorizontalPodAutoscalerSyncPeriod": seconds(o.autoscaler.sync_period),
            "HorizontalPodAutoscalerTolerance": o.autoscaler.tolerance,
            "HorizontalPodAutoscalerDownscaleStabilizationWindow": seconds(o.autoscaler.downscale_stabilization),
            "HorizontalPodAutoscalerCPUInitializationPeriod": seconds(o.autoscaler.cpu_initialization_period),
            "HorizontalPodAutoscalerInitialReadinessDelay": seconds(o.autoscaler.initial_readiness_delay),
        },
        "NodeIPAMController": {
            "NodeCIDRMaskSizeIPv4": o.node_ranges.ipv4_mask_size,
            "NodeCIDRMaskSizeIPv6": o.node_ranges.ipv6_mask_size,
        },
        "NodeLifecycleController": {
            "NodeMonitorGracePeriod": seconds(o.node_monitor_grace_period),
            "NodeStartupGracePeriod": seconds(o.node_startup_grace_period),
            "NodeEvictionRate": o.node_eviction.rate,
            "SecondaryNodeEvictionRate": o.node_eviction.secondary_rate,
            "LargeClusterSizeThreshold": o.node_eviction.small_zone_nodes_max,
            "UnhealthyZoneThreshold": o.node_eviction.unhealthy_zone_threshold,
        },
        "PodGCController": {"TerminatedPodGCThreshold": o.terminated_pod_gc_threshold},
    }})
}
