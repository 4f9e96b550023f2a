//! The flags that make or change a [`State`].

use super::config::table::{NodeFlags, SharedFlags};
use super::settings::ExtraRange;
use super::{ClusterSettings, Part, Role, State, comma_separated, overlap};
use crate::state::layout::Layout;
use clap::Args;
use ipnet::IpNet;
use keelson_machinery::names;
use keelson_process::machine;
use keelson_stdx::failure::{Context, Failure, Result};
use std::net::IpAddr;
use std::path::PathBuf;

/// Clusters on one machine: each takes a /16 for pods and one for Services.
const CLUSTERS_MAX: u8 = 12;

/// A cluster with the default pod range also gets the first free /11 at 10.N.0.0, for 8,192 more nodes.
const WIDE_RANGES: [u8; 5] = [192, 160, 128, 64, 32];

/// Settings of the whole cluster.
#[derive(Args, Clone, Debug, Default, PartialEq)]
pub struct ClusterFlags {
    /// Pod range, or one of each address family; a node gets a /24 or /64 (default: 10.244.0.0/16 and then 10.192.0.0/11, or the next free ones)
    #[arg(long, value_name = "CIDR", value_delimiter = ',')]
    pub cluster_cidr: Vec<IpNet>,
    /// A further pod range, for more nodes, also on a running cluster; with @25 each of its nodes gets a /25. It cannot be removed
    #[arg(long, value_name = "CIDR[@PREFIX]", value_delimiter = ',')]
    pub add_cluster_cidr: Vec<ExtraRange>,
    /// Service range, or one of each address family (default: 10.96.0.0/16 or the next free one)
    #[arg(long, value_name = "CIDR", value_delimiter = ',')]
    pub service_cidr: Vec<IpNet>,
    /// Further names and addresses for the API server's certificate; without a value, none
    #[arg(long, value_name = "NAME", value_delimiter = ',', num_args = 0..=1, value_parser = parse_san)]
    pub tls_san: Option<Vec<String>>,
    /// Oldest version of TLS on every port: VersionTLS12 (the default) or VersionTLS13
    #[arg(long, value_name = "VERSION")]
    pub tls_min_version: Option<String>,
    /// Cipher suites of TLS 1.2 on every port, by their IANA names; without a value, all with ECDHE and AEAD
    #[arg(long, value_name = "SUITE", value_delimiter = ',', num_args = 0..=1)]
    pub tls_cipher_suites: Option<Vec<String>>,
    /// Addresses on the nodes' link for Services of type LoadBalancer; without a value, the nodes' own
    #[arg(long, value_name = "CIDR", value_delimiter = ',', num_args = 0..=1)]
    pub load_balancer_range: Option<Vec<IpNet>>,
    /// Use VXLAN between nodes on one subnet too, as most clouds require
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub vxlan: Option<bool>,
    /// Built-in parts to turn off; without a value, none
    #[arg(long, value_name = "PART", value_delimiter = ',', num_args = 0..=1)]
    pub disable: Option<Vec<Part>>,
    #[command(flatten)]
    pub options: SharedFlags,
}

/// Settings of one machine.
#[derive(Args, Clone, Debug, Default)]
pub struct MachineFlags {
    /// Name of this machine's Node (default: the host name)
    #[arg(long, value_parser = parse_name)]
    pub node_name: Option<String>,
    /// Address at which other machines reach this one, or one of each family (default: from the routes). It is waited for while it is away
    #[arg(long, value_name = "IP", value_delimiter = ',')]
    pub node_ip: Vec<IpAddr>,
    /// Port of the API server (default: 6443 or the next free one)
    #[arg(long, default_value_t = 0, hide_default_value = true, alias = "https-listen-port")]
    pub api_port: u16,
    /// Port of the datastore, on loopback (default: 2379 or the next free one)
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    pub etcd_port: u16,
    /// Port of the kubelet (default: 10250 or the next free one)
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    pub kubelet_port: u16,
    /// A KubeletConfiguration with limits of pods, reservations, eviction and shutdown; without a value, none
    #[arg(long, value_name = "FILE", value_parser = |text: &str| std::path::absolute(text))]
    pub kubelet_config: Option<Option<PathBuf>>,
    /// A CredentialProviderConfig, or a directory of them: programs that return logins of registries; without a value, none
    #[arg(long, value_name = "PATH", value_parser = |text: &str| std::path::absolute(text))]
    pub image_credential_provider_config: Option<Option<PathBuf>>,
    /// Directory of those programs
    #[arg(long, value_name = "DIR", value_parser = |text: &str| std::path::absolute(text))]
    pub image_credential_provider_bin_dir: Option<PathBuf>,
    /// Let containerd label containers and their volumes, on a machine with SELinux
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub selinux: Option<bool>,
    /// On a master: serve the console at /console/ of the API server, for users with OpenID Connect or a token
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub console: Option<bool>,

    /// Form of Keelson's own log (default: text)
    #[arg(long, value_enum, value_name = "FORMAT", alias = "log-format")]
    pub logging_format: Option<keelson_process::logs::Format>,
    #[command(flatten)]
    pub node: NodeFlags,
}

/// Accepts a DNS subdomain.
pub fn parse_name(text: &str) -> Result<String, &'static str> {
    names::is_host_name(text)
        .then(|| text.to_owned())
        .ok_or("use a DNS name in lowercase")
}

fn parse_san(text: &str) -> Result<String, &'static str> {
    if text.parse::<IpAddr>().is_err() {
        parse_name(text.strip_prefix("*.").unwrap_or(text))?;
    }
    Ok(text.to_owned())
}

fn other_clusters() -> Vec<State> {
    Layout::all()
        .iter()
        .filter_map(|l| State::load(l).ok().flatten())
        .collect()
}

/// Routes of this machine, and ranges of its clusters.
fn used_ranges() -> Vec<IpNet> {
    let mut used = machine::local_networks();
    used.extend(other_clusters().iter().flat_map(|other| other.cluster.ranges()));
    used
}

impl ClusterFlags {
    /// The facts of a new cluster.
    fn choose(&self) -> Result<ClusterSettings> {
        let mut used = used_ranges();
        used.extend(self.cluster_cidr.iter().chain(&self.service_cidr));
        used.extend(self.add_cluster_cidr.iter().map(|extra| extra.cidr));
        let or_default = |given: &[IpNet], second: u8| match given {
            [] => {
                let net = IpNet::new([10, second, 0, 0].into(), 16).ok()?;
                used.iter().all(|other| !overlap(other, &net)).then(|| vec![net])
            }
            _ => Some(given.to_vec()),
        };
        let (pod_cidrs, service_cidrs) = (0..CLUSTERS_MAX)
            .find_map(|i| or_default(&self.cluster_cidr, 244 - i).zip(or_default(&self.service_cidr, 96 + i)))
            .ok_or_else(|| Failure::new(format!(
                "no free address range: all {CLUSTERS_MAX} pairs from 10.244.0.0/16 and 10.96.0.0/16 on are taken; pass --cluster-cidr and --service-cidr, or free one with `keelson down --purge --name X`"
            )))?;
        let mut facts = ClusterSettings {
            pod_cidrs,
            service_cidrs,
            ..ClusterSettings::default()
        };
        self.apply(&mut facts)?;
        if self.cluster_cidr.is_empty() && self.add_cluster_cidr.is_empty() {
            used.extend(&facts.load_balancer_ranges);
            let mut wide = WIDE_RANGES
                .into_iter()
                .flat_map(|second| IpNet::new([10, second, 0, 0].into(), 11));
            facts.extra_pod_cidrs.extend(
                wide.find(|net| used.iter().all(|other| !overlap(other, net)))
                    .map(ExtraRange::from),
            );
        }
        Ok(facts)
    }

    /// Changes what was given, and refuses what cannot change.
    pub fn apply(&self, facts: &mut ClusterSettings) -> Result<()> {
        for (flag, given, fixed) in [
            ("--cluster-cidr", &self.cluster_cidr, &facts.pod_cidrs),
            ("--service-cidr", &self.service_cidr, &facts.service_cidrs),
        ] {
            if !given.is_empty() && given != fixed {
                return Err(Failure::new(format!(
                    "{flag} cannot change: the cluster was created with {}{}",
                    comma_separated(fixed),
                    if flag == "--cluster-cidr" {
                        "; for more nodes use --add-cluster-cidr"
                    } else {
                        ""
                    }
                )));
            }
        }
        for extra in &self.add_cluster_cidr {
            if !facts.extra_pod_cidrs.contains(extra) {
                facts.extra_pod_cidrs.push(*extra);
            }
        }
        if let Some(names) = &self.tls_san {
            facts.tls_sans.retain(|name| names.contains(name));
            facts.add_sans(names);
        }
        if let Some(version) = &self.tls_min_version {
            facts.tls_min_version.clone_from(version);
        }
        if let Some(suites) = &self.tls_cipher_suites {
            facts.tls_cipher_suites.clone_from(suites);
        }
        if let Some(ranges) = &self.load_balancer_range {
            facts.load_balancer_ranges.clone_from(ranges);
        }
        facts.vxlan = self.vxlan.unwrap_or(facts.vxlan);
        if let Some(parts) = &self.disable {
            facts.disabled = parts.iter().copied().collect();
        }
        self.options.apply(&mut facts.options);
        facts.validate()
    }
}

impl MachineFlags {
    /// The addresses that the user has chosen for the node, themselves or by their link.
    fn addresses(&self, state: &State) -> Result<Vec<IpAddr>> {
        let Some(name) = &state.node.node_interface else {
            return Ok(self.node_ip.clone());
        };
        let links = keelson_pod_network::links::all().context(|| "list the links")?;
        let of_link = links
            .iter()
            .filter(|link| link.name == *name)
            .flat_map(|link| &link.addresses);
        // Virtual addresses come and go.
        let is_own = |ip: &IpAddr| {
            !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
                && state.cluster.options.virtual_ip != Some(*ip)
                && !state
                    .cluster
                    .load_balancer_ranges
                    .iter()
                    .any(|range| range.contains(ip))
        };
        let found = Vec::from_iter(of_link.map(IpNet::addr).filter(is_own));
        if let Some(ip) = self.node_ip.iter().find(|ip| !found.is_empty() && !found.contains(ip)) {
            return Err(Failure::new(format!(
                "--node-ip {ip} is not on the link {name}: pod traffic uses the node's address, so set only one of them"
            )));
        }
        let like = |old: &IpAddr| {
            self.node_ip
                .iter()
                .chain(found.iter().find(|ip| *ip == old))
                .chain(&found)
                .copied()
                .find(|ip| ip.is_ipv4() == old.is_ipv4())
        };
        Ok(state.node_ips.iter().filter_map(like).collect())
    }

    /// Changes what was given, and refuses what cannot change.
    pub fn apply(&self, state: &mut State) -> Result<()> {
        if self.node_name.as_ref().is_some_and(|name| *name != state.node_name) {
            return Err(Failure::new(format!(
                "--node-name cannot change: this node is {:?}",
                state.node_name
            )));
        }
        if self.console == Some(true) && !state.is_master() {
            return Err(Failure::new("--console: a worker runs no API server"));
        }

        if self.etcd_port != 0 && !state.is_master() {
            return Err(Failure::new("--etcd-port: a worker runs no datastore"));
        }
        for (port, wanted) in [
            (&mut state.api_port, self.api_port),
            (&mut state.etcd_port, self.etcd_port),
            (&mut state.kubelet_port, self.kubelet_port),
        ] {
            if wanted != 0 {
                *port = wanted;
            }
        }
        state.console = self.console.unwrap_or(state.console);

        state.selinux = self.selinux.unwrap_or(state.selinux);
        state.log_format = self.logging_format.or(state.log_format);
        if let Some(file) = &self.kubelet_config {
            state.kubelet_config.clone_from(file);
        }
        if let Some(path) = &self.image_credential_provider_config {
            state.image_credential_provider_config.clone_from(path);
            state.image_credential_provider_bin_dir.take_if(|_| path.is_none());
        }
        if let Some(dir) = &self.image_credential_provider_bin_dir {
            state.image_credential_provider_bin_dir = Some(dir.clone());
        }
        let earlier_link = state.node.node_interface.clone();
        self.node.apply(&mut state.node);
        // One that is known may not be up yet.
        if state.node.node_interface != earlier_link
            && let Some(name) = &state.node.node_interface
            && self.addresses(state)?.is_empty()
        {
            return Err(Failure::new(format!(
                "--node-interface {name}: use a link that `ip address show scope global` lists"
            )));
        }
        if state.node.tunnel && state.is_master() {
            return Err(Failure::new("--tunnel: masters must reach each other directly"));
        }
        for ip in &self.addresses(state)? {
            // A service names its address at every start, also before the link is up.
            let is_here = state.node_ips.contains(ip) || machine::has_address(*ip);
            if ip.is_loopback() || ip.is_unspecified() || ip.is_multicast() || !is_here {
                return Err(Failure::new(format!(
                    "--node-ip {ip}: use an address that `ip address show scope global` lists"
                )));
            }
            state.set_node_ip(*ip);
            let named = state.named_ips.get_or_insert_default();
            if !named.contains(ip) {
                named.retain(|other| other.is_ipv4() != ip.is_ipv4());
                named.push(*ip);
            }
        }
        if !self.node_ip.iter().all(|ip| state.node_ips.contains(ip)) {
            return Err(Failure::new(
                "--node-ip takes one address for each family of the cluster's ranges",
            ));
        }
        Ok(())
    }
}

impl State {
    /// The state after the flags of `keelson up`.
    pub fn with_flags(&self, cluster: &ClusterFlags, machine: &MachineFlags) -> Result<State> {
        let mut state = self.clone();
        cluster.apply(&mut state.cluster)?;
        for ExtraRange { cidr, .. } in state
            .cluster
            .extra_pod_cidrs
            .iter()
            .skip(self.cluster.extra_pod_cidrs.len())
        {
            if self.owns_pod_network() {
                return Err(Failure::new(
                    "--add-cluster-cidr: no machine can join this cluster; `keelson token create` says why",
                ));
            }
            if let Some(used) = used_ranges().iter().find(|used| overlap(cidr, used)) {
                return Err(Failure::new(format!(
                    "--add-cluster-cidr {cidr} overlaps {used}, which a route or another cluster on this machine uses: choose another range"
                )));
            }
        }
        machine.apply(&mut state)?;
        let snapshotter = (state.snapshotter() != self.snapshotter()).then_some("--snapshotter");
        if let Some(flag) = state.cluster.fixed_change(&self.cluster).or(snapshotter) {
            return Err(Failure::new(format!("{flag} cannot change after the first start")));
        }
        if state.cluster != self.cluster {
            if !self.is_master() {
                return Err(Failure::new(
                    "this machine is a worker: change the cluster's settings on a master",
                ));
            }
            state.cluster.generation = self.cluster.generation.saturating_add(1);
        }
        Ok(state)
    }

    /// The first machine of a new cluster.
    pub fn choose(cluster: &ClusterFlags, machine: &MachineFlags) -> Result<State> {
        State::for_machine(cluster.choose()?, Role::Master, machine, &[])
    }

    /// A new machine of `cluster`, with the addresses that reach `peers`. It has the first node's pod ranges; a
    /// machine that joins replaces them with its own.
    pub fn for_machine(cluster: ClusterSettings, role: Role, flags: &MachineFlags, peers: &[IpAddr]) -> Result<State> {
        for used in used_ranges() {
            // A wider route, such as a company's 10.0.0.0/8, would lose these addresses too.
            if let Some(range) = cluster.ranges().find(|range| overlap(range, &used)) {
                return Err(Failure::new(format!(
                    "the cluster's range {range} overlaps {used}, which a route or another cluster on this machine uses: remove that, or create the cluster with another --cluster-cidr and --service-cidr"
                )));
            }
        }
        let node_name = flags.node_name.clone().map_or_else(machine::hostname, Ok)?;
        // The name is the value of the label kubernetes.io/hostname.
        let fits = if node_name.len() > 63 {
            Err("use at most 63 characters")
        } else {
            parse_name(&node_name)
        };
        fits.context(|| format!("--node-name {node_name:?}"))?;
        let mut state = State {
            node_cidrs: cluster.first_node_cidrs(),
            cluster,
            role,
            node_name,
            named_ips: Some(Vec::new()),
            ..State::default()
        };
        state.node_ips = state.link_ips();
        let defaults = [true, false].into_iter().filter_map(machine::default_address);
        for ip in defaults.chain(peers.iter().rev().copied().filter_map(machine::source_towards)) {
            state.set_node_ip(ip);
        }
        flags.apply(&mut state)?;
        state.choose_ports(&other_clusters())?;
        Ok(state)
    }

    /// Replaces the node's address of the same family, if it has one.
    fn set_node_ip(&mut self, ip: IpAddr) {
        if let Some(old) = self.node_ips.iter_mut().find(|old| old.is_ipv4() == ip.is_ipv4()) {
            *old = ip;
        }
    }
}
