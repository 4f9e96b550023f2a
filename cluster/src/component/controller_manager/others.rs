//! Flags of kube-controller-manager that Keelson does not act on, each with the reason.

use crate::component::others::Verdict::{Idle, Missing, Only};
use crate::component::others::{Flags, Row};

const CLOUD: &str = "a cloud-controller-manager does what depends on a cloud";
const EVENTS: &str = "the controllers act on events and deadlines, not on a period";
const BATCH: &str = "changes of endpoints are not held back";
const PLUGINS: &str = "there are no in-tree volume plugins";
const GATES: &str = "features are as Kubernetes 1.35 has them by default";
const LOGS: &str = "the log is unbuffered text on standard error; KEELSON_LOG sets the levels of its parts";
const METRICS: &str = "the set of metrics is fixed";
const PROFILES: &str = "there are no Go profiles";
const TLS: &str = "the port serves TLS 1.2 and 1.3, with ECDHE and AEAD ciphers only";
const HTTP2: &str = "the port serves HTTP/1.1, and HTTP/2 with 16 streams";
const SOCKET: &str = "the port always has SO_REUSEADDR and never SO_REUSEPORT";
const AT_ONCE: &str = "the controllers start and stop at once";
const MIGRATION: &str = "no controller moves to another manager's Lease";

pub struct Table;

impl Flags for Table {
    const ROWS: &[Row] = &[
        ("allow-untagged-cloud", true, Idle(CLOUD)),
        ("cloud-config", false, Idle(CLOUD)),
        ("cluster-name", false, Idle(CLOUD)),
        ("concurrent-service-syncs", false, Idle(CLOUD)),
        ("configure-cloud-routes", true, Idle(CLOUD)),
        ("external-cloud-volume-plugin", false, Idle(CLOUD)),
        ("node-sync-period", false, Idle(CLOUD)),
        ("route-reconciliation-period", false, Idle(CLOUD)),
        ("attach-detach-reconcile-sync-period", false, Idle(EVENTS)),
        ("disable-attach-detach-reconcile-sync", true, Idle(EVENTS)),
        ("min-resync-period", false, Idle(EVENTS)),
        ("namespace-sync-period", false, Idle(EVENTS)),
        ("node-monitor-period", false, Idle(EVENTS)),
        ("resource-quota-sync-period", false, Idle(EVENTS)),
        ("endpoint-updates-batch-period", false, Idle(BATCH)),
        ("endpointslice-updates-batch-period", false, Idle(BATCH)),
        ("mirroring-endpointslice-updates-batch-period", false, Idle(BATCH)),
        ("enable-hostpath-provisioner", true, Idle(PLUGINS)),
        ("flex-volume-plugin-dir", false, Idle(PLUGINS)),
        ("pv-recycler-increment-timeout-nfs", false, Idle(PLUGINS)),
        ("pv-recycler-minimum-timeout-hostpath", false, Idle(PLUGINS)),
        ("pv-recycler-minimum-timeout-nfs", false, Idle(PLUGINS)),
        ("pv-recycler-pod-template-filepath-hostpath", false, Idle(PLUGINS)),
        ("pv-recycler-pod-template-filepath-nfs", false, Idle(PLUGINS)),
        ("pv-recycler-timeout-increment-hostpath", false, Idle(PLUGINS)),
        ("concurrent-device-taint-eviction-syncs", false, Idle(GATES)),
        ("emulated-version", false, Idle(GATES)),
        ("feature-gates", false, Idle(GATES)),
        ("min-compatibility-version", false, Idle(GATES)),
        ("log-flush-frequency", false, Idle(LOGS)),
        ("log-json-info-buffer-size", false, Idle(LOGS)),
        ("log-json-split-stream", true, Idle(LOGS)),
        ("log-text-info-buffer-size", false, Idle(LOGS)),
        ("log-text-split-stream", true, Idle(LOGS)),
        ("logging-format", false, Idle(LOGS)),
        ("vmodule", false, Idle(LOGS)),
        ("allow-metric-labels", false, Idle(METRICS)),
        ("allow-metric-labels-manifest", false, Idle(METRICS)),
        ("disabled-metrics", false, Idle(METRICS)),
        ("show-hidden-metrics-for-version", false, Idle(METRICS)),
        ("contention-profiling", true, Idle(PROFILES)),
        ("profiling", true, Idle(PROFILES)),
        ("tls-cipher-suites", false, Idle(TLS)),
        ("tls-min-version", false, Idle(TLS)),
        ("disable-http2-serving", true, Idle(HTTP2)),
        ("http2-max-streams-per-connection", false, Idle(HTTP2)),
        ("permit-address-sharing", true, Idle(SOCKET)),
        ("permit-port-sharing", true, Idle(SOCKET)),
        ("controller-shutdown-timeout", false, Idle(AT_ONCE)),
        ("controller-start-interval", false, Idle(AT_ONCE)),
        (
            "authentication-tolerate-lookup-failure",
            true,
            Idle("the lookup is retried in the background"),
        ),
        ("cert-dir", false, Idle("a self-signed certificate stays in memory")),
        ("kube-api-content-type", false, Idle("the client speaks JSON")),
        ("max-endpoints-per-slice", false, Idle("a slice holds 100")),
        ("mirroring-max-endpoints-per-subset", false, Idle("1000 are mirrored")),
        ("cidr-allocator-type", false, Only(&["RangeAllocator"], CLOUD)),
        ("cloud-provider", false, Only(&["", "external"], CLOUD)),
        (
            "enable-dynamic-provisioning",
            true,
            Only(&["true"], "claims are always offered to their provisioner"),
        ),
        ("enable-leader-migration", true, Only(&["false"], MIGRATION)),
        (
            "leader-elect-resource-lock",
            false,
            Only(&["leases"], "there is no other"),
        ),
        ("leader-migration-config", false, Missing(MIGRATION)),
        (
            "tls-sni-cert-key",
            false,
            Missing("there is one certificate, for all names"),
        ),
    ];
}
