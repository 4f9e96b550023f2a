//! Which names a node's certificate may have.

use super::Options;
use keelson_machinery::names;
use keelson_pki::{AltName, Attribute};
use std::net::IpAddr;

/// What a certificate request asks for. The signer checks its signature, organization and usages.
#[derive(Debug, Default)]
pub struct Request {
    pub node: String,
    pub hosts: Vec<String>,
    pub ips: Vec<IpAddr>,
}

impl Request {
    /// `None` unless it names exactly one node, and otherwise only hosts and addresses.
    pub fn parse(pem: &[u8]) -> Option<Request> {
        let parsed = keelson_pki::Request::from_pem(pem).ok()?;
        // No second block or name that another parser could prefer.
        let ([name], 1) = (
            &parsed.subject.values(Attribute::CommonName)[..],
            std::str::from_utf8(pem).ok()?.matches("-----BEGIN").count(),
        ) else {
            return None;
        };
        let node = name
            .strip_prefix("system:node:")
            .filter(|node| names::is_host_name(node))?
            .to_owned();
        let mut request = Request {
            node,
            ..Request::default()
        };
        for name in parsed.alt_names {
            match name {
                AltName::Dns(host) => request.hosts.push(host),
                AltName::Ip(ip) => request.ips.push(ip),
                AltName::Email(_) | AltName::Uri(_) => return None,
            }
        }
        Some(request)
    }
}

/// Whether clients would take a server of this name for the API or a Service.
pub fn is_reserved(name: &str, domain: &str, api_names: &[String]) -> bool {
    let is_below = |domain: &&str| name == *domain || name.ends_with(&format!(".{domain}"));
    let matches = |san: &String| {
        san.strip_prefix('*')
            .map_or(san == name, |suffix| name.ends_with(suffix))
    };
    ["kubernetes", "kubernetes.default"].contains(&name)
        || ["localhost", "svc", domain].iter().any(is_below)
        || name.parse::<IpAddr>().is_ok()
        || api_names.iter().any(matches)
}

fn is_reserved_address(ip: &IpAddr, master: &Options) -> bool {
    let link_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    link_local
        || ip.is_loopback()
        || ip.is_unspecified()
        || ip.is_multicast()
        || master.master_ips.contains(ip)
        || master
            .ranges
            .iter()
            .chain(&master.load_balancer_ranges)
            .any(|net| net.contains(ip))
        || master.api_names.iter().any(|san| san.parse() == Ok(*ip))
}

/// Why `master` must deny the request, if it must. `owners` gives the Nodes that list an address or host name.
pub fn objection(request: &Request, master: &Options, owners: &dyn Fn(&str) -> Vec<String>) -> Option<String> {
    let Request { node, hosts, ips } = request;
    if is_reserved(node, &master.domain, &master.api_names) || *node == master.master {
        return Some(format!("the name {node} is reserved"));
    }
    if let Some(host) = hosts.iter().find(|host| *host != node) {
        return Some(format!("{host:?} is not the node's name"));
    }
    if let Some(ip) = ips.iter().find(|ip| is_reserved_address(ip, master)) {
        return Some(format!("the address {ip} is reserved: pass another with --node-ip"));
    }
    if [true, false]
        .iter()
        .any(|ipv4| ips.iter().filter(|ip| ip.is_ipv4() == *ipv4).count() > 1)
    {
        return Some("a node gets one address of each family".into());
    }
    let is_used = |ip: &IpAddr| master.ranges.iter().any(|range| range.addr().is_ipv4() == ip.is_ipv4());
    if let Some(ip) = ips.iter().find(|ip| ips.len() > 1 && !is_used(ip)) {
        return Some(format!(
            "the cluster does not use the family of {ip}: pass one address with --node-ip"
        ));
    }
    ips.iter()
        .map(ToString::to_string)
        .chain(hosts.clone())
        .find_map(|name| {
            let other = owners(&name).into_iter().find(|owner| owner != node)?;
            Some(format!(
                "{name} belongs to node {other}: run `kubectl delete node {other}` if that machine is gone"
            ))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pem(node: &str, names: &str) -> String {
        let mut params =
            rcgen::CertificateParams::new(names.split_whitespace().map(String::from).collect::<Vec<_>>()).unwrap();
        params
            .distinguished_name
            .push(rcgen::DnType::CommonName, format!("system:node:{node}"));
        params
            .serialize_request(&rcgen::KeyPair::generate().unwrap())
            .unwrap()
            .pem()
            .unwrap()
    }

    #[test]
    fn a_node_gets_only_its_own_names() {
        let master = Options {
            master: "n".into(),
            master_ips: vec![[192, 0, 2, 1].into()],
            ranges: vec!["10.244.0.0/16".parse().unwrap(), "10.96.0.0/12".parse().unwrap()],
            load_balancer_ranges: Vec::new(),
            api_names: vec!["*.api.example".into(), "2001:db8:0::9".into()],
            domain: "cluster.local".into(),
            joining_group: String::new(),
            certificate_lifetime: Default::default(),
            trust: keelson_client::Config::new(""),
        };
        let owners = |name: &str| match name {
            "192.0.2.3" => vec!["w".into(), "other".into()],
            _ => vec!["w".into()],
        };
        for (node, names, expected) in [
            ("w", "w 192.0.2.2", "approved"),
            ("w", "w 192.0.2.2 2001:db8::2", "does not use the family"),
            ("w", "", "approved"),
            ("w", "w kubernetes", "not the node's name"),
            ("w", "192.0.2.3", "belongs to node other"),
            ("w", "::ffff:192.0.2.3", "belongs to node other"),
            ("w", "192.0.2.2 192.0.2.4", "one address"),
            ("w", "192.0.2.1", "reserved"),
            ("w", "127.0.0.1", "reserved"),
            ("w", "10.96.0.1", "reserved"),
            ("w", "2001:db8::9", "reserved"),
            ("n", "", "reserved"),
            ("kubernetes", "", "reserved"),
            ("webhook.default.svc", "", "reserved"),
            ("a.api.example", "", "reserved"),
        ] {
            let request = Request::parse(pem(node, names).as_bytes()).unwrap();
            let got = objection(&request, &master, &owners).unwrap_or("approved".into());
            assert!(got.contains(expected), "{node} {names}: {got}");
        }
        for malformed in [
            pem("Kubernetes", ""),
            pem("*", ""),
            pem("w", "").repeat(2),
            String::new(),
        ] {
            assert!(Request::parse(malformed.as_bytes()).is_none());
        }
    }
}
