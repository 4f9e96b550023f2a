//! How a node agent is started.
use crate::pod::dns::Resolver;
use crate::{
    CgroupDriver, CredentialProvider, Eviction, ImageVerification, PlacementSettings, Registration, Serving, Shutdown,
};
use keelson_upstream::Features;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// What the agent holds back from pods for the system and for itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reserved {
    pub cpu_milli: i64,
    pub memory_bytes: i64,
    pub ephemeral_storage_bytes: i64,
}

/// Disk thresholds of image garbage collection, in percent of the image filesystem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImageGc {
    /// Collection starts above this use.
    pub high_percent: u8,
    /// and goes on until below this one.
    pub low_percent: u8,
    /// Images younger than this are never removed.
    pub age_min: Duration,
    /// Images that were not used for longer are removed, however empty the disk is.
    pub age_max: Option<Duration>,
    /// The time between two collections.
    pub period: Duration,
}

impl Default for ImageGc {
    fn default() -> Self {
        ImageGc {
            high_percent: 85,
            low_percent: 80,
            age_min: Duration::from_secs(120),
            age_max: None,
            period: Duration::from_secs(300),
        }
    }
}

/// Whether containers may use swap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SwapBehavior {
    #[default]
    NoSwap,
    /// Burstable containers get swap in proportion to their memory request. It needs cgroup v2.
    LimitedSwap,
}

impl std::str::FromStr for SwapBehavior {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "" | "NoSwap" => Ok(SwapBehavior::NoSwap),
            "LimitedSwap" => Ok(SwapBehavior::LimitedSwap),
            _ => Err(format!(
                r#"memorySwap.swapBehavior {text:?} must be one of: "", "LimitedSwap" or "NoSwap""#
            )),
        }
    }
}

/// What the node keeps and serves beyond upstream's kubelet. All is off by default.
#[derive(Clone, Debug, Default)]
pub struct Insight {
    /// Keep the logs of containers that are gone.
    pub archives_logs: bool,
    /// Keep the last hour of usage.
    pub keeps_usage: bool,
    /// Annotate the Node with trouble that only it can see.
    pub reports_findings: bool,
    /// Other components of this process, for `/metrics?component=NAME`.
    pub component_metrics: BTreeMap<&'static str, keelson_metrics::Registry>,
}

/// How one node agent runs. Paths are absolute; PEM files are made by whoever composes the cluster.
#[derive(Clone, Debug)]
pub struct Options {
    /// The Kubernetes version and the feature gates.
    pub features: Features,
    pub node_name: String,
    /// Its IP family comes first in the addresses of pods.
    pub node_ip: IpAddr,
    /// The address of the other family, on a dual-stack node.
    pub secondary_node_ip: Option<IpAddr>,
    /// `kubernetes.io/hostname`; the node's name where empty.
    pub hostname: String,
    /// Unix socket of the container runtime, with or without `unix://`.
    pub cri_endpoint: String,
    /// Pod directories live under `<root_dir>/pods`.
    pub root_dir: PathBuf,
    pub pod_logs_dir: PathBuf,
    /// Where sysfs is mounted. Huge pages and the state of SELinux are read from it, and the SELinux policy from
    /// `etc` and `usr` beside it.
    pub sysfs: PathBuf,
    /// Gets a link to the log of each container, for log collectors.
    pub container_logs_dir: Option<PathBuf>,
    /// Put on the Node when it has none; empty leaves it to others. A comma separates the ranges of two families.
    pub pod_cidr: String,
    /// Addresses of cluster DNS; without any, every pod gets the node's resolver.
    pub cluster_dns: Vec<IpAddr>,
    pub cluster_domain: String,
    /// Cgroup (cgroupfs notation, e.g. `/keelson`) under which `kubepods` is made; `/` is the root.
    pub cgroup_parent: String,
    pub cgroup_driver: CgroupDriver,
    /// Where the HTTPS server listens.
    pub listen: SocketAddr,
    /// Opens the socket at `listen`. A process that has inherited it returns that one.
    pub bind: fn(SocketAddr) -> std::io::Result<std::net::TcpListener>,
    /// The port told to the API server; the bound one where `None`.
    pub advertise_port: Option<u16>,
    pub tls_cert: PathBuf,
    pub tls_key: PathBuf,
    /// The node's client certificate, if it is in a file. Only its expiry is read.
    pub client_cert: PathBuf,
    pub tracing: Option<keelson_otlp::Config>,
    pub insight: Insight,
    /// CA of client certificates that the HTTPS server accepts; empty accepts none.
    pub client_ca: PathBuf,
    pub serving: Serving,
    pub registration: Registration,
    /// Containers without a seccomp profile get the runtime's default one.
    pub seccomp_default: bool,
    /// Labels put on the Node at registration, beside the standard ones.
    pub labels: BTreeMap<String, String>,
    /// Image of sandboxes: never collected.
    pub pause_image: String,
    /// Where the node's own registry logins may be, after `config.json` in `root_dir`.
    pub docker_config_files: Vec<PathBuf>,
    /// Programs that return registry logins.
    pub credential_providers: Vec<CredentialProvider>,
    pub reserved: Reserved,
    pub placement: PlacementSettings,
    /// The period in which a container gets its CPU limit, or `None` if CPU limits are not enforced.
    pub cpu_quota_period: Option<Duration>,
    /// Whether the kernel spares the memory that pods have requested when it reclaims. It needs cgroup v2.
    pub protects_requested_memory: bool,
    /// How far between its request and its limit a container's allocations are throttled. It needs cgroup v2.
    pub memory_throttling_factor: Option<f64>,
    pub image_gc: ImageGc,
    pub image_verification: ImageVerification,
    /// The number of user and group ids of a pod with its own user namespace. It is a multiple of 65,536.
    pub ids_per_pod: u32,
    pub eviction: Eviction,
    pub shutdown: Shutdown,
    /// A manifest of a static pod, or a folder of them. It need not exist yet.
    pub static_pod_path: Option<PathBuf>,
    /// How often the manifests are read without a notification of a change.
    pub file_check_frequency: Duration,
    pub swap_behavior: SwapBehavior,
    /// Refuse to start on a machine that has swap. Unlike upstream's, the default is `false`.
    pub fail_swap_on: bool,
    /// With cgroup v2, let the OOM killer end single processes instead of whole containers.
    pub single_process_oom_kill: bool,
    /// Processes and threads of one pod.
    pub pod_pids_max: Option<u64>,
    /// The longest back-off of a crashing container.
    pub restart_delay_max: Duration,
    pub pods_max: u32,
    pub container_log_bytes_max: u64,
    pub container_log_files_max: u32,
    /// The resolver file given to pods with dnsPolicy Default, and the source of upstream servers.
    pub resolv_conf: PathBuf,
    /// How often the runtime's containers are compared with those that the agent knows, in case it missed an event.
    pub sync_frequency: Duration,
    /// Sysctls that pods may set beside the safe ones, by name, or by prefix with a `*` at the end.
    pub allowed_unsafe_sysctls: Vec<String>,
    /// Holds containers back until their network policies are in force.
    pub network_gate: Option<std::sync::Arc<dyn crate::NetworkGate>>,
}

impl Options {
    /// The value of `kubernetes.io/hostname`.
    pub(crate) fn hostname(&self) -> String {
        match self.hostname.as_str() {
            "" => self.node_name.clone(),
            name => name.to_owned(),
        }
    }

    /// Options with upstream's defaults for everything that has one.
    pub fn new(node_name: impl Into<String>, node_ip: IpAddr, cri_endpoint: impl Into<String>) -> Self {
        Options {
            features: Features::default(),
            node_name: node_name.into(),
            node_ip,
            secondary_node_ip: None,
            hostname: String::new(),
            cri_endpoint: cri_endpoint.into(),
            root_dir: PathBuf::from("/var/lib/kubelet"),
            pod_logs_dir: PathBuf::from("/var/log/pods"),
            sysfs: PathBuf::from("/sys"),
            container_logs_dir: None,
            pod_cidr: String::new(),
            cluster_dns: Vec::new(),
            cluster_domain: "cluster.local".to_owned(),
            cgroup_parent: "/".to_owned(),
            cgroup_driver: CgroupDriver::Cgroupfs,
            bind: std::net::TcpListener::bind,
            listen: SocketAddr::from(([0, 0, 0, 0], 10250)),
            advertise_port: None,
            tls_cert: PathBuf::new(),
            tls_key: PathBuf::new(),
            client_cert: PathBuf::new(),
            tracing: None,
            insight: Insight::default(),
            client_ca: PathBuf::new(),
            serving: Serving::default(),
            registration: Registration::default(),
            seccomp_default: false,
            labels: BTreeMap::new(),
            pause_image: "registry.k8s.io/pause:3.10.1".to_owned(),
            docker_config_files: Vec::new(),
            credential_providers: Vec::new(),
            reserved: Reserved::default(),
            placement: PlacementSettings::default(),
            cpu_quota_period: Some(Duration::from_millis(100)),
            protects_requested_memory: false,
            memory_throttling_factor: None,
            image_gc: ImageGc::default(),
            image_verification: ImageVerification::default(),
            ids_per_pod: crate::userns::IDS,
            eviction: Eviction::default(),
            shutdown: Shutdown::default(),
            static_pod_path: None,
            file_check_frequency: Duration::from_secs(20),
            swap_behavior: SwapBehavior::default(),
            fail_swap_on: false,
            single_process_oom_kill: false,
            pod_pids_max: None,
            restart_delay_max: Duration::from_secs(300),
            pods_max: 110,
            container_log_bytes_max: 10 << 20,
            container_log_files_max: 5,
            resolv_conf: PathBuf::from("/etc/resolv.conf"),
            sync_frequency: Duration::from_secs(60),
            allowed_unsafe_sysctls: Vec::new(),
            network_gate: None,
        }
    }
}

/// The node's resolver file as pods can use it. The stub of systemd-resolved listens on the node's loopback, where no
/// pod reaches it; the file beside it names the real servers (upstream: kubeadm passes that one as `resolvConf`).
pub fn resolv_conf_for_pods() -> PathBuf {
    choose(
        Path::new("/etc/resolv.conf"),
        Path::new("/run/systemd/resolve/resolv.conf"),
    )
}

fn choose(node: &Path, resolved: &Path) -> PathBuf {
    let servers = |p: &Path| Resolver::parse(&std::fs::read_to_string(p).unwrap_or_default()).servers;
    let local = |s: &String| s.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    let own = servers(node);
    if own.is_empty() || !own.iter().all(local) {
        return node.to_owned();
    }
    if servers(resolved).iter().any(|s| !local(s)) {
        return resolved.to_owned();
    }
    tracing::warn!(
        file = %node.display(),
        "all of the node's name servers are on its loopback: pods with dnsPolicy Default reach none of them"
    );
    node.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resolver_that_pods_reach() {
        let dir = tempfile::tempdir().unwrap();
        let (node, resolved) = (dir.path().join("node"), dir.path().join("resolved"));
        let case = |own: &str, real: &str| {
            std::fs::write(&node, own).unwrap();
            std::fs::write(&resolved, real).unwrap();
            choose(&node, &resolved) == resolved
        };
        let stub = "nameserver 127.0.0.53\noptions edns0 trust-ad\nsearch lan\n";
        assert!(case(stub, "nameserver 192.168.1.1\nsearch lan\n"));
        assert!(!case("nameserver 9.9.9.9\n", "nameserver 192.168.1.1\n"));
        assert!(!case(
            "nameserver 127.0.0.1\nnameserver 9.9.9.9\n",
            "nameserver 1.1.1.1\n"
        ));
        assert!(!case(stub, ""), "nothing better is known");
        assert!(!case("", "nameserver 1.1.1.1\n"));
    }
}
