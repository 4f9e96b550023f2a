//! What the kubelet counts and times for `/metrics`, under upstream's names.
use keelson_metrics::{Counter, Family, Histogram, Registry};
use std::sync::Arc;
use std::time::Duration;

/// Prometheus' default buckets.
pub const SHORT_SECONDS: &[f64] = &[0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];
const LONG_SECONDS: &[f64] = &[
    0.1, 0.25, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0, 900.0, 3600.0,
];
const OPERATION: &[&str] = &["operation_type"];

type Counters = Arc<Family<Counter>>;
type Histograms = Arc<Family<Histogram>>;

/// The instruments of one kubelet.
pub struct Metrics {
    pub registry: Registry,
    pub evictions: Counters,
    pub preemptions: Counters,
    pub rejections: Counters,
    pub started_pods: Counters,
    pub started_containers: Counters,
    pub pod_start: Histograms,
    pub pod_worker: Histograms,
    pub cgroups: Histograms,
    pub relist: Histograms,
    runtime_calls: Counters,
    runtime_errors: Counters,
    runtime_seconds: Histograms,
}

impl Default for Metrics {
    fn default() -> Self {
        let r = Registry::default();
        Metrics {
            evictions: r.counters("kubelet_evictions", "Evicted pods.", &["eviction_signal"]),
            preemptions: r.counters("kubelet_preemptions", "Preempted pods.", &["preemption_signal"]),
            rejections: r.counters("kubelet_admission_rejections_total", "Refused pods.", &["reason"]),
            started_pods: r.counters("kubelet_started_pods_total", "Attempts to start a sandbox.", &[]),
            started_containers: r.counters(
                "kubelet_started_containers_total",
                "Attempts to start a container.",
                &["container_type"],
            ),
            pod_start: r.histograms(
                "kubelet_pod_start_duration_seconds",
                "Time from a pod's arrival until it runs.",
                &[],
                LONG_SECONDS,
            ),
            pod_worker: r.histograms(
                "kubelet_pod_worker_duration_seconds",
                "Time of one step of a pod's worker.",
                OPERATION,
                SHORT_SECONDS,
            ),
            cgroups: r.histograms(
                "kubelet_cgroup_manager_duration_seconds",
                "Time to change a pod's cgroup.",
                OPERATION,
                SHORT_SECONDS,
            ),
            relist: r.histograms(
                "kubelet_pleg_relist_duration_seconds",
                "Time to list all containers.",
                &[],
                SHORT_SECONDS,
            ),
            runtime_calls: r.counters("kubelet_runtime_operations_total", "CRI calls.", OPERATION),
            runtime_errors: r.counters(
                "kubelet_runtime_operations_errors_total",
                "Failed CRI calls.",
                OPERATION,
            ),
            runtime_seconds: r.histograms(
                "kubelet_runtime_operations_duration_seconds",
                "Time of CRI calls.",
                OPERATION,
                SHORT_SECONDS,
            ),
            registry: r,
        }
    }
}

impl Metrics {
    /// Records a call of a CRI method, named in snake case.
    pub fn runtime_call(&self, method: &str, took: Duration, failed: bool) {
        let operation = method.replace("pod_sandbox", "podsandbox");
        self.runtime_calls.with(&[&operation]).inc();
        self.runtime_seconds.with(&[&operation]).observe_seconds(took);
        if failed {
            self.runtime_errors.with(&[&operation]).inc();
        }
    }
}
