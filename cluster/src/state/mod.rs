//! What a machine remembers between starts: the cluster's [`ClusterSettings`], and its own role, addresses and ports.

mod apply;
pub mod config;
pub mod control_plane;
pub mod data;
pub mod layout;
pub mod pki;
mod settings;
pub mod snapshots;
pub mod token;
pub mod version;
use ipnet::IpNet;
use keelson_process::machine;
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Failure, Result};
use layout::Layout;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
mod ports;

pub use settings::{ClusterSettings, Part, comma_separated, nth, overlap};

/// What a machine runs.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, PartialEq, Eq, clap::ValueEnum)]
#[serde(rename_all = "camelCase")]
pub enum Role {
    /// A control-plane node, which also runs pods
    #[default]
    #[value(alias = "server")]
    Master,
    /// A node without the control plane
    #[value(alias = "agent")]
    Worker,
}

/// The file `cluster.json`. Lists hold one item for each address family, the primary family first.
#[derive(Clone, Debug, Default, Serialize, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct State {
    pub cluster: ClusterSettings,
    #[serde(default)]
    pub role: Role,
    /// `HOST:PORT` of the API server that this machine joined through; `None` where the cluster was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joined: Option<String>,
    pub node_name: String,
    pub node_ips: Vec<IpAddr>,
    /// Those of `node_ips` that the user has named. They are waited for, and never replaced. `None` in the files of 0.1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub named_ips: Option<Vec<IpAddr>>,
    /// This node's part of the cluster's pod ranges.
    pub node_cidrs: Vec<IpNet>,
    /// A master's API server listens here; a worker's API balancer does, on loopback.
    pub api_port: u16,
    /// 0 on a worker.
    pub etcd_port: u16,
    pub kubelet_port: u16,
    /// The kubeconfig that this cluster's context was merged into.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubeconfig: Option<std::path::PathBuf>,
    /// The one of the user who ran `sudo keelson up`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user_kubeconfig: Option<UserKubeconfig>,
    /// The datastore's quota. Without one it follows the disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota_bytes: Option<u64>,
    /// Flags of the API server, as `NAME=VALUE`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub apiserver_args: Vec<String>,
    /// The absolute path of a KubeletConfiguration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubelet_config: Option<std::path::PathBuf>,
    /// The absolute path of a CredentialProviderConfig, or of a directory of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_credential_provider_config: Option<std::path::PathBuf>,
    /// The absolute path of the directory of their programs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_credential_provider_bin_dir: Option<std::path::PathBuf>,
    /// The form of the process's log, if one was chosen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_format: Option<keelson_process::logs::Format>,
    /// Whether the API server serves the console.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub console: bool,

    /// Whether containerd runs with `enable_selinux`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub selinux: bool,
    #[serde(default)]
    pub snapshots: snapshots::Schedule,
    #[serde(flatten)]
    pub node: config::table::NodeOptions,
    #[serde(flatten)]
    pub master: config::table::MasterOptions,
    /// The secret with which this master admits machines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<keelson_stdx::Secret>,
    /// The file of settings, unless it is the usual one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<std::path::PathBuf>,
    /// By key.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub origins: BTreeMap<String, config::Origin>,
}

/// `nth` in the primary range. `State::parse` refuses empty lists.
fn primary(nets: &[IpNet], n: u32) -> IpAddr {
    nets.first().map_or(Ipv4Addr::UNSPECIFIED.into(), |net| nth(net, n))
}

impl State {
    /// `None` if the file does not exist. `data_directory::load_state` tells that from a cluster that does not.
    pub fn load(layout: &Layout) -> Result<Option<State>> {
        let path = layout.state_file();
        let state = match fs::read(&path) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            read => read.context(|| "read it").and_then(|bytes| State::parse(&bytes)),
        };
        let mut state = state.map_err(|error| {
            Failure::new(format!(
                "{} is damaged ({error}): {}",
                path.display(),
                State::remedy(layout)
            ))
        })?;
        // An earlier version did not say. It would not have found an address that is not the default route's.
        let is_named = |ip: &&IpAddr| {
            machine::has_address(**ip) && machine::default_address(ip.is_ipv4()).is_some_and(|found| found != **ip)
        };
        state
            .named_ips
            .get_or_insert_with(|| state.node_ips.iter().filter(is_named).copied().collect());
        Ok(Some(state))
    }

    fn load_copy(layout: &Layout) -> Option<State> {
        State::parse(&fs::read(layout.state_copy()).ok()?).ok()
    }

    /// For commands that must work on a damaged machine.
    pub fn load_or_copy(layout: &Layout) -> Option<State> {
        State::load(layout).ok().flatten().or_else(|| State::load_copy(layout))
    }

    /// What brings the file back.
    pub fn remedy(layout: &Layout) -> String {
        if State::load_copy(layout).is_some() {
            return format!(
                "run `cp {} {}`",
                layout.state_copy().display(),
                layout.state_file().display()
            );
        }
        "put the file back; otherwise run `keelson up --restore BACKUP` on a master, or the line of `keelson token create` on \
         a worker. `keelson down --purge` deletes the cluster and its volumes"
            .into()
    }

    /// Reads a state file. In one of the first release, the only node owns the whole pod range.
    pub fn parse(bytes: &[u8]) -> Result<State> {
        let mut file: Value = serde_json::from_slice(bytes).context(|| "read JSON")?;
        if file.is_object() && file["cluster"].is_null() {
            file["cluster"] = json!({"podCidrs": [file["podCidr"]], "serviceCidrs": [file["serviceCidr"]]});
            file["nodeCidrs"] = json!([file["podCidr"]]);
            file["nodeIps"] = json!([file["nodeIp"]]);
        }
        // People edit the released key to move a node.
        if let (Some(ip), Some(first)) = (file.get("nodeIp").cloned(), file.pointer_mut("/nodeIps/0")) {
            *first = ip;
        }
        let state: State = serde_json::from_value(file)
            .map_err(keelson_stdx::secret::without_value)
            .context(|| "read the fields")?;
        state.cluster.validate()?;
        if state.node_ips.is_empty() || state.node_cidrs.is_empty() {
            return Err(Failure::new("nodeIps and nodeCidrs must not be empty"));
        }
        Ok(state)
    }

    /// The file's content, with the keys of the first release for those who read them.
    fn encode(&self) -> serde_json::Result<Vec<u8>> {
        let mut file = serde_json::to_value(self)?;
        file["podCidr"] = json!(self.cluster.pod_cidrs.first());
        file["serviceCidr"] = json!(self.cluster.service_cidrs.first());
        file["nodeIp"] = json!(self.node_ip());
        serde_json::to_vec_pretty(&file)
    }

    pub fn save(&self, layout: &Layout) -> Result<()> {
        let bytes = self.encode().context(|| "encode the cluster's state")?;
        write_private(&layout.state_file(), &bytes)?;
        write_private(&layout.state_copy(), &bytes)
    }

    pub fn is_master(&self) -> bool {
        self.role == Role::Master
    }

    /// The name of containerd's snapshotter.
    pub fn snapshotter(&self) -> &str {
        self.node.snapshotter.as_deref().unwrap_or("overlayfs")
    }

    /// Returns the socket of the container runtime, if Keelson does not run its own containerd.
    pub fn external_runtime(&self) -> Option<&std::path::Path> {
        self.node.container_runtime_endpoint.as_deref()
    }

    /// What the node is when its start has ended.
    pub fn outcome(&self) -> &'static str {
        if self.cluster.has_own_cni() {
            "Ready"
        } else {
            "registered (Ready once its CNI runs)"
        }
    }

    /// Whether no pod range is left for another node.
    pub fn owns_pod_network(&self) -> bool {
        self.node_cidrs.iter().any(|net| self.cluster.pod_cidrs.contains(net))
    }

    /// The node's address in the primary family.
    pub fn node_ip(&self) -> IpAddr {
        self.node_ips.first().copied().unwrap_or(self.link_ip())
    }

    /// The one address on which the API server listens, if it does not on all.
    pub fn bound_ip(&self) -> Option<IpAddr> {
        self.node.bind_address.filter(|ip| !ip.is_unspecified())
    }

    /// Where pods and other machines reach this master's API server.
    pub fn advertised(&self) -> SocketAddr {
        let external = self
            .node
            .node_external_ip
            .iter()
            .find(|ip| ip.is_ipv4() == self.node_ip().is_ipv4());
        let bound = self.bound_ip().filter(|ip| !ip.is_loopback());
        SocketAddr::new(
            self.master
                .advertise_address
                .or(external.copied())
                .or(bound)
                .unwrap_or(self.node_ip()),
            self.api_port,
        )
    }

    /// The address to give to users and to new machines.
    pub fn public_address(&self) -> SocketAddr {
        self.cluster
            .options
            .virtual_ip
            .map_or(self.advertised(), |ip| SocketAddr::new(ip, self.api_port))
    }

    /// The names that this master's files add to the certificates of all.
    pub fn own_sans(&self) -> Vec<String> {
        let listed = self
            .origins
            .get("tls-san")
            .filter(|origin| origin.source.starts_with('/'));
        let listed = listed.iter().flat_map(|origin| origin.in_files.iter().flatten());
        listed.flat_map(|names| names.split(',')).map(str::to_owned).collect()
    }

    /// The address to bind for all interfaces. `::` takes IPv4 too.
    pub fn any_ip(&self) -> IpAddr {
        if self.node_ips.iter().any(IpAddr::is_ipv6) {
            Ipv6Addr::UNSPECIFIED.into()
        } else {
            Ipv4Addr::UNSPECIFIED.into()
        }
    }

    /// The replacement for an address of the node that the machine has lost, as after a new DHCP lease. `None` too
    /// while the machine has no route to the outside.
    pub fn new_address(&self) -> Option<IpAddr> {
        self.node_ips.iter().find_map(|ip| self.replacement(*ip))
    }

    /// Replaces the addresses that the machine has lost.
    pub fn follow_addresses(&mut self) {
        self.node_ips = self
            .node_ips
            .iter()
            .map(|ip| self.replacement(*ip).unwrap_or(*ip))
            .collect();
    }

    /// An address of the node that the machine does not have now.
    pub fn absent_address(&self) -> Option<IpAddr> {
        let mut own = self.node_ips.iter().filter(|ip| !self.link_ips().contains(ip));
        own.find(|ip| !machine::has_address(**ip)).copied()
    }

    fn replacement(&self, ip: IpAddr) -> Option<IpAddr> {
        if self.named_ips.iter().flatten().any(|named| *named == ip) || machine::has_address(ip) {
            return None;
        }
        // The route to the old address serves on a network without a gateway.
        let found = machine::source_towards(ip).or_else(|| machine::default_address(ip.is_ipv4()));
        found.filter(|new| !self.cluster.ranges().any(|net| net.contains(new)))
    }

    /// Address of Service `default/kubernetes`.
    pub fn api_service_ip(&self) -> IpAddr {
        primary(&self.cluster.service_cidrs, 1)
    }
    /// Address of the cluster's DNS Service.
    pub fn dns_service_ip(&self) -> IpAddr {
        self.dns_service_ips()
            .first()
            .copied()
            .unwrap_or(Ipv4Addr::UNSPECIFIED.into())
    }
    /// Its addresses in all families.
    pub fn dns_service_ips(&self) -> Vec<IpAddr> {
        let chosen = |net: &IpNet| {
            self.cluster
                .options
                .cluster_dns
                .iter()
                .copied()
                .find(|ip| net.contains(ip))
        };
        self.cluster
            .service_cidrs
            .iter()
            .map(|net| chosen(net).unwrap_or(nth(net, 10)))
            .collect()
    }
    /// The first of [`State::link_ips`].
    pub fn link_ip(&self) -> IpAddr {
        self.link_ips().first().copied().unwrap_or(Ipv4Addr::UNSPECIFIED.into())
    }
    /// Addresses on the cluster's own link, where the DNS server listens. In each of the node's ranges, offset 1 is
    /// the pods' gateway, 2 is this, and pods get those from 16 on.
    pub fn link_ips(&self) -> Vec<IpAddr> {
        let address = |net: &IpNet| match net {
            _ if self.cluster.has_own_cni() => nth(net, 2),
            // Another CNI gives the whole range to pods. These are set aside for benchmarks, and every node has the same.
            IpNet::V4(_) => Ipv4Addr::new(198, 18, 0, 53).into(),
            IpNet::V6(_) => Ipv6Addr::new(0x2001, 2, 0, 0, 0, 0, 0, 0x53).into(),
        };
        self.node_cidrs.iter().map(address).collect()
    }
    /// The URL at which this machine reaches the API.
    pub fn server(&self) -> String {
        let ip = self
            .bound_ip()
            .filter(|_| self.is_master())
            .unwrap_or(Ipv4Addr::LOCALHOST.into());
        format!("https://{}", SocketAddr::new(ip, self.api_port))
    }
    /// This machine's kubeconfig: the administrator's on a master, the node's on a worker.
    pub fn own_kubeconfig(&self, layout: &Layout) -> std::path::PathBuf {
        if self.is_master() {
            layout.admin_kubeconfig()
        } else {
            layout.node_kubeconfig()
        }
    }
}

/// A kubeconfig in a user's home. It is read and written with that user's rights.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserKubeconfig {
    pub path: PathBuf,
    pub uid: u32,
    pub gid: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELEASED: &str = r#"{"apiPort": 1, "etcdPort": 2, "kubeletPort": 3, "podCidr": "10.244.0.0/16",
        "serviceCidr": "10.96.0.0/16", "nodeName": "n", "nodeIp": "127.0.0.1"}"#;

    impl State {
        pub fn example() -> State {
            let mut state = State::parse(RELEASED.as_bytes()).unwrap();
            state.node_cidrs = state.cluster.first_node_cidrs();
            state
        }
    }

    #[test]
    fn a_released_file_opens_and_its_keys_are_still_written() {
        let old = State::parse(RELEASED.as_bytes()).unwrap();
        assert!(old.is_master() && old.owns_pod_network());
        assert_eq!(
            comma_separated(&[old.api_service_ip(), old.dns_service_ip(), old.link_ip()]),
            "10.96.0.1,10.96.0.10,10.244.0.2"
        );
        let bytes = State::example().encode().unwrap();
        assert_eq!(State::parse(&bytes).unwrap(), State::example());
        let written: Value = serde_json::from_slice(&bytes).unwrap();
        for (key, value) in RELEASED.parse::<Value>().unwrap().as_object().unwrap() {
            assert_eq!(&written[key], value, "{key}");
        }
        assert!(State::parse(b"[]").is_err() && State::parse(b"{}").is_err());
    }
}
