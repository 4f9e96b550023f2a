//! Derives the settings of an imported cluster, and this machine's state in it.

use super::keys::ImportedKeys;
use super::report::ImportReport;
use crate::operations::up::plan;
use crate::state::config::{Config, Settings};
use crate::state::{State, nth, overlap};
use ipnet::IpNet;
use keelson_machinery::tree::text;
use keelson_stdx::failure::{Failure, Result};
use keelson_upstream::KubernetesVersion;

/// Returns the user's settings, completed with those of the old cluster.
pub fn completed(given: &Settings, report: &ImportReport, keys: &ImportedKeys) -> Result<Settings> {
    let mut settings = given.clone();
    let of_source = report
        .kubernetes_minor
        .map_or(KubernetesVersion::DEFAULT, KubernetesVersion::nearest);
    settings.kubernetes.get_or_insert(of_source);
    let of_kubeadm = |key: &str| {
        text(&report.kubeadm[key])
            .split(',')
            .flat_map(str::parse::<IpNet>)
            .collect::<Vec<_>>()
    };
    let first = |all: [Vec<IpNet>; 3]| all.into_iter().find(|ranges| !ranges.is_empty()).unwrap_or_default();
    let used: Vec<_> = report.nodes.values().flatten().collect();
    // The range has the usual size, or is widened until it holds all nodes.
    let around = |one: &IpNet| {
        let usual = if one.addr().is_ipv4() { 16 } else { 56 };
        let mut wider = (0..=usual)
            .rev()
            .flat_map(|prefix| IpNet::new(one.addr(), prefix))
            .map(|net| net.trunc());
        wider.find(|net| {
            used.iter()
                .all(|other| other.addr().is_ipv4() != one.addr().is_ipv4() || net.contains(*other))
        })
    };
    let of_nodes = report
        .nodes
        .values()
        .max_by_key(|ranges| ranges.len())
        .into_iter()
        .flatten()
        .filter_map(around);
    let cluster_cidr = first([
        given.cluster_cidr.clone().unwrap_or_default(),
        of_kubeadm("podSubnet"),
        of_nodes.collect(),
    ]);
    let service_cidr = first([
        given.service_cidr.clone().unwrap_or_default(),
        of_kubeadm("serviceSubnet"),
        report.service_cidrs.clone(),
    ]);
    if let Some(ip) = report
        .api_ips
        .first()
        .filter(|ip| service_cidr.first().is_none_or(|net| nth(net, 1).to_string() != **ip))
    {
        return Err(Failure::new(format!(
            "pass the old cluster's --service-cidr, whose first address is {ip}"
        )));
    }
    if let Some(range) = used
        .iter()
        .find(|range| !cluster_cidr.iter().any(|net| net.contains(**range)))
    {
        return Err(Failure::new(format!(
            "pass the old cluster's --cluster-cidr: a Node has {range}"
        )));
    }
    settings.cluster_cidr = Some(cluster_cidr);
    settings.service_cidr = Some(service_cidr);
    let names = || keys.names.iter().chain(&report.names);
    let domain = report.kubeadm["dnsDomain"]
        .as_str()
        .or_else(|| names().find_map(|name| name.strip_prefix("kubernetes.default.svc.")));
    settings.cluster_domain.get_or_insert(domain.map(str::to_owned));
    settings
        .cluster_dns
        .get_or_insert(report.dns_ips.iter().flat_map(|ip| ip.parse()).collect());
    settings.role_label_value.get_or_insert(report.role_label_value.clone());
    settings.secrets_encryption.get_or_insert(!keys.providers.is_empty());
    // These names are left out: each control-plane node adds its own, and no machine could join under a name of the
    // API.
    let is_usual = |name: &String| {
        ["kubernetes", "localhost", "127.0.0.1", "::1"].contains(&&**name)
            || name.starts_with("kubernetes.default")
            || report.api_ips.contains(name)
            || report.nodes.contains_key(name)
            || report.node_addresses.contains(name)
    };
    settings
        .tls_san
        .get_or_insert_default()
        .extend(names().filter(|name| !is_usual(name)).cloned());
    Ok(settings)
}

/// Returns the state of the first control-plane node. It gets the pod ranges of the Node of its name, or free ones.
pub fn new_state(settings: &Settings, config: &Config, report: &ImportReport) -> Result<State> {
    let mut machine = settings.clone();
    // Kubeconfigs name this port, so the next free one will not do.
    machine.api_port = machine.api_port.filter(|port| *port != 0).or(Some(6443));
    // The imported Ingresses may rely on what isolation refuses.
    machine.ingress_isolation.get_or_insert(false);
    let mut state = plan::complete(State::choose(&machine)?, config, false)?;
    let first = state.link_ips();
    let used: Vec<_> = report.nodes.values().flatten().collect();
    let free = |(all, first): (&IpNet, &IpNet)| {
        all.subnets(first.prefix_len())
            .ok()?
            .find(|net| !used.iter().any(|other| overlap(net, other)))
    };
    let own = report
        .nodes
        .get(&state.node_name)
        .filter(|ranges| !ranges.is_empty())
        .cloned();
    let ranges = own.or_else(|| {
        state
            .cluster
            .pod_cidrs
            .iter()
            .zip(&state.node_cidrs)
            .map(free)
            .collect()
    });
    state.node_cidrs = ranges
        .ok_or_else(|| Failure::new("no pod range is free for this machine: take over a Node with --node-name"))?;
    // A machine without a route uses its addresses in the pod ranges.
    state.node_ips = state
        .node_ips
        .iter()
        .zip(state.link_ips())
        .map(|(ip, link)| if first.contains(ip) { link } else { *ip })
        .collect();
    Ok(state)
}
