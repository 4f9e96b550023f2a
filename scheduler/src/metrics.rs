//! kube-scheduler's metrics.
use crate::queue::{Queue, QueuedPod};
use keelson_metrics::{Counter, Exponential, Family, Histogram, Registry};
use parking_lot::Mutex;
use std::sync::Arc;

/// Pods that took this many attempts or more share a series.
const ATTEMPTS_MAX: u32 = 15;

pub struct Metrics {
    attempts: Arc<Family<Counter>>,
    attempt_seconds: Arc<Family<Histogram>>,
    pod_seconds: Arc<Family<Histogram>>,
    pod_attempts: Arc<Histogram>,
    pub algorithm_seconds: Arc<Histogram>,
}

impl Metrics {
    pub fn new(registry: &Registry, queue: &Arc<Mutex<Queue>>) -> Self {
        let pending = registry.computed("scheduler_pending_pods", "Pods that wait for a node.", &["queue"]);
        for (part, (name, _)) in { queue.lock().pending() }.into_iter().enumerate() {
            let queue = Arc::downgrade(queue);
            pending
                .with(&[name])
                .set(move || queue.upgrade().map_or(0.0, |q| q.lock().pending()[part].1 as f64));
        }
        let doubling = |first, count| {
            Exponential {
                first,
                factor: 2.0,
                count,
            }
            .bounds()
        };
        let pod_attempts = registry.histograms(
            "scheduler_pod_scheduling_attempts",
            "Attempts that a scheduled pod took.",
            &[],
            &doubling(1.0, 5),
        );
        let algorithm = registry.histograms(
            "scheduler_scheduling_algorithm_duration_seconds",
            "Time to choose a node.",
            &[],
            &doubling(0.001, 15),
        );
        Metrics {
            attempts: registry.counters(
                "scheduler_schedule_attempts_total",
                "Attempts to schedule a pod.",
                &["result", "profile"],
            ),
            attempt_seconds: registry.histograms(
                "scheduler_scheduling_attempt_duration_seconds",
                "Time of one attempt, with its binding.",
                &["result", "profile"],
                &doubling(0.001, 15),
            ),
            pod_seconds: registry.histograms(
                "scheduler_pod_scheduling_sli_duration_seconds",
                "Time from a pod's first attempt to its binding.",
                &["attempts"],
                &doubling(0.01, 20),
            ),
            pod_attempts: pod_attempts.with(&[]),
            algorithm_seconds: algorithm.with(&[]),
        }
    }

    /// An attempt has ended; `result` is `scheduled`, `unschedulable` or `error`.
    pub fn attempted(&self, pod: &QueuedPod, profile: &str, result: &str) {
        self.attempts.with(&[result, profile]).inc();
        self.attempt_seconds
            .with(&[result, profile])
            .observe_seconds(pod.popped.elapsed());
    }

    /// A pod was bound.
    pub fn scheduled(&self, pod: &QueuedPod, profile: &str) {
        self.attempted(pod, profile, "scheduled");
        self.pod_attempts.observe(pod.attempts.into());
        let attempts = match pod.attempts {
            ATTEMPTS_MAX.. => format!("{ATTEMPTS_MAX}+"),
            few => few.to_string(),
        };
        self.pod_seconds
            .with(&[&attempts])
            .observe_seconds(pod.first_popped.elapsed());
    }
}
