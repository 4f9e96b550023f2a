//! Flags of both kube-controller-manager and kube-scheduler that Keelson does not act on, each with the reason.

use crate::unsupported_flags::Verdict::{Idle, Missing, Only};
use crate::unsupported_flags::{Flags, Row};

pub const COMPATIBILITY: &str = "each kind is stored in one form, which all supported versions read";
pub const LOGS: &str = "the log goes unbuffered to standard error; KEELSON_LOG sets the levels of its parts";
pub const METRICS: &str = "the set of metrics is fixed";
const PROFILES: &str = "there are no Go profiles";
const HTTP2: &str = "the port serves HTTP/1.1, and HTTP/2 with 16 streams";
pub const SOCKET: &str = "the port always has SO_REUSEADDR and never SO_REUSEPORT";

pub struct Table;

impl Flags for Table {
    const ROWS: &[Row] = &[
        ("min-compatibility-version", false, Idle(COMPATIBILITY)),
        ("log-flush-frequency", false, Idle(LOGS)),
        ("log-json-info-buffer-size", false, Idle(LOGS)),
        ("log-json-split-stream", true, Idle(LOGS)),
        ("log-text-info-buffer-size", false, Idle(LOGS)),
        ("log-text-split-stream", true, Idle(LOGS)),
        ("vmodule", false, Idle(LOGS)),
        ("allow-metric-labels", false, Idle(METRICS)),
        ("allow-metric-labels-manifest", false, Idle(METRICS)),
        ("disabled-metrics", false, Idle(METRICS)),
        ("show-hidden-metrics-for-version", false, Idle(METRICS)),
        ("contention-profiling", true, Idle(PROFILES)),
        ("profiling", true, Idle(PROFILES)),
        ("disable-http2-serving", true, Idle(HTTP2)),
        ("http2-max-streams-per-connection", false, Idle(HTTP2)),
        ("permit-address-sharing", true, Idle(SOCKET)),
        ("permit-port-sharing", true, Idle(SOCKET)),
        (
            "authentication-tolerate-lookup-failure",
            true,
            Idle("the lookup is retried in the background"),
        ),
        ("cert-dir", false, Idle("a self-signed certificate stays in memory")),
        ("kube-api-content-type", false, Idle("the client speaks JSON")),
        (
            "leader-elect-resource-lock",
            false,
            Only(&["leases"], "there is no other"),
        ),
        (
            "tls-sni-cert-key",
            false,
            Missing("there is one certificate, for all names"),
        ),
    ];
}
