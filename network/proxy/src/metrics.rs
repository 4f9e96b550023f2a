//! Metrics under kube-proxy's names.

use crate::Options;
use k8s_openapi::jiff::Timestamp;
use keelson_metrics::{Counter, Exponential, Family, Gauge, Histogram, SECONDS};
use std::sync::Arc;
use std::time::Duration;

const BY_FAMILY: &[&str] = &["ip_family"];

/// The value of the label `ip_family`.
pub fn label(family: keelson_nftables::Family) -> &'static str {
    match family {
        keelson_nftables::Family::V4 => "IPv4",
        keelson_nftables::Family::V6 => "IPv6",
    }
}

/// One transaction covers both families, so it is reported under each.
pub struct Metrics {
    families: Vec<&'static str>,
    syncs: Arc<Family<Histogram>>,
    full_syncs: Arc<Family<Histogram>>,
    partial_syncs: Arc<Family<Histogram>>,
    programming: Arc<Family<Histogram>>,
    last_queued: Arc<Family<Gauge>>,
    last_synced: Arc<Family<Gauge>>,
    failures: Arc<Family<Counter>>,
    pub deleted_flows: Arc<Family<Counter>>,
    pub service_changes: Arc<Counter>,
    pub endpoint_changes: Arc<Counter>,
    pub healthz: Arc<Family<Counter>>,
    pub livez: Arc<Family<Counter>>,
}

impl Metrics {
    pub fn new(options: &Options) -> Metrics {
        let r = &options.metrics;
        let seconds =
            |name, help, count| r.histograms(name, help, BY_FAMILY, &Exponential { count, ..SECONDS }.bounds());
        let total = |name, help| r.counters(name, help, &[]).with(&[]);
        Metrics {
            families: options.families.iter().map(|f| label(*f)).collect(),
            syncs: seconds(
                "kubeproxy_sync_proxy_rules_duration_seconds",
                "Time to compute and write rules.",
                15,
            ),
            full_syncs: seconds(
                "kubeproxy_sync_full_proxy_rules_duration_seconds",
                "Time to replace the table.",
                15,
            ),
            partial_syncs: seconds(
                "kubeproxy_sync_partial_proxy_rules_duration_seconds",
                "Time to write a change.",
                15,
            ),
            programming: seconds(
                "kubeproxy_network_programming_duration_seconds",
                "Time from a change of a pod or Service to its rules.",
                19,
            ),
            last_queued: r.gauges(
                "kubeproxy_sync_proxy_rules_last_queued_timestamp_seconds",
                "When the last write began.",
                BY_FAMILY,
            ),
            last_synced: r.gauges(
                "kubeproxy_sync_proxy_rules_last_timestamp_seconds",
                "When the last write succeeded.",
                BY_FAMILY,
            ),
            failures: r.counters(
                "kubeproxy_sync_proxy_rules_nftables_sync_failures_total",
                "Failed transactions.",
                BY_FAMILY,
            ),
            deleted_flows: r.counters(
                "kubeproxy_conntrack_reconciler_deleted_entries_total",
                "Stale flows deleted.",
                BY_FAMILY,
            ),
            service_changes: total(
                "kubeproxy_sync_proxy_rules_service_changes_total",
                "Events of Services.",
            ),
            endpoint_changes: total(
                "kubeproxy_sync_proxy_rules_endpoint_changes_total",
                "Events of EndpointSlices.",
            ),
            healthz: r.counters("kubeproxy_proxy_healthz_total", "Answers of /healthz.", &["code"]),
            livez: r.counters("kubeproxy_proxy_livez_total", "Answers of /livez.", &["code"]),
        }
    }

    pub fn began(&self) {
        for family in &self.families {
            self.last_queued.with(&[family]).set(Timestamp::now().as_second());
        }
    }

    pub fn failed(&self) {
        for family in &self.families {
            self.failures.with(&[family]).inc();
        }
    }

    /// `triggers` are the times of the changes that led to the transaction.
    pub fn succeeded(&self, is_full: bool, took: Duration, triggers: &[Timestamp]) {
        let now = Timestamp::now();
        let kind = if is_full { &self.full_syncs } else { &self.partial_syncs };
        for family in &self.families {
            self.syncs.with(&[family]).observe_seconds(took);
            kind.with(&[family]).observe_seconds(took);
            self.last_synced.with(&[family]).set(now.as_second());
            for at in triggers {
                self.programming
                    .with(&[family])
                    .observe(now.duration_since(*at).as_secs_f64().max(0.0));
            }
        }
    }
}
