//! Reads the settings that say how the kernel enforces requests and limits.
//!
//! Released versions ignored the period and the factor, so a wrong one is a warning and does not stop the start.

use crate::configuration::Configuration;
use keelson_kubelet::Options;
use keelson_stdx::failure::Result;
use keelson_upstream::Gate;
use std::time::Duration;

const DEFAULT_QUOTA_PERIOD: Duration = Duration::from_millis(100);

fn quota_period(configuration: &Configuration, options: &Options) -> Result<Duration> {
    let period = configuration.duration("cpuCFSQuotaPeriod")?;
    if period == DEFAULT_QUOTA_PERIOD {
        return Ok(period);
    }
    if !options.features.has(Gate::CustomCPUCFSQuotaPeriod) {
        tracing::warn!("cpuCFSQuotaPeriod has no effect: it needs the feature gate CustomCPUCFSQuotaPeriod");
        return Ok(DEFAULT_QUOTA_PERIOD);
    }
    if !(Duration::from_millis(1)..=Duration::from_secs(1)).contains(&period) {
        tracing::warn!("cpuCFSQuotaPeriod has no effect: it must be between 1ms and 1s");
        return Ok(DEFAULT_QUOTA_PERIOD);
    }
    Ok(period)
}

/// Sets the options for CPU quotas, and for the protection and throttling of memory.
pub fn apply(configuration: &Configuration, options: &mut Options) -> Result<()> {
    let enforces_quota: bool = configuration.get("cpuCFSQuota")?;
    options.cpu_quota_period = enforces_quota.then_some(quota_period(configuration, options)?);

    let protects = configuration.parse("memoryReservationPolicy", |policy| match policy {
        "None" => Ok(false),
        "TieredReservation" => Ok(true),
        _ => Err("must be None or TieredReservation"),
    })?;
    let factor: serde_json::Value = configuration.get("memoryThrottlingFactor")?;
    if !options.features.has(Gate::MemoryQoS) {
        if protects || !factor.is_null() {
            tracing::warn!(
                "memoryReservationPolicy and memoryThrottlingFactor have no effect: they need the feature gate MemoryQoS"
            );
        }
        return Ok(());
    }
    options.protects_requested_memory = protects;
    options.memory_throttling_factor = factor.as_f64().filter(|factor| *factor > 0.0 && *factor <= 1.0);
    if !factor.is_null() && options.memory_throttling_factor.is_none() {
        tracing::warn!("memoryThrottlingFactor has no effect: it must be greater than 0 and at most 1");
    }
    Ok(())
}
