//! Decides which Service holds which port of the nodes, or which address of the ranges. It does no I/O.

use crate::ports::Port;
use ipnet::IpNet;
use k8s_openapi::api::core::v1::ServiceSpec;
use std::collections::HashMap;
use std::net::IpAddr;

/// What only one Service can have.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Claim {
    Port(Port),
    Address(IpAddr),
}

/// The claims of all Services, which are named by their keys.
#[derive(Default)]
pub struct Claims {
    holders: HashMap<Claim, String>,
    by_service: HashMap<String, Vec<Claim>>,
}

pub fn family(ip: IpAddr) -> &'static str {
    if ip.is_ipv4() { "IPv4" } else { "IPv6" }
}

/// The address in `spec.loadBalancerIP`.
pub fn requested(spec: &ServiceSpec) -> Result<Option<IpAddr>, String> {
    let Some(text) = spec.load_balancer_ip.as_ref().filter(|text| !text.is_empty()) else {
        return Ok(None);
    };
    match text.parse() {
        Ok(ip) if spec.ip_families.iter().flatten().any(|name| name == family(ip)) => Ok(Some(ip)),
        _ => Err(format!(
            "loadBalancerIP {text:?} is not an address of the Service's IP families"
        )),
    }
}

impl Claims {
    fn other_holder(&self, key: &str, claim: &Claim) -> Option<&String> {
        self.holders.get(claim).filter(|holder| *holder != key)
    }

    /// Adds those of `claims` that are free to the Service's.
    pub fn add(&mut self, key: &str, claims: &[Claim]) {
        for claim in claims {
            if !self.holders.contains_key(claim) {
                self.holders.insert(claim.clone(), key.to_owned());
                self.by_service.entry(key.to_owned()).or_default().push(claim.clone());
            }
        }
    }

    /// Replaces the Service's claims. Returns whether one became free.
    pub fn set(&mut self, key: &str, claims: &[Claim]) -> bool {
        let old = self.by_service.remove(key).unwrap_or_default();
        for claim in &old {
            self.holders.remove(claim);
        }
        self.add(key, claims);
        old.iter().any(|claim| !self.holders.contains_key(claim))
    }

    /// All ports of the Service, or why it cannot have them. `other_user` names what else uses a port, given whether
    /// the port is new to the Service.
    pub fn ports(
        &self,
        key: &str,
        spec: &ServiceSpec,
        other_user: &dyn Fn(&Port, bool) -> Option<String>,
    ) -> Result<Vec<Claim>, String> {
        let claim = |port: Port| {
            let claim = Claim::Port(port.clone());
            let holder = self.other_holder(key, &claim).map(|holder| format!("Service {holder}"));
            match holder.or_else(|| other_user(&port, !self.holders.contains_key(&claim))) {
                Some(user) => Err(format!(
                    "port {port} of the nodes is used by {user}; choose another port, or give each Service its own address with --load-balancer-range"
                )),
                None => Ok(claim),
            }
        };
        spec.ports.iter().flatten().map(Port::of).map(claim).collect()
    }

    /// One address for each of the Service's families that has a range: the requested one, else the one that it holds,
    /// else the first free one.
    pub fn addresses(
        &self,
        key: &str,
        spec: &ServiceSpec,
        ranges: &[IpNet],
        is_node: &dyn Fn(IpAddr) -> bool,
    ) -> Result<Vec<IpAddr>, String> {
        let obstacle = |ip: IpAddr| match self.other_holder(key, &Claim::Address(ip)) {
            Some(holder) => Some(format!("is used by Service {holder}")),
            // A worker says itself which addresses it has, so its word takes none away from a Service.
            None if is_node(ip) && !self.holders.contains_key(&Claim::Address(ip)) => {
                Some("is a node's address".into())
            }
            None if !ranges.iter().any(|range| range.contains(&ip)) => Some("is outside --load-balancer-range".into()),
            None => None,
        };
        let requested = requested(spec)?;
        if let Some((ip, why)) = requested.zip(requested.and_then(obstacle)) {
            return Err(format!("loadBalancerIP {ip} {why}"));
        }
        let mut chosen = Vec::new();
        for name in spec.ip_families.iter().flatten() {
            let mut ranges = ranges.iter().filter(|range| family(range.addr()) == name).peekable();
            if ranges.peek().is_none() {
                continue;
            }
            let held = self
                .by_service
                .get(key)
                .into_iter()
                .flatten()
                .filter_map(|claim| match claim {
                    Claim::Address(ip) => Some(*ip),
                    Claim::Port(_) => None,
                });
            let mut candidates = requested.into_iter().chain(held).chain(ranges.flat_map(hosts));
            let free = candidates.find(|ip| family(*ip) == name && obstacle(*ip).is_none());
            chosen.push(free.ok_or_else(|| format!("--load-balancer-range has no free {name} address"))?);
        }
        if chosen.is_empty() {
            return Err("--load-balancer-range has no range of the Service's IP families".into());
        }
        Ok(chosen)
    }
}

/// Leaves out what may be the subnet's own, broadcast or router anycast address.
fn hosts(range: &IpNet) -> impl Iterator<Item = IpAddr> {
    range
        .hosts()
        .skip(usize::from(range.addr().is_ipv6() && range.prefix_len() < 127))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_requested_kept_or_the_first_free() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        let mut claims = Claims::default();
        claims.add("ns/a", &[Claim::Address(ip("192.0.2.17"))]);
        claims.add("ns/b", &[Claim::Address(ip("192.0.2.22"))]);
        // A node also lists the address that `ns/b` holds.
        let is_node = |address| address == ip("192.0.2.18") || address == ip("192.0.2.22");
        let (both, small) = ("192.0.2.16/28 2001:db8::/64", "192.0.2.16/30");
        for (key, families, requested, ranges, expected) in [
            ("ns/c", "IPv4", "", both, "Ok([192.0.2.19])"),
            ("ns/b", "IPv6 IPv4", "", both, "Ok([2001:db8::1, 192.0.2.22])"),
            ("ns/b", "IPv4", "192.0.2.30", both, "Ok([192.0.2.30])"),
            ("ns/a", "IPv4 IPv6", "", small, "Ok([192.0.2.17])"),
            ("ns/c", "IPv4", "", "192.0.2.9/32", "Ok([192.0.2.9])"),
            ("ns/c", "IPv4", "192.0.2.17", both, "used by Service ns/a"),
            ("ns/c", "IPv4", "192.0.2.18", both, "a node's address"),
            ("ns/c", "IPv4", "192.0.2.1", both, "outside"),
            ("ns/c", "IPv4", "2001:db8::5", both, "not an address"),
            ("ns/c", "IPv4", "x", both, "not an address"),
            ("ns/b", "IPv4", "", small, "no free IPv4"),
            ("ns/c", "IPv6", "", small, "no range"),
        ] {
            let spec = ServiceSpec {
                ip_families: Some(families.split(' ').map(Into::into).collect()),
                load_balancer_ip: Some(requested.into()),
                ..ServiceSpec::default()
            };
            let ranges: Vec<IpNet> = ranges.split(' ').map(|range| range.parse().unwrap()).collect();
            let found = format!("{:?}", claims.addresses(key, &spec, &ranges, &is_node));
            assert!(found.contains(expected), "{expected}: {found}");
        }
    }
}
