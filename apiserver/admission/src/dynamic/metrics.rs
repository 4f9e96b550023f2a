//! Metrics of webhooks and policies, under kube-apiserver's names.
use keelson_metrics::{Counter, Family, Histogram, Registry};
use std::collections::HashSet;
use std::sync::Arc;

pub struct Metrics {
    pub seconds: Arc<Family<Histogram>>,
    pub requests: Arc<Family<Counter>>,
    pub rejections: Arc<Family<Counter>>,
    pub failed_open: Arc<Family<Counter>>,
    pub checks: Arc<Family<Counter>>,
}

impl Metrics {
    pub fn new(registry: &Registry) -> Self {
        Metrics {
            seconds: registry.histograms(
                "apiserver_admission_webhook_admission_duration_seconds",
                "Duration of calls of admission webhooks.",
                &["name", "type", "operation", "rejected"],
                &[0.005, 0.025, 0.1, 0.5, 1.0, 2.5, 10.0, 25.0],
            ),
            requests: registry.counters(
                "apiserver_admission_webhook_request_total",
                "Calls of admission webhooks.",
                &["name", "type", "operation", "rejected", "code"],
            ),
            rejections: registry.counters(
                "apiserver_admission_webhook_rejection_count",
                "Requests that a webhook denied, or that failed with it.",
                &["name", "type", "operation", "error_type", "rejection_code"],
            ),
            failed_open: registry.counters(
                "apiserver_admission_webhook_fail_open_count",
                "Failed calls that the failure policy ignored.",
                &["name", "type"],
            ),
            checks: registry.counters(
                "apiserver_validating_admission_policy_check_total",
                "Validations of policies that did not pass.",
                &["policy", "policy_binding", "error_type", "enforcement_action"],
            ),
        }
    }

    /// Drops the series of all but these webhooks, and these pairs of a policy and its binding.
    pub fn keep_only(&self, webhooks: &HashSet<&str>, bindings: &HashSet<[&str; 2]>) {
        let has_webhook = |labels: &[Box<str>]| webhooks.contains(&*labels[0]);
        self.seconds.retain(&has_webhook);
        for family in [&self.requests, &self.rejections, &self.failed_open] {
            family.retain(&has_webhook);
        }
        self.checks
            .retain(&|labels| bindings.contains(&[&*labels[0], &*labels[1]]));
    }
}
