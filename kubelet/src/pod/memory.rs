//! How much swap a container gets, when its memory is protected or throttled, and what the OOM killer takes.
use super::PodExt;
use super::resources::{Amounts, is_critical};
use crate::cgroups::Cgroups;
use crate::node::machine::Machine;
use crate::{Error, Options, Result, SwapBehavior};
use k8s_openapi::api::core::v1::{Container, Pod};
use keelson_pods::Qos;
use keelson_proto::cri as pb;

/// The node's settings, as far as its kernel supports them.
#[derive(Clone, Copy)]
pub struct MemoryPolicy {
    cgroup_v2: bool,
    swap_controller: bool,
    /// Bytes of swap for each byte of requested memory.
    swap_ratio: f64,
    kill_whole_container: bool,
    protects_requests: bool,
    throttling_factor: Option<f64>,
    /// The limit of a container that has none.
    allocatable_bytes: i64,
}

impl MemoryPolicy {
    /// Fails if the machine has swap and `fail_swap_on` is set.
    pub fn new(options: &Options, machine: &Machine, cgroups: &Cgroups) -> Result<Self> {
        if options.fail_swap_on && machine.swap_bytes > 0 {
            let message =
                "running with swap on is not supported, please disable swap or set --fail-swap-on flag to false";
            return Err(Error::Config(message.into()));
        }
        let (cgroup_v2, swap_controller) = (cgroups.unified(), cgroups.all_pods().controls_swap());
        let swap_ratio = match options.swap_behavior {
            SwapBehavior::NoSwap => 0.0,
            SwapBehavior::LimitedSwap if cgroup_v2 && swap_controller => {
                machine.swap_bytes as f64 / machine.memory_bytes.max(1) as f64
            }
            SwapBehavior::LimitedSwap => {
                tracing::warn!("LimitedSwap needs cgroup v2 with swap accounting: using NoSwap");
                0.0
            }
        };
        if !cgroup_v2 && (options.protects_requested_memory || options.memory_throttling_factor.is_some()) {
            tracing::warn!("memoryReservationPolicy and memoryThrottlingFactor need cgroup v2, and have no effect");
        }
        Ok(MemoryPolicy {
            protects_requests: options.protects_requested_memory,
            throttling_factor: options.memory_throttling_factor,
            allocatable_bytes: machine.allocatable(options).memory_bytes,
            cgroup_v2,
            swap_controller,
            swap_ratio,
            kill_whole_container: !options.single_process_oom_kill,
        })
    }

    fn swap_bytes(&self, pod: &Pod, container: &Container) -> i64 {
        let amounts = Amounts::of(container.resources.as_ref());
        let swaps =
            Qos::of(pod) == Qos::Burstable && !is_critical(pod) && amounts.memory_request != amounts.memory_limit;
        if swaps {
            (amounts.memory_request as f64 * self.swap_ratio) as i64
        } else {
            0
        }
    }

    /// Completes a container's resources for the runtime.
    pub fn apply(
        &self,
        pod: &Pod,
        container: &Container,
        mut resources: pb::LinuxContainerResources,
    ) -> pb::LinuxContainerResources {
        let requested = Amounts::of(container.resources.as_ref()).memory_request;
        if self.cgroup_v2 && self.protects_requests {
            let file = if Qos::of(pod) == Qos::Guaranteed {
                "memory.min"
            } else {
                "memory.low"
            };
            resources.unified.insert(file.into(), requested.to_string());
        }
        if let Some(factor) = self.throttling_factor.filter(|_| self.cgroup_v2) {
            let limit = Some(resources.memory_limit_in_bytes)
                .filter(|limit| *limit > 0)
                .unwrap_or(self.allocatable_bytes);
            let threshold = match ((limit - requested) as f64 * factor) as i64 {
                ..=0 => "max".to_owned(),
                headroom => requested.saturating_add(headroom).to_string(),
            };
            resources.unified.insert("memory.high".into(), threshold);
        }
        if self.cgroup_v2 && self.kill_whole_container {
            resources.unified.insert("memory.oom.group".into(), "1".into());
        }
        if self.swap_controller && self.cgroup_v2 {
            resources
                .unified
                .insert("memory.swap.max".into(), self.swap_bytes(pod, container).to_string());
        } else if self.swap_controller {
            // cgroup v1 limits the sum of memory and swap.
            resources.memory_swap_limit_in_bytes = resources.memory_limit_in_bytes;
        }
        resources
    }

    /// Whether a resize would change the memory request of a container that may swap and keeps running.
    pub fn resizes_swap(&self, current: &Pod, wanted: &Pod) -> bool {
        let old = current.containers();
        let new = wanted.containers();
        old.zip(new).any(|(old, new)| {
            let request = |c: &Container| Amounts::of(c.resources.as_ref()).memory_request;
            request(old) != request(new)
                && self.swap_bytes(current, old).max(self.swap_bytes(wanted, new)) > 0
                && !super::resources::resize_restarts(new, current, wanted)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_burstable_memory_is_swapped() {
        let v2 = MemoryPolicy {
            protects_requests: false,
            throttling_factor: None,
            allocatable_bytes: 0,
            cgroup_v2: true,
            swap_controller: true,
            swap_ratio: 0.5,
            kill_whole_container: true,
        };
        let pod = |request: &str, priority: i32| {
            let resources = json!({"requests": {"memory": request}, "limits": {"memory": "800"}});
            crate::fixture::typed_pod(
                "p",
                json!({"priority": priority, "containers": [{"name": "c", "resources": resources}]}),
            )
        };
        let applied = |policy: MemoryPolicy, pod: &Pod| {
            let container = &pod.spec().containers[0];
            policy.apply(
                pod,
                container,
                crate::pod::resources::container_resources(pod, container, 1000),
            )
        };
        for (request, priority, swap) in [("200", 0, "100"), ("800", 0, "0"), ("200", 2_000_000_000, "0")] {
            let files = applied(v2, &pod(request, priority)).unified;
            assert_eq!((&*files["memory.swap.max"], &*files["memory.oom.group"]), (swap, "1"));
        }
        let throttling = MemoryPolicy {
            protects_requests: true,
            throttling_factor: Some(0.5),
            ..v2
        };
        let settings = applied(throttling, &pod("200", 0)).unified;
        assert_eq!([&settings["memory.low"], &settings["memory.high"]], ["200", "500"]);
        let v1 = applied(MemoryPolicy { cgroup_v2: false, ..v2 }, &pod("200", 0));
        assert_eq!((v1.memory_swap_limit_in_bytes, v1.unified.len()), (800, 0));
        assert!(v2.resizes_swap(&pod("200", 0), &pod("300", 0)));
        assert!(!v2.resizes_swap(&pod("200", 0), &pod("200", 0)));
        let resources = json!({"requests": {"memory": "200"}, "limits": {"memory": "200"}});
        let lower_limit =
            crate::fixture::typed_pod("p", json!({"containers": [{"name": "c", "resources": resources}]}));
        assert!(!v2.resizes_swap(&pod("200", 0), &lower_limit));
    }
}
