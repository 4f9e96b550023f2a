//! How the node's settings change the CPU quotas that follow from a pod's limits.
use super::PodExt;
use super::resources::{self, CPU_PERIOD_US, CPU_QUOTA_MIN_US, PodLimits};
use crate::Options;
use crate::placement::exclusive_cpu_count;
use k8s_openapi::api::core::v1::{Container, Pod};
use keelson_proto::cri::LinuxContainerResources;
use keelson_upstream::Gate;

/// The quota that means no limit.
const UNLIMITED: i64 = -1;

/// The node's settings for CPU quotas.
#[derive(Clone, Copy, Debug)]
pub struct QuotaPolicy {
    /// It is `None` if limits are not enforced.
    period_us: Option<i64>,
    /// Whether a container with CPUs of its own gets no quota, which could only throttle it by mistake.
    spares_exclusive_cpus: bool,
}

impl Default for QuotaPolicy {
    fn default() -> Self {
        QuotaPolicy {
            period_us: Some(CPU_PERIOD_US),
            spares_exclusive_cpus: false,
        }
    }
}

impl QuotaPolicy {
    pub fn new(options: &Options) -> Self {
        QuotaPolicy {
            period_us: options.cpu_quota_period.map(|period| period.as_micros() as i64),
            spares_exclusive_cpus: options.placement.static_cpus.is_some()
                && options.features.has(Gate::DisableCPUQuotaWithExclusiveCPUs),
        }
    }

    fn is_spared(&self, pod: &Pod, container: &Container) -> bool {
        self.spares_exclusive_cpus && exclusive_cpu_count(pod, container) > 0
    }

    /// Converts a quota for the default period.
    fn convert(&self, quota_us: i64, is_spared: bool) -> i64 {
        match self.period_us {
            _ if quota_us == 0 => 0,
            Some(period_us) if !is_spared => (quota_us.saturating_mul(period_us) / CPU_PERIOD_US).max(CPU_QUOTA_MIN_US),
            _ => UNLIMITED,
        }
    }

    /// Returns the limits of a pod's own cgroup.
    pub fn pod_limits(&self, pod: &Pod) -> PodLimits {
        let mut limits = resources::pod_limits(pod);
        limits.cpu_quota_us = self.convert(
            limits.cpu_quota_us,
            pod.containers().any(|container| self.is_spared(pod, container)),
        );
        limits.cpu_period_us = self.period_us.unwrap_or(CPU_PERIOD_US);
        limits
    }

    /// Returns the limits of a container.
    pub fn container_resources(
        &self,
        pod: &Pod,
        container: &Container,
        memory_capacity: i64,
    ) -> LinuxContainerResources {
        let mut resources = resources::container_resources(pod, container, memory_capacity);
        resources.cpu_quota = self.convert(resources.cpu_quota, self.is_spared(pod, container));
        resources.cpu_period = self.period_us.unwrap_or(CPU_PERIOD_US);
        resources
    }
}
