//! `/metrics/slis`: the results of a component's health checks.

use crate::{Owner, Page, Registry};

/// It has no `process_*`: Prometheus scrapes this page and `/metrics` under the same labels.
#[derive(Default)]
pub struct HealthChecks(Registry);

impl HealthChecks {
    /// Counts a run of the check `name`; `kind` is `healthz`, `livez` or `readyz`.
    pub fn record(&self, kind: &str, name: &str, passed: bool) {
        let last = self.0.gauges(
            "kubernetes_healthcheck",
            "1 if the check passed last time.",
            &["name", "type"],
        );
        last.with_owner(Owner::CLUSTER, &[name, kind]).set(passed.into());
        let runs = self.0.counters(
            "kubernetes_healthchecks_total",
            "Runs of a check.",
            &["name", "status", "type"],
        );
        runs.with_owner(Owner::CLUSTER, &[name, if passed { "success" } else { "error" }, kind])
            .inc();
    }

    /// The page.
    pub fn render(&self) -> String {
        self.0.write(Page::default()).into_text()
    }
}
