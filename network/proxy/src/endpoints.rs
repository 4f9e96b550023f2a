//! Which endpoints serve a Service's port, for each traffic policy.

use crate::rules::Backends;
use k8s_openapi::api::core::v1::ServicePort;
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointSlice};
use keelson_nftables::{Family, Protocol};
use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// Parses an address of the API, where old fields allow leading zeros and IPv4 mapped into IPv6.
pub fn parse_ip(text: &str) -> Option<IpAddr> {
    text.parse().ok().map(|ip: IpAddr| ip.to_canonical()).or_else(|| {
        let octets: Vec<u8> = text.split('.').map(|n| n.parse().ok()).collect::<Option<_>>()?;
        <[u8; 4]>::try_from(octets).ok().map(IpAddr::from)
    })
}

/// A port of the API, where 0 means none.
pub fn parse_port(number: i32) -> Option<u16> {
    u16::try_from(number).ok().filter(|p| *p != 0)
}

/// The endpoints of one port in one family. Ready ones are preferred; if there is none, those that serve while they
/// terminate are used. That is decided separately for the cluster and for this node: the last pod of a node serves the
/// node's connections although others are ready elsewhere.
#[derive(Debug)]
pub struct Endpoints {
    /// For policy `Cluster`, narrowed by topology hints. Empty only if no endpoint of the cluster serves.
    pub cluster: Backends,
    /// For policy `Local`.
    pub local: Backends,
    /// All that serve, ready or not.
    pub serving: Backends,
    /// Those that are not known to be on another node.
    pub hairpins: Backends,
}

type Candidate<'a> = (SocketAddr, &'a Endpoint);

fn is_ready(e: &Endpoint) -> bool {
    e.conditions.as_ref().and_then(|c| c.ready).unwrap_or(true)
}

fn is_draining(e: &Endpoint) -> bool {
    e.conditions
        .as_ref()
        .is_some_and(|c| c.serving != Some(false) && c.terminating == Some(true))
}

fn is_on(e: &Endpoint, node: &str) -> bool {
    e.node_name.as_deref() == Some(node)
}

/// The endpoints with their first addresses; further ones have no defined meaning.
fn addressed(slice: &EndpointSlice, family: Family) -> impl Iterator<Item = (IpAddr, &Endpoint)> {
    let all = slice.endpoints.iter().filter(|_| slice.address_type != "FQDN");
    all.filter_map(|e| Some((parse_ip(e.addresses.first()?)?, e)))
        .filter(move |(ip, _)| Family::of(*ip) == family)
}

/// `None` if no candidate is wanted.
fn select(candidates: &[Candidate<'_>], is_wanted: &dyn Fn(&Endpoint) -> bool) -> Option<Backends> {
    let found: BTreeSet<SocketAddr> = candidates.iter().filter(|c| is_wanted(c.1)).map(|c| c.0).collect();
    (!found.is_empty()).then(|| found.into_iter().collect())
}

/// Hints count only if every ready endpoint has some and one is for us. `is_for_us` gives `None` where there are none.
fn hinted(candidates: &[Candidate<'_>], is_for_us: &dyn Fn(&Endpoint) -> Option<bool>) -> Option<Backends> {
    if candidates.iter().any(|(_, e)| is_ready(e) && is_for_us(e).is_none()) {
        return None;
    }
    select(candidates, &|e| is_ready(e) && is_for_us(e) == Some(true))
}

/// The slices of one Service and family by the name and protocol of their ports, each with the port's number.
pub struct Slices<'a> {
    family: Family,
    by_port: HashMap<PortName<'a>, Vec<(&'a EndpointSlice, u16)>>,
}

type PortName<'a> = (&'a str, Option<Protocol>);

impl<'a> Slices<'a> {
    pub fn new(slices: &'a [Arc<EndpointSlice>], family: Family) -> Self {
        let other = if family == Family::V4 { "IPv6" } else { "IPv4" };
        let mut by_port = HashMap::<_, Vec<_>>::new();
        for slice in slices
            .iter()
            .filter(|s| !s.endpoints.is_empty() && s.address_type != other)
        {
            for port in slice.ports.iter().flatten() {
                let name = (
                    port.name.as_deref().unwrap_or(""),
                    Protocol::parse(port.protocol.as_deref()),
                );
                let number = port.port.and_then(parse_port);
                by_port
                    .entry(name)
                    .or_default()
                    .extend(number.map(|number| (&**slice, number)));
            }
        }
        Slices { family, by_port }
    }

    fn of(&self, port: &'a ServicePort) -> &[(&'a EndpointSlice, u16)] {
        let name = (
            port.name.as_deref().unwrap_or(""),
            Protocol::parse(port.protocol.as_deref()),
        );
        self.by_port.get(&name).map_or(&[], Vec::as_slice)
    }

    /// How many endpoints are listed for `port`, whether they serve or not.
    pub fn count(&self, port: &'a ServicePort) -> usize {
        self.of(port).iter().map(|(slice, _)| slice.endpoints.len()).sum()
    }
}

impl Endpoints {
    pub fn new<'a>(port: &'a ServicePort, slices: &Slices<'a>, node: &str, zone: Option<&str>) -> Endpoints {
        let mut all = Vec::new();
        for (slice, number) in slices.of(port) {
            let usable = addressed(slice, slices.family).filter(|(_, e)| is_ready(e) || is_draining(e));
            all.extend(usable.map(|(ip, e)| (SocketAddr::new(ip, *number), e)));
        }
        let for_node = |e: &Endpoint| {
            let nodes = e.hints.as_ref()?.for_nodes.as_ref().filter(|n| !n.is_empty())?;
            Some(nodes.iter().any(|n| n.name == node))
        };
        let for_zone = |e: &Endpoint| {
            let zones = e.hints.as_ref()?.for_zones.as_ref().filter(|z| !z.is_empty())?;
            Some(zones.iter().any(|z| Some(z.name.as_str()) == zone))
        };
        let serving = select(&all, &|_| true).unwrap_or_default();
        Endpoints {
            cluster: hinted(&all, &for_node)
                .or_else(|| hinted(&all, &for_zone))
                .or_else(|| select(&all, &is_ready))
                .unwrap_or_else(|| serving.clone()),
            local: select(&all, &|e| is_on(e, node) && is_ready(e))
                .or_else(|| select(&all, &|e| is_on(e, node)))
                .unwrap_or_default(),
            hairpins: select(&all, &|e| e.node_name.is_none() || is_on(e, node)).unwrap_or_default(),
            serving,
        }
    }

    /// One server in the node's own network namespace.
    pub fn on_host(server: SocketAddr) -> Endpoints {
        let one = Backends::from([server]);
        Endpoints {
            cluster: one.clone(),
            local: one.clone(),
            serving: one,
            hairpins: Backends::default(),
        }
    }
}

/// The number of ready pods on this node. A dual-stack pod counts once.
pub fn ready_here(slices: &[Arc<EndpointSlice>], node: &str) -> usize {
    let [v4, v6] = Family::ALL.map(|family| {
        let all = slices.iter().flat_map(|s| addressed(s, family));
        all.filter(|(_, e)| is_ready(e) && is_on(e, node))
            .map(|(ip, _)| ip)
            .collect::<BTreeSet<_>>()
            .len()
    });
    v4.max(v6)
}
