//! Flags of kube-apiserver that this server does not act on, each with the reason.

use crate::unsupported_flags::Verdict::{Idle, Missing, Only};
use crate::unsupported_flags::{Flags, Row};

const FLAGS: &[Row] = &[
    (
        "admission-control",
        false,
        Missing("use --enable-admission-plugins and --disable-admission-plugins"),
    ),
    (
        "allow-privileged",
        true,
        Only(&["true"], "privileged containers cannot be forbidden"),
    ),
    (
        "authorization-policy-file",
        false,
        Missing("the mode ABAC is not built"),
    ),
    (
        "contention-profiling",
        true,
        Only(&["false"], "there are no Go profiles"),
    ),
    ("cors-allowed-origins", false, Missing("CORS is not built")),
    ("default-watch-cache-size", false, Idle("the watch cache sizes itself")),
    (
        "delete-collection-workers",
        false,
        Idle("the size of a collection decides how many objects are deleted at once"),
    ),
    (
        "disable-http2-serving",
        true,
        Only(&["false"], "HTTP/2 is always served"),
    ),
    (
        "egress-selector-config-file",
        false,
        Missing("egress selection is not built"),
    ),
    (
        "enable-garbage-collector",
        true,
        Only(&["true"], "finalizers of garbage collection are always served"),
    ),
    ("etcd-count-metric-poll-period", false, Idle("there is no such metric")),
    ("etcd-db-metric-poll-interval", false, Idle("there is no such metric")),
    ("etcd-servers-overrides", false, Missing("all kinds are in one etcd")),
    (
        "external-hostname",
        false,
        Missing("clients are told --advertise-address"),
    ),
    (
        "goaway-chance",
        false,
        Only(&["0"], "connections are not moved between servers"),
    ),
    (
        "kubernetes-service-node-port",
        false,
        Only(&["0"], "Service kubernetes has no node port"),
    ),
    (
        "min-request-timeout",
        false,
        Only(&["1800"], "watches without a timeout last 1800 seconds to twice that"),
    ),
    (
        "peer-ca-file",
        false,
        Missing("requests are not passed on to other API servers"),
    ),
    ("profiling", true, Only(&["false"], "there are no Go profiles")),
    (
        "service-account-lookup",
        true,
        Only(&["true"], "tokens of accounts that are gone are never good"),
    ),
    (
        "shutdown-delay-duration",
        false,
        Only(&["0", "0s"], "a stop begins at once"),
    ),
    ("storage-backend", false, Only(&["etcd3"], "there is no other")),
    (
        "storage-media-type",
        false,
        Only(
            &["application/vnd.kubernetes.protobuf"],
            "objects are stored as protobuf",
        ),
    ),
    (
        "strict-transport-security-directives",
        false,
        Missing("the header is not sent"),
    ),
    (
        "tls-sni-cert-key",
        false,
        Missing("there is one certificate, for all names"),
    ),
    (
        "vmodule",
        false,
        Idle("there are no such modules; KEELSON_LOG sets levels of parts"),
    ),
    ("watch-cache", true, Only(&["true"], "there is always a watch cache")),
    ("watch-cache-sizes", false, Idle("the watch cache sizes itself")),
];

pub struct Table;

impl Flags for Table {
    const ROWS: &[Row] = FLAGS;
}
