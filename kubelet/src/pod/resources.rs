//! Requests and limits as the kernel wants them (upstream: pkg/kubelet/cm/helpers_linux.go, pkg/kubelet/qos).
use super::{PodExt, is_sidecar};
use k8s_openapi::api::core::v1::{Container, Pod, ResourceRequirements};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use keelson_machinery::quantity;
use keelson_pods::{Options, Qos, ResourceList};
use keelson_proto::cri as pb;

const CPU_SHARES_MIN: i64 = 2;
const CPU_SHARES_MAX: i64 = 262_144;
pub const CPU_PERIOD_US: i64 = 100_000;
pub const CPU_QUOTA_MIN_US: i64 = 1_000;

const OOM_GUARANTEED: i64 = -997;
const OOM_BEST_EFFORT: i64 = 1000;

pub fn parse(q: &Quantity) -> quantity::Quantity {
    quantity::Quantity::parse(&q.0).unwrap_or_default()
}
pub fn nanos(q: &Quantity) -> i128 {
    parse(q).nanos
}

/// What one container may use; 0 says nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amounts {
    pub cpu_request_milli: i64,
    pub cpu_limit_milli: i64,
    pub memory_request: i64,
    pub memory_limit: i64,
}

impl Amounts {
    pub fn of(r: Option<&ResourceRequirements>) -> Amounts {
        let get = |limits: bool, name: &str| {
            let list = r.and_then(|r| if limits { r.limits.as_ref() } else { r.requests.as_ref() });
            list.and_then(|l| l.get(name)).map(parse)
        };
        let cpu_limit_milli = get(true, "cpu").map_or(0, |q| q.milli_value());
        let memory_limit = get(true, "memory").map_or(0, |q| q.value());
        Amounts {
            cpu_request_milli: get(false, "cpu").map_or(cpu_limit_milli, |q| q.milli_value()),
            memory_request: get(false, "memory").map_or(memory_limit, |q| q.value()),
            cpu_limit_milli,
            memory_limit,
        }
    }
}

pub fn cpu_shares(milli: i64) -> i64 {
    if milli == 0 {
        return CPU_SHARES_MIN;
    }
    (milli.saturating_mul(1024) / 1000).clamp(CPU_SHARES_MIN, CPU_SHARES_MAX)
}

/// Microseconds a period; 0 is no limit.
pub fn cpu_quota(milli: i64) -> i64 {
    if milli == 0 {
        return 0;
    }
    (milli.saturating_mul(CPU_PERIOD_US) / 1000).max(CPU_QUOTA_MIN_US)
}

/// A static pod, or one of the two system classes of priority.
pub fn is_critical(pod: &Pod) -> bool {
    super::is_static(pod) || pod.spec().priority.is_some_and(|p| p >= 2_000_000_000)
}

/// The node cannot do without it: the other critical pods serve the cluster, and may die here.
fn is_node_critical(pod: &Pod) -> bool {
    is_critical(pod) && pod.spec().priority_class_name.as_deref() == Some("system-node-critical")
}

/// Who dies first when memory ends (upstream: pkg/kubelet/qos/policy.go).
pub fn oom_score_adj(pod: &Pod, c: &Container, memory_capacity: i64) -> i64 {
    if is_node_critical(pod) {
        return OOM_GUARANTEED;
    }
    match Qos::of(pod) {
        Qos::Guaranteed => OOM_GUARANTEED,
        Qos::BestEffort => OOM_BEST_EFFORT,
        Qos::Burstable => {
            let of = |c: &Container| Amounts::of(c.resources.as_ref()).memory_request;
            let own = of(c);
            let least = pod.spec().containers.iter().map(of).min().unwrap_or(0);
            // A sidecar dies no sooner than the containers that it serves.
            let request = if is_sidecar(c) { own.max(least) } else { own };
            let request = request.saturating_add(unclaimed_memory_share(pod));
            let share = i128::from(request).saturating_mul(1000) / i128::from(memory_capacity.max(1));
            let score = 1000 - i64::try_from(share).unwrap_or(1000);
            // Always killed after Guaranteed ones (3) and before BestEffort ones (999).
            score.clamp(1000 + OOM_GUARANTEED, OOM_BEST_EFFORT - 1)
        }
    }
}

/// Each container's share of the pod-level memory request that no container claims.
fn unclaimed_memory_share(pod: &Pod) -> i64 {
    let count = i64::try_from(pod.containers().count()).unwrap_or(i64::MAX).max(1);
    let request = |resources: &Option<_>| Amounts::of(resources.as_ref()).memory_request;
    let claimed = pod.lasting_containers().map(|c| request(&c.resources));
    claimed.fold(request(&pod.spec().resources), i64::saturating_sub).max(0) / count
}

/// The overhead of the pod's RuntimeClass, and what its containers need without it. A runtime sizes its VM by them.
pub fn sandbox_resources(pod: &Pod) -> (pb::LinuxContainerResources, pb::LinuxContainerResources) {
    let overhead = |name: &str| pod.spec().overhead.as_ref()?.get(name).map(parse);
    let [cpu, memory] = ["cpu", "memory"].map(|name| overhead(name).unwrap_or_default());
    let (cpu, memory) = (cpu.milli_value(), memory.value());
    let resources = |request_milli: i64, quota: i64, memory: i64| pb::LinuxContainerResources {
        cpu_period: CPU_PERIOD_US,
        cpu_quota: quota.max(0),
        cpu_shares: cpu_shares(request_milli),
        memory_limit_in_bytes: memory.max(0),
        ..Default::default()
    };
    let all = pod_amounts(pod);
    let quota = cpu_quota(all.cpu_limit_milli.saturating_sub(cpu).max(0));
    let own = resources(
        all.cpu_request_milli.saturating_sub(cpu),
        quota,
        all.memory_limit.saturating_sub(memory),
    );
    let overhead = pod
        .spec()
        .overhead
        .as_ref()
        .map(|_| resources(cpu, cpu_quota(cpu), memory));
    (overhead.unwrap_or_default(), own)
}

pub fn container_resources(pod: &Pod, c: &Container, memory_capacity: i64) -> pb::LinuxContainerResources {
    let a = Amounts::of(c.resources.as_ref());
    // Programs size themselves by their own cgroup, so it shows the pod-level limit if it has none.
    let of_pod = Amounts::of(pod.spec().resources.as_ref());
    let or_else = |own: i64, inherited: i64| if own > 0 { own } else { inherited };
    let cpu_limit = or_else(a.cpu_limit_milli, of_pod.cpu_limit_milli);
    let requests_cpu = c
        .resources
        .iter()
        .flat_map(|r| &r.requests)
        .any(|r| r.contains_key("cpu"));
    pb::LinuxContainerResources {
        cpu_period: CPU_PERIOD_US,
        cpu_quota: cpu_quota(cpu_limit),
        cpu_shares: cpu_shares(if requests_cpu { a.cpu_request_milli } else { cpu_limit }),
        memory_limit_in_bytes: or_else(a.memory_limit, of_pod.memory_limit),
        oom_score_adj: oom_score_adj(pod, c, memory_capacity),
        ..Default::default()
    }
}

/// Whether both limit a container alike; of what can be changed while it runs.
pub fn same_limits(a: &pb::LinuxContainerResources, b: &pb::LinuxContainerResources) -> bool {
    let limits = |r: &pb::LinuxContainerResources| {
        (
            r.cpu_quota.max(0),
            r.cpu_shares.max(CPU_SHARES_MIN),
            r.memory_limit_in_bytes.max(0),
        )
    };
    limits(a) == limits(b)
}

/// What the runtime says is in force, where that is not what was asked for.
pub struct InForce {
    pub cpu_request: Option<Quantity>,
    pub cpu_limit: Option<Quantity>,
    pub memory_limit: Option<Quantity>,
}

/// `asked` is written as the specification has it unless the kernel's figure says something else: shares and quotas are
/// coarser than requests and limits.
pub fn in_force(asked: &Amounts, now: &pb::LinuxContainerResources) -> InForce {
    let text = |n: i64, scale: fn(i64) -> quantity::Quantity, format| Quantity(scale(n).to_text(format));
    let cpu = |milli: i64| text(milli, quantity::Quantity::from_milli, quantity::Format::DecimalSi);
    let quota = now.cpu_quota.max(0);
    let period = if now.cpu_period > 0 {
        now.cpu_period
    } else {
        CPU_PERIOD_US
    };
    let shares = now.cpu_shares.max(CPU_SHARES_MIN);
    let memory = now.memory_limit_in_bytes.max(0);
    let other = |differs: bool, value: Quantity| differs.then_some(value);
    InForce {
        cpu_request: other(
            now.cpu_shares > 0 && shares != cpu_shares(asked.cpu_request_milli),
            cpu((shares.saturating_mul(1000) + 1023) / 1024),
        ),
        cpu_limit: other(
            quota != cpu_quota(asked.cpu_limit_milli) && quota > 0,
            cpu(quota.saturating_mul(1000) / period),
        ),
        memory_limit: other(
            memory != asked.memory_limit && memory > 0,
            text(memory, quantity::Quantity::from_units, quantity::Format::BinarySi),
        ),
    }
}

/// Whether the container's resizePolicy wants a restart when its pod changes from `current` to `wanted`.
pub fn resize_restarts(c: &Container, current: &Pod, wanted: &Pod) -> bool {
    let with_inherited_limits = |pod: &Pod| {
        let own = Amounts::of(
            pod.container(&c.name)
                .and_then(|container| container.resources.as_ref()),
        );
        let of_pod = Amounts::of(pod.spec().resources.as_ref());
        Amounts {
            cpu_limit_milli: if own.cpu_limit_milli > 0 {
                own.cpu_limit_milli
            } else {
                of_pod.cpu_limit_milli
            },
            memory_limit: if own.memory_limit > 0 {
                own.memory_limit
            } else {
                of_pod.memory_limit
            },
            ..own
        }
    };
    let old = with_inherited_limits(current);
    let new = with_inherited_limits(wanted);
    let cpu = (old.cpu_request_milli, old.cpu_limit_milli) != (new.cpu_request_milli, new.cpu_limit_milli);
    let memory = (old.memory_request, old.memory_limit) != (new.memory_request, new.memory_limit);
    let mut policies = c.resize_policy.iter().flatten();
    policies.any(|p| {
        let changed = match p.resource_name.as_str() {
            "cpu" => cpu,
            "memory" => memory,
            _ => false,
        };
        changed && p.restart_policy == "RestartContainer"
    })
}

/// The pod's own cgroup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PodLimits {
    pub cpu_shares: i64,
    /// 0: none
    pub cpu_quota_us: i64,
    pub cpu_period_us: i64,
    /// 0: none
    pub memory_bytes: i64,
}

fn amount(list: &ResourceList, name: &str) -> quantity::Quantity {
    list.get(name).map(|(quantity, _)| *quantity).unwrap_or_default()
}

/// What the pod as a whole asks for: the sum of its containers unless it says so itself, plus overhead.
pub fn pod_amounts(pod: &Pod) -> Amounts {
    let requests = keelson_pods::requests(pod, Options::default());
    let limits = keelson_pods::limits(pod, Options::default());
    Amounts {
        cpu_request_milli: amount(&requests, "cpu").milli_value(),
        cpu_limit_milli: amount(&limits, "cpu").milli_value(),
        memory_request: amount(&requests, "memory").value(),
        memory_limit: amount(&limits, "memory").value(),
    }
}

/// What the pod asks for of a resource other than CPU, in whole units.
pub fn pod_request(pod: &Pod, name: &str) -> i64 {
    amount(&keelson_pods::requests(pod, Options::default()), name).value()
}

pub fn pod_limits(pod: &Pod) -> PodLimits {
    let spec = pod.spec();
    let all = pod_amounts(pod);
    let each = || pod.containers().map(|c| Amounts::of(c.resources.as_ref()));
    let own = Amounts::of(spec.resources.as_ref());
    // One container without a limit leaves the pod without one.
    let cpu_limited = own.cpu_limit_milli > 0 || each().all(|a| a.cpu_limit_milli > 0);
    let memory_limited = own.memory_limit > 0 || each().all(|a| a.memory_limit > 0);
    PodLimits {
        cpu_shares: cpu_shares(all.cpu_request_milli),
        cpu_quota_us: if cpu_limited { cpu_quota(all.cpu_limit_milli) } else { 0 },
        cpu_period_us: CPU_PERIOD_US,
        memory_bytes: if memory_limited { all.memory_limit } else { 0 },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(resources: &str) -> Pod {
        serde_json::from_str(&format!(
            r#"{{"apiVersion":"v1","kind":"Pod","metadata":{{}},"spec":{{"containers":[{{"name":"a","resources":{resources}}}]}}}}"#
        ))
        .unwrap()
    }

    #[test]
    fn shares_and_quotas() {
        assert_eq!(cpu_shares(0), 2);
        assert_eq!(cpu_shares(500), 512);
        assert_eq!(cpu_quota(500), 50_000);
        assert_eq!(cpu_quota(1), 1_000);
        assert_eq!(cpu_quota(0), 0);
    }

    #[test]
    fn classes_and_scores() {
        let best = pod("{}");
        assert_eq!(Qos::of(&best), Qos::BestEffort);
        let sure = pod(r#"{"requests":{"cpu":"500m","memory":"64Mi"},"limits":{"cpu":"500m","memory":"64Mi"}}"#);
        assert_eq!(Qos::of(&sure), Qos::Guaranteed);
        let burst = pod(r#"{"requests":{"memory":"1Gi"}}"#);
        assert_eq!(Qos::of(&burst), Qos::Burstable);
        let c = &burst.spec.as_ref().unwrap().containers[0];
        assert_eq!(oom_score_adj(&burst, c, 4 << 30), 750);
        assert_eq!(
            oom_score_adj(&best, &best.spec.as_ref().unwrap().containers[0], 1),
            1000
        );
    }

    #[test]
    fn critical_pods_and_sidecars() {
        let mut p: Pod = serde_json::from_value(serde_json::json!({"spec": {
            "priority": 2_000_000_000, "priorityClassName": "system-cluster-critical",
            "initContainers": [{"name": "s", "restartPolicy": "Always"}],
            "containers": [{"name": "a", "resources": {"requests": {"memory": "1Gi"}}},
                {"name": "b", "resources": {"requests": {"memory": "2Gi"}}}]}}))
        .unwrap();
        let score = |p: &Pod, c: &Container| oom_score_adj(p, c, 4 << 30);
        assert_eq!(score(&p, &p.spec().containers[1]), 500);
        assert_eq!(
            score(&p, &p.init_containers()[0]),
            750,
            "as the main container that asks least"
        );
        p.spec.as_mut().unwrap().priority_class_name = Some("system-node-critical".into());
        assert_eq!(score(&p, &p.spec().containers[0]), OOM_GUARANTEED);
    }

    #[test]
    fn sums_of_a_pod() {
        let p: Pod = serde_json::from_value(serde_json::json!({"spec": {
            "overhead": {"cpu": "10m"},
            "initContainers": [
                {"name": "s", "restartPolicy": "Always", "resources": {"requests": {"cpu": "100m"}}},
                {"name": "i", "resources": {"requests": {"cpu": "1", "memory": "9Ei"}}}],
            "containers": [
                {"name": "a", "resources": {"requests": {"cpu": "300m", "memory": "9Ei", "ephemeral-storage": "1Gi"}}},
                {"name": "b", "resources": {"limits": {"cpu": "400m"},
                    "requests": {"cpu": "400m", "memory": "9Ei", "ephemeral-storage": "2Gi"}}}]}}))
        .unwrap();
        let a = pod_amounts(&p);
        assert_eq!((a.cpu_request_milli, a.cpu_limit_milli), (1110, 410));
        assert_eq!(a.memory_request, i64::MAX, "an absurd sum is a large one");
        assert_eq!(pod_request(&p, "ephemeral-storage"), 3 << 30);
        assert_eq!(pod_request(&p, "hugepages-2Mi"), 0);
    }

    #[test]
    fn a_pod_is_limited_only_when_all_its_containers_are() {
        let sure = pod(r#"{"requests":{"cpu":"500m","memory":"64Mi"},"limits":{"cpu":"500m","memory":"64Mi"}}"#);
        let l = pod_limits(&sure);
        assert_eq!((l.cpu_quota_us, l.memory_bytes), (50_000, 64 << 20));
        let l = pod_limits(&pod(r#"{"requests":{"cpu":"250m"}}"#));
        assert_eq!((l.cpu_shares, l.cpu_quota_us, l.memory_bytes), (256, 0, 0));
    }
}
