//! The settings of an imported cluster, and this machine's place in it.

use super::keys::Keys;
use super::report::Survey;
use crate::operations::up::plan;
use crate::state::config::Config;
use crate::state::{ClusterFlags, State, nth, overlap};
use ipnet::IpNet;
use keelson_machinery::tree::text;
use keelson_stdx::failure::{Failure, Result};

/// The user's settings, and for the others those that the old cluster had.
pub fn cluster_flags(given: &ClusterFlags, survey: &Survey, keys: &Keys) -> Result<ClusterFlags> {
    let mut flags = given.clone();
    let of_kubeadm = |key: &str| Vec::from_iter(text(&survey.kubeadm[key]).split(',').flat_map(str::parse::<IpNet>));
    let first = |all: [Vec<IpNet>; 3]| all.into_iter().find(|ranges| !ranges.is_empty()).unwrap_or_default();
    let used = Vec::from_iter(survey.nodes.values().flatten());
    // The usual size, or as much more as holds all nodes.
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
    let of_nodes = survey
        .nodes
        .values()
        .max_by_key(|ranges| ranges.len())
        .into_iter()
        .flatten()
        .filter_map(around);
    flags.cluster_cidr = first([flags.cluster_cidr, of_kubeadm("podSubnet"), of_nodes.collect()]);
    flags.service_cidr = first([
        flags.service_cidr,
        of_kubeadm("serviceSubnet"),
        survey.service_cidrs.clone(),
    ]);
    if let Some(ip) = survey.api_ips.first().filter(|ip| {
        flags
            .service_cidr
            .first()
            .is_none_or(|net| nth(net, 1).to_string() != **ip)
    }) {
        return Err(Failure::new(format!(
            "pass the old cluster's --service-cidr, whose first address is {ip}"
        )));
    }
    if let Some(range) = used
        .iter()
        .find(|range| !flags.cluster_cidr.iter().any(|net| net.contains(**range)))
    {
        return Err(Failure::new(format!(
            "pass the old cluster's --cluster-cidr: a Node has {range}"
        )));
    }
    let (options, names) = (&mut flags.options, || keys.names.iter().chain(&survey.names));
    let domain = survey.kubeadm["dnsDomain"]
        .as_str()
        .or_else(|| names().find_map(|name| name.strip_prefix("kubernetes.default.svc.")));
    options.cluster_domain.get_or_insert(domain.map(str::to_owned));
    options
        .cluster_dns
        .get_or_insert(survey.dns_ips.iter().flat_map(|ip| ip.parse()).collect());
    options.role_label_value.get_or_insert(survey.role_label_value.clone());
    options.secrets_encryption.get_or_insert(!keys.providers.is_empty());
    // Each master names itself, and no machine could join under a name of the API.
    let is_usual = |name: &String| {
        ["kubernetes", "localhost", "127.0.0.1", "::1"].contains(&&**name)
            || name.starts_with("kubernetes.default")
            || survey.api_ips.contains(name)
            || survey.nodes.contains_key(name)
            || survey.node_addresses.contains(name)
    };
    flags
        .tls_san
        .get_or_insert_default()
        .extend(names().filter(|name| !is_usual(name)).cloned());
    Ok(flags)
}

/// The state of the first master. It has the pod ranges of the Node of its name, or free ones.
pub fn new_state(flags: &ClusterFlags, config: &Config, survey: &Survey) -> Result<State> {
    let mut machine = config.keys.machine.clone();
    // Kubeconfigs name this port, so the next free one will not do.
    if machine.api_port == 0 {
        machine.api_port = 6443;
    }
    let mut state = plan::complete(State::choose(flags, &machine)?, config, false)?;
    let (first, used) = (state.link_ips(), Vec::from_iter(survey.nodes.values().flatten()));
    let free = |(all, first): (&IpNet, &IpNet)| {
        all.subnets(first.prefix_len())
            .ok()?
            .find(|net| !used.iter().any(|other| overlap(net, other)))
    };
    let own = survey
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
