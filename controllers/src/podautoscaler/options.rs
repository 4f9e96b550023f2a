//! Settings of the autoscaler.
use std::time::Duration;

/// Settings of the horizontal pod autoscaler: the flags `--horizontal-pod-autoscaler-*`.
#[derive(Clone, Copy, Debug)]
pub struct AutoscalerOptions {
    /// The time between two evaluations of an autoscaler.
    pub sync_period: Duration,
    /// How far a metric may be from its target, as a fraction of it, without causing a change.
    pub tolerance: f64,
    /// How long a higher recommendation prevents scaling down.
    pub downscale_stabilization: Duration,
    /// For this long after its start, a pod's CPU usage counts only if it was measured while the pod was ready.
    pub cpu_initialization_period: Duration,
    /// A pod that has been unready since this soon after its start is taken never to have been ready.
    pub initial_readiness_delay: Duration,
}

impl Default for AutoscalerOptions {
    fn default() -> Self {
        AutoscalerOptions {
            sync_period: Duration::from_secs(15),
            tolerance: 0.1,
            downscale_stabilization: Duration::from_secs(300),
            cpu_initialization_period: Duration::from_secs(300),
            initial_readiness_delay: Duration::from_secs(30),
        }
    }
}
