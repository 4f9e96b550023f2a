//! Creates or changes a [`State`] from the [`Settings`] of a command, and checks the result against the machine.

use super::config::Settings;
use super::config::parsers::parse_name;
use super::config::setting::{self, Stage};
use super::layout::Layout;
use super::settings::ExtraRange;
use super::{ClusterSettings, Role, State, comma_separated, overlap};
use ipnet::IpNet;
use keelson_process::machine;
use keelson_stdx::failure::{Context, Failure, Result};
use keelson_upstream::KubernetesVersion;
use std::net::IpAddr;

/// How many clusters fit on one machine. Each takes a /16 for pods and one for Services.
const CLUSTERS_MAX: u8 = 12;

/// A cluster with the default pod range also gets the first free /11 at 10.N.0.0, for 8,192 more nodes.
const WIDE_RANGES: [u8; 5] = [192, 160, 128, 64, 32];

fn other_clusters() -> Vec<State> {
    Layout::all()
        .iter()
        .filter_map(|l| State::load(l).ok().flatten())
        .collect()
}

/// Returns the ranges that this machine's routes and clusters use.
fn used_ranges() -> Vec<IpNet> {
    let mut used = machine::local_networks();
    used.extend(other_clusters().iter().flat_map(|other| other.cluster.ranges()));
    used
}

impl Settings {
    /// Returns the settings of a new cluster, with free ranges where none are given.
    fn choose_cluster(&self) -> Result<ClusterSettings> {
        let cluster_cidr = self.cluster_cidr.as_deref().unwrap_or_default();
        let service_cidr = self.service_cidr.as_deref().unwrap_or_default();
        let added = self.add_cluster_cidr.as_deref().unwrap_or_default();
        let mut used = used_ranges();
        used.extend(cluster_cidr.iter().chain(service_cidr));
        used.extend(added.iter().map(|extra| extra.cidr));
        let or_default = |given: &[IpNet], second: u8| match given {
            [] => {
                let net = IpNet::new([10, second, 0, 0].into(), 16).ok()?;
                used.iter().all(|other| !overlap(other, &net)).then(|| vec![net])
            }
            _ => Some(given.to_vec()),
        };
        let (pod_cidrs, service_cidrs) = (0..CLUSTERS_MAX)
            .find_map(|i| or_default(cluster_cidr, 244 - i).zip(or_default(service_cidr, 96 + i)))
            .ok_or_else(|| Failure::new(format!(
                "no free address range: all {CLUSTERS_MAX} pairs from 10.244.0.0/16 and 10.96.0.0/16 on are taken; pass --cluster-cidr and --service-cidr, or free one with `keelson down --purge --name X`"
            )))?;
        let mut cluster = ClusterSettings {
            pod_cidrs,
            service_cidrs,
            kubernetes_version: Some(self.kubernetes.unwrap_or(KubernetesVersion::NEWEST)),
            ..ClusterSettings::default()
        };
        // The stored default is off, so that an upgrade stops no traffic.
        cluster.options.ingress_isolation = true;
        self.apply_to_cluster(&mut cluster)?;
        if cluster_cidr.is_empty() && added.is_empty() {
            used.extend(&cluster.load_balancer_ranges);
            let mut wide = WIDE_RANGES
                .into_iter()
                .flat_map(|second| IpNet::new([10, second, 0, 0].into(), 11));
            cluster.extra_pod_cidrs.extend(
                wide.find(|net| used.iter().all(|other| !overlap(other, net)))
                    .map(ExtraRange::from),
            );
        }
        Ok(cluster)
    }

    /// Applies the given settings of the whole cluster, and refuses those that cannot change.
    pub fn apply_to_cluster(&self, cluster: &mut ClusterSettings) -> Result<()> {
        for (flag, given, fixed) in [
            ("--cluster-cidr", &self.cluster_cidr, &cluster.pod_cidrs),
            ("--service-cidr", &self.service_cidr, &cluster.service_cidrs),
        ] {
            if given.as_ref().is_some_and(|given| !given.is_empty() && given != fixed) {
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
        let mut state = cluster.to_state();
        self.store(Stage::Cluster, &mut state);
        *cluster = state.cluster;
        cluster.validate()
    }

    /// Returns the addresses that the user has chosen for the node, directly or by their network interface.
    fn addresses(&self, state: &State) -> Result<Vec<IpAddr>> {
        let node_ip = self.node_ip.as_deref().unwrap_or_default();
        let Some(name) = &state.node.node_interface else {
            return Ok(node_ip.to_vec());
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
        let found: Vec<_> = of_link.map(IpNet::addr).filter(is_own).collect();
        if let Some(ip) = node_ip.iter().find(|ip| !found.is_empty() && !found.contains(ip)) {
            return Err(Failure::new(format!(
                "--node-ip {ip} is not on the link {name}: pod traffic uses the node's address, so set only one of them"
            )));
        }
        let like = |old: &IpAddr| {
            node_ip
                .iter()
                .chain(found.iter().find(|ip| *ip == old))
                .chain(&found)
                .copied()
                .find(|ip| ip.is_ipv4() == old.is_ipv4())
        };
        Ok(state.node_ips.iter().filter_map(like).collect())
    }

    /// Applies the given settings of this machine, and refuses those that cannot change.
    pub fn apply_to_machine(&self, state: &mut State) -> Result<()> {
        if self.node_name.as_ref().is_some_and(|name| *name != state.node_name) {
            return Err(Failure::new(format!(
                "--node-name cannot change: this node is {:?}",
                state.node_name
            )));
        }
        self.check_role(Stage::Machine, state)?;
        let earlier_link = state.node.node_interface.clone();
        self.store(Stage::Machine, state);
        // Only a new interface is checked. The known one may not be up yet.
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
        if !self.node_ip.iter().flatten().all(|ip| state.node_ips.contains(ip)) {
            return Err(Failure::new(
                "--node-ip takes one address for each family of the cluster's ranges",
            ));
        }
        Ok(())
    }
}

impl State {
    /// Returns the flag of a setting that differs from `earlier` although it cannot change, if there is one.
    pub(super) fn immutable_change(&self, earlier: &State) -> Option<String> {
        match setting::immutable_change(self, earlier) {
            Some(key) => Some(format!("--{key}")),
            None if self.cluster.has_own_cni() != earlier.cluster.has_own_cni() => Some("--pod-network none".into()),
            None => None,
        }
    }

    /// Returns this state with the given settings of the cluster and the machine.
    pub fn with_settings(&self, settings: &Settings) -> Result<State> {
        let mut state = self.clone();
        settings.apply_to_cluster(&mut state.cluster)?;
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
        settings.apply_to_machine(&mut state)?;
        if let Some(flag) = state.immutable_change(self) {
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

    /// Returns the state of the first machine of a new cluster.
    pub fn choose(settings: &Settings) -> Result<State> {
        State::for_machine(settings.choose_cluster()?, Role::Master, settings, &[])
    }

    /// Returns the state of a new machine of `cluster`, with the addresses that reach `peers`. It has the first node's
    /// pod ranges, which a machine that joins replaces with its own.
    pub fn for_machine(cluster: ClusterSettings, role: Role, settings: &Settings, peers: &[IpAddr]) -> Result<State> {
        for used in used_ranges() {
            // A wider route, such as a company's 10.0.0.0/8, would lose these addresses too.
            if let Some(range) = cluster.ranges().find(|range| overlap(range, &used)) {
                return Err(Failure::new(format!(
                    "the cluster's range {range} overlaps {used}, which a route or another cluster on this machine uses: remove that, or create the cluster with another --cluster-cidr and --service-cidr"
                )));
            }
        }
        let node_name = settings.node_name.clone().map_or_else(machine::hostname, Ok)?;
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
        settings.apply_to_machine(&mut state)?;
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
