//! The keys of k3s that are not simply ours: what each becomes, or what takes its place.

use Verdict::{Disables, FileOf, Idle, Refused, Sets};

/// What is done with a key.
#[derive(Clone, Copy)]
pub enum Verdict {
    /// `true` adds this part to `disable`.
    Disables(&'static str),
    /// It names a file with the value of this key.
    FileOf(&'static str),
    /// Rows of a value, and a key and value of ours that it stands for. Other values are refused.
    Sets(&'static [[&'static str; 3]]),
    /// There is nothing to do, for this reason.
    Idle(&'static str),
    /// Any value but `false` is refused, with this remedy.
    Refused(&'static str),
}

/// Keys that share a verdict are separated by spaces.
pub const KEYS: &[(&str, Verdict)] = &[
    ("token-file", FileOf("token")),
    ("agent-token-file", FileOf("agent-token")),
    ("disable-network-policy", Disables("network-policy")),
    ("disable-kube-proxy", Disables("proxy")),
    (
        "flannel-backend",
        Sets(&[
            ["vxlan", "pod-network", "routed"],
            ["vxlan", "vxlan", "true"],
            ["host-gw", "pod-network", "routed"],
            ["host-gw", "vxlan", "false"],
            ["wireguard-native", "pod-network", "wireguard"],
            ["none", "pod-network", "none"],
        ]),
    ),
    ("etcd-disable-snapshots", Sets(&[["true", "snapshot-interval", "0"]])),
    ("no-flannel", Sets(&[["true", "pod-network", "none"]])),
    (
        "disable-selinux",
        Sets(&[["true", "selinux", "false"], ["false", "selinux", "true"]]),
    ),
    ("cluster-init", Idle("every cluster can take further masters")),
    (
        "disable-cloud-controller kube-cloud-controller-manager-arg kube-cloud-controller-arg",
        Idle("no cloud controller is built in"),
    ),
    (
        "egress-selector-mode",
        Idle("each worker that needs one has a tunnel, see `tunnel`"),
    ),
    (
        "etcd-expose-metrics supervisor-metrics",
        Idle("metrics are served unless `disable` has metrics-ports"),
    ),
    ("etcd-snapshot-compress", Idle("snapshots are not compressed")),
    (
        "etcd-snapshot-reconcile-interval",
        Idle("`keelson backup --list` reads the bucket itself"),
    ),
    (
        "flannel-ipv6-masq",
        Idle("what pods send out of the cluster is always masqueraded"),
    ),
    ("prefer-bundled-bin", Idle("no programs are bundled")),
    ("servicelb-namespace", Idle("the load balancer runs no pods")),
    ("secrets-encryption-provider", Idle("new values always use secretbox")),
    (
        "debug v vmodule log alsologtostderr enable-pprof",
        Idle("use `keelson log-level debug` or KEELSON_LOG, and `keelson logs`"),
    ),
    (
        "helm-job-image helm-controller-arg",
        Idle("the built-in controller runs the machine's `helm`, and no Jobs"),
    ),
    (
        "embedded-registry",
        Idle("nodes do not share images; name a mirror in registries.yaml, or put archives into agent/images"),
    ),
    (
        "pause-image system-default-registry airgap-extra-registry",
        Idle("Keelson pulls no images of its own"),
    ),
    (
        "lb-server-port disable-apiserver-lb",
        Idle("a worker chooses a control-plane node by itself, and falls back to `server`"),
    ),
    ("kine-tls", Idle("the datastore always uses TLS")),
    (
        "tls-san-security",
        Idle("the certificate never learns names from clients; list them in `tls-san`"),
    ),
    (
        "etcd-snapshot-name",
        Idle("backups are named after their node; use `etcd-s3-folder`"),
    ),
    (
        "protect-kernel-defaults",
        Idle("the kubelet sets the kernel's values that differ from those it needs, and does not stop"),
    ),
    ("no-deploy", Refused("use `disable`")),
    ("cluster-secret", Refused("use `token`")),
    (
        "datastore-endpoint datastore-cafile datastore-certfile datastore-keyfile",
        Refused("the datastore is built in; use three masters, and `keelson import` for the data"),
    ),
    (
        "cluster-reset cluster-reset-restore-path",
        Refused("run `keelson recover` or `keelson up --restore BACKUP`"),
    ),
    (
        "docker",
        Refused("install cri-dockerd, and name its socket in `container-runtime-endpoint`"),
    ),
    (
        "image-service-endpoint",
        Refused("the runtime of `container-runtime-endpoint` also manages the images"),
    ),
    (
        "disable-agent disable-apiserver disable-controller-manager disable-scheduler disable-etcd",
        Refused("a master runs every component; keep pods off it with `node-taint`"),
    ),
    (
        "flannel-conf flannel-cni-conf",
        Refused("use `pod-network: none`, and deploy flannel"),
    ),
    (
        "vpn-auth vpn-auth-file",
        Refused("use `pod-network: wireguard`, or name the VPN's link in `node-interface`"),
    ),
    ("supervisor-port apiserver-port", Refused("use `api-port`")),
    ("apiserver-bind-address", Refused("use `bind-address`")),
    ("advertise-port", Refused("the advertised port is `api-port`")),
    ("with-node-id", Refused("give each machine its own `node-name`")),
    (
        "node-internal-dns node-external-dns",
        Refused("use `node-ip` and `node-external-ip`"),
    ),
    (
        "nonroot-devices",
        Refused("set device_ownership_from_security_context in a file of containerd.d"),
    ),
    (
        "rootless",
        Refused("Keelson runs as root; pods can have `hostUsers: false`"),
    ),
];

/// The short forms of flags. k3s also takes them as keys.
pub const SHORT_FLAGS: [(char, &str); 8] = [
    ('c', "config"),
    ('d', "data-dir"),
    ('i', "node-ip"),
    ('l', "log"),
    ('o', "write-kubeconfig"),
    ('s', "server"),
    ('t', "token"),
    ('v', "v"),
];

/// All names, with their verdicts.
pub fn all() -> impl Iterator<Item = (&'static str, Verdict)> {
    KEYS.iter()
        .flat_map(|(names, verdict)| names.split(' ').map(|name| (name, *verdict)))
}

impl Verdict {
    /// For the manual and the help.
    pub fn describe(self) -> String {
        match self {
            Disables(part) => format!("Adds `{part}` to `disable`"),
            FileOf(key) => format!("File that holds the value of `{key}`"),
            Sets(rows) => Vec::from_iter(
                rows.iter()
                    .map(|[given, key, value]| format!("`{given}` sets `{key}: {value}`")),
            )
            .join("; "),
            Idle(why) => format!("No effect: {why}"),
            Refused(remedy) => format!("Refused: {remedy}"),
        }
    }
}
