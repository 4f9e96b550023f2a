//! What the kubelet counts and times for `/metrics`, under upstream's names.
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::{ContainerStatus, PodStatus};
use k8s_openapi::api::core::v1::{Pod, Volume};
use keelson_metrics::{Counter, Family, HealthChecks, Histogram, Owner, Registry};
use keelson_status_pages::StatusPages;
use keelson_upstream::{Features, Gate};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Prometheus' default buckets.
pub const SHORT_SECONDS: &[f64] = &[0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];
const LONG_SECONDS: &[f64] = &[
    0.1, 0.25, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0, 900.0, 3600.0,
];
const OPERATION: &[&str] = &["operation_type"];

type Counters = Arc<Family<Counter>>;
type Histograms = Arc<Family<Histogram>>;

struct Mount {
    plugin: &'static str,
    /// Since when it is being set up; `None` once it is.
    pending: Option<Instant>,
}

/// The instruments of one kubelet.
pub struct Metrics {
    pub status_pages: StatusPages,
    pub registry: Registry,
    pub evictions: Counters,
    pub preemptions: Counters,
    rejections: Counters,
    pub started_pods: Counters,
    pub started_containers: Counters,
    terminated_containers: Counters,
    pub pod_start: Histograms,
    pub pod_worker: Histograms,
    pub cgroups: Histograms,
    pub relist: Histograms,
    pub health: HealthChecks,
    relist_interval: Histograms,
    last_relist: Mutex<Option<Instant>>,
    mounts: Histograms,
    /// By the pod's uid and the volume's name.
    volumes: Mutex<HashMap<String, HashMap<String, Mount>>>,
    runtime_calls: Counters,
    runtime_errors: Counters,
    runtime_seconds: Histograms,
}

impl Default for Metrics {
    fn default() -> Self {
        Metrics::new(Features::default())
    }
}

impl Metrics {
    /// Registers the metrics of a kubelet of this version.
    pub fn new(features: Features) -> Self {
        let r = Registry::default().with_build_info(features.version().release());
        r.set_native_histograms(features.has(Gate::NativeHistograms));
        Metrics {
            status_pages: StatusPages::new("kubelet", features, &["/configz", "/healthz", "/metrics"]),
            evictions: r.counters("kubelet_evictions", "Evicted pods.", &["eviction_signal"]),
            preemptions: r.counters("kubelet_preemptions", "Preempted pods.", &["preemption_signal"]),
            rejections: r.counters("kubelet_admission_rejections_total", "Refused pods.", &["reason"]),
            started_pods: r.counters("kubelet_started_pods_total", "Attempts to start a sandbox.", &[]),
            started_containers: r.counters(
                "kubelet_started_containers_total",
                "Attempts to start a container.",
                &["container_type"],
            ),
            terminated_containers: r.counters(
                "kubelet_terminated_containers_total",
                "Containers that have ended.",
                &["container_type", "exit_code", "reason"],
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
            health: HealthChecks::default(),
            relist_interval: r.histograms(
                "kubelet_pleg_relist_interval_seconds",
                "Time between two lists of all containers.",
                &[],
                LONG_SECONDS,
            ),
            last_relist: Mutex::default(),
            mounts: r.histograms(
                "storage_operation_duration_seconds",
                "Time to set a volume up, or to fail at it.",
                &["volume_plugin", "operation_name", "status"],
                LONG_SECONDS,
            ),
            volumes: Mutex::default(),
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
    /// Records that a pod was refused.
    pub fn rejected(&self, pod: &Pod, reason: &str) {
        // A pod may request any resource that it invents, and these series are never removed.
        let reason = match reason.strip_prefix("OutOf") {
            None | Some("cpu" | "memory" | "ephemeral-storage" | "pods") => reason,
            Some(_) => "OutOfExtendedResources",
        };
        let owner = Owner::tenant(pod.namespace());
        self.rejections.with_owner(owner, &[reason]).inc();
    }

    /// Records that all containers are listed now.
    pub fn relisting(&self) {
        if let Some(last) = self.last_relist.lock().replace(Instant::now()) {
            self.relist_interval.with(&[]).observe_seconds(last.elapsed());
        }
    }

    /// Records how far an attempt has got with the `volumes` of a pod.
    pub fn mounted<'a>(
        &self,
        pod: &Pod,
        volumes: impl Iterator<Item = &'a Volume>,
        ready: &crate::volumes::Ready,
        began: Instant,
    ) {
        let mut all = self.volumes.lock();
        let mounts = all.entry(pod.uid().into()).or_default();
        for volume in volumes {
            let name = &volume.name;
            let mount = mounts.entry(name.clone()).or_insert(Mount {
                plugin: plugin_name(volume),
                pending: Some(began),
            });
            let observe = |status, since: Instant| {
                self.mounts
                    .with(&[mount.plugin, "volume_mount", status])
                    .observe_seconds(since.elapsed())
            };
            if ready.failures.contains_key(name) {
                observe("fail-unknown", began);
            } else if let Some(since) = mount
                .pending
                .take_if(|_| ready.paths.contains_key(name) || ready.devices.contains_key(name))
            {
                observe("success", since);
            }
        }
    }

    /// The plugin of each volume of a pod, and whether it is set up.
    pub fn volumes_of(&self, uid: &str) -> Vec<(&'static str, bool)> {
        self.volumes
            .lock()
            .get(uid)
            .into_iter()
            .flatten()
            .map(|(_, mount)| (mount.plugin, mount.pending.is_none()))
            .collect()
    }

    /// Counts the containers whose end the earlier status does not show yet.
    pub fn count_terminations(&self, pod: &Pod, before: &PodStatus, now: &PodStatus) {
        // A container that waits for its restart shows its end only as its last state.
        let last_end = |status: &ContainerStatus| {
            status
                .state
                .iter()
                .chain(&status.last_state)
                .find_map(|state| state.terminated.clone())
        };
        for (container_type, before, now) in [
            ("container", &before.container_statuses, &now.container_statuses),
            (
                "init_container",
                &before.init_container_statuses,
                &now.init_container_statuses,
            ),
            (
                "ephemeral_container",
                &before.ephemeral_container_statuses,
                &now.ephemeral_container_statuses,
            ),
        ] {
            let known: Vec<_> = before
                .iter()
                .flatten()
                .filter_map(last_end)
                .map(|end| end.container_id)
                .collect();
            for end in now
                .iter()
                .flatten()
                .filter_map(last_end)
                .filter(|end| !known.contains(&end.container_id))
            {
                let labels = [
                    container_type,
                    &end.exit_code.to_string(),
                    &end.reason.unwrap_or_default(),
                ];
                self.terminated_containers
                    .with_owner(Owner::tenant(pod.namespace()), &labels)
                    .inc();
            }
        }
    }

    /// The pod is gone.
    pub fn forget(&self, uid: &str) {
        self.volumes.lock().remove(uid);
    }

    /// Records a call of a CRI method, named in snake case.
    pub fn runtime_call(&self, method: &str, took: Duration, failed: bool) {
        let operation = method.replace("pod_sandbox", "podsandbox");
        self.runtime_calls.with_owner(Owner::CLUSTER, &[&operation]).inc();
        self.runtime_seconds
            .with_owner(Owner::CLUSTER, &[&operation])
            .observe_seconds(took);
        if failed {
            self.runtime_errors.with_owner(Owner::CLUSTER, &[&operation]).inc();
        }
    }
}

fn plugin_name(volume: &Volume) -> &'static str {
    let plugins = [
        (volume.config_map.is_some(), "kubernetes.io/configmap"),
        (volume.secret.is_some(), "kubernetes.io/secret"),
        (volume.projected.is_some(), "kubernetes.io/projected"),
        (volume.downward_api.is_some(), "kubernetes.io/downward-api"),
        (volume.empty_dir.is_some(), "kubernetes.io/empty-dir"),
        (volume.host_path.is_some(), "kubernetes.io/host-path"),
        (volume.nfs.is_some(), "kubernetes.io/nfs"),
        (volume.csi.is_some(), "kubernetes.io/csi"),
    ];
    plugins
        .into_iter()
        .find_map(|(is_used, name)| is_used.then_some(name))
        .unwrap_or("kubernetes.io/persistent-volume")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_that_pods_invent_share_one_series() {
        let metrics = Metrics::default();
        for reason in ["OutOfexample.com/a", "OutOfexample.com/b", "OutOfcpu"] {
            metrics.rejected(&Pod::default(), reason);
        }
        let page = metrics.registry.render();
        let series: Vec<_> = page
            .lines()
            .filter_map(|line| line.strip_prefix("kubelet_admission_rejections_total"))
            .collect();
        assert_eq!(
            series,
            [r#"{reason="OutOfExtendedResources"} 2"#, r#"{reason="OutOfcpu"} 1"#]
        );
    }
}
