//! The flags of the horizontal pod autoscaler.

use clap::Args;
use keelson_controllers::AutoscalerOptions;
use keelson_stdx::duration;
use keelson_stdx::failure::{Failure, Result};
use std::time::Duration;

#[derive(Args)]
pub struct AutoscalerArgs {
    /// Time between evaluations of a HorizontalPodAutoscaler
    #[arg(long = "horizontal-pod-autoscaler-sync-period", default_value = "15s", value_parser = duration::parse)]
    sync_period: Duration,
    /// How far a metric may differ from its target without causing scaling
    #[arg(long = "horizontal-pod-autoscaler-tolerance", default_value_t = 0.1)]
    tolerance: f64,
    /// How long a higher recommendation prevents scaling down
    #[arg(long = "horizontal-pod-autoscaler-downscale-stabilization", default_value = "5m", value_parser = duration::parse)]
    downscale_stabilization: Duration,
    /// Period after a pod's start in which its CPU usage counts only if it was measured while the pod was ready
    #[arg(long = "horizontal-pod-autoscaler-cpu-initialization-period", default_value = "5m", value_parser = duration::parse)]
    cpu_initialization_period: Duration,
    /// Period after a pod's start. A pod that has been unready since then counts as never having been ready
    #[arg(long = "horizontal-pod-autoscaler-initial-readiness-delay", default_value = "30s", value_parser = duration::parse)]
    initial_readiness_delay: Duration,
}

impl AutoscalerArgs {
    pub fn options(&self) -> Result<AutoscalerOptions> {
        if self.sync_period.is_zero() {
            return Err(Failure::new(
                "--horizontal-pod-autoscaler-sync-period must be greater than 0",
            ));
        }
        if !(0.0..).contains(&self.tolerance) {
            return Err(Failure::new("--horizontal-pod-autoscaler-tolerance must be at least 0"));
        }
        Ok(AutoscalerOptions {
            sync_period: self.sync_period,
            tolerance: self.tolerance,
            downscale_stabilization: self.downscale_stabilization,
            cpu_initialization_period: self.cpu_initialization_period,
            initial_readiness_delay: self.initial_readiness_delay,
        })
    }
}
