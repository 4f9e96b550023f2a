//! kube-scheduler's metrics.
use crate::queue::Attempt;
use keelson_metrics::{Counter, Exponential, Family, Gauge, Histogram, Owner, Registry};
use std::sync::Arc;

/// Pods that took this many attempts or more share a series.
const ATTEMPTS_MAX: u32 = 15;

pub struct Metrics {
    attempts: Arc<Family<Counter>>,
    attempt_seconds: Arc<Family<Histogram>>,
    pod_seconds: Arc<Family<Histogram>>,
    pod_attempts: Arc<Histogram>,
    pub algorithm_seconds: Arc<Histogram>,
    pub preemption_attempts: Arc<Counter>,
    pub preemption_victims: Arc<Histogram>,
    pub cached_nodes: Arc<Gauge>,
    pub cached_pods: Arc<Gauge>,
}

impl Metrics {
    pub fn new(registry: &Registry) -> Self {
        let doubling = |name, help, labels, first, count| {
            registry.histograms(
                name,
                help,
                labels,
                &Exponential {
                    first,
                    factor: 2.0,
                    count,
                }
                .bounds(),
            )
        };
        let single = |name, help, first, count| doubling(name, help, &[], first, count).with(&[]);
        let cached = registry.gauges("scheduler_cache_size", "Objects in the cache.", &["type"]);
        let preemptions = registry.counters("scheduler_preemption_attempts_total", "Searches for victims.", &[]);
        Metrics {
            attempts: registry.counters(
                "scheduler_schedule_attempts_total",
                "Attempts to schedule a pod.",
                &["result", "profile"],
            ),
            attempt_seconds: doubling(
                "scheduler_scheduling_attempt_duration_seconds",
                "Time of one attempt, with its binding.",
                &["result", "profile"],
                0.001,
                15,
            ),
            pod_seconds: doubling(
                "scheduler_pod_scheduling_sli_duration_seconds",
                "Time from a pod's first attempt to its binding.",
                &["attempts"],
                0.01,
                20,
            ),
            pod_attempts: single(
                "scheduler_pod_scheduling_attempts",
                "Attempts that a scheduled pod took.",
                1.0,
                5,
            ),
            algorithm_seconds: single(
                "scheduler_scheduling_algorithm_duration_seconds",
                "Time to choose a node.",
                0.001,
                15,
            ),
            preemption_attempts: preemptions.with(&[]),
            preemption_victims: single("scheduler_preemption_victims", "Victims of one preemption.", 1.0, 7),
            cached_nodes: cached.with(&["nodes"]),
            cached_pods: cached.with(&["pods"]),
        }
    }

    /// An attempt has ended; `result` is `scheduled`, `unschedulable` or `error`.
    pub fn attempted(&self, attempt: &Attempt, result: &str) {
        let labels = [result, &attempt.pod.class.scheduler_name];
        self.attempts.with_owner(Owner::CLUSTER, &labels).inc();
        self.attempt_seconds
            .with_owner(Owner::CLUSTER, &labels)
            .observe_seconds(attempt.began.elapsed());
    }

    /// A pod was bound.
    pub fn scheduled(&self, attempt: &Attempt) {
        self.attempted(attempt, "scheduled");
        self.pod_attempts.observe(attempt.number.into());
        let attempts = match attempt.number {
            ATTEMPTS_MAX.. => format!("{ATTEMPTS_MAX}+"),
            few => few.to_string(),
        };
        self.pod_seconds
            .with_owner(Owner::CLUSTER, &[&attempts])
            .observe_seconds(attempt.first_began.elapsed());
    }
}
