//! What a name below the cluster's domain asks for.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// A question about the cluster, parsed from the labels in front of the domain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question<'a> {
    /// The domain itself, or a level that only has names below it.
    Branch,
    /// `dns-version.<domain>`
    Version,
    /// `<namespace>.svc.<domain>` or `<namespace>.pod.<domain>`
    Namespace(&'a str),
    /// `ns.dns.<domain>`, which the SOA record names.
    NameServer,
    Service(ServiceName<'a>),
    /// `a-b-c-d.<namespace>.pod.<domain>`
    Pod {
        namespace: &'a str,
        address: IpAddr,
    },
    Nothing,
}

/// `<service>.<namespace>.svc`, alone or after `<endpoint>` or `_<port>._<protocol>`. An empty part selects all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceName<'a> {
    pub namespace: &'a str,
    pub service: &'a str,
    pub endpoint: &'a str,
    pub port: &'a str,
    pub protocol: &'a str,
}

/// `labels` are those in front of the domain, outermost (leftmost) first, in lower case.
pub fn parse<'a>(labels: &[&'a str]) -> Question<'a> {
    let bare = |label: &'a str| label.strip_prefix('_').unwrap_or(label);
    match labels {
        [] | ["svc"] | ["pod"] => Question::Branch,
        ["dns-version"] => Question::Version,
        ["ns", "dns"] => Question::NameServer,
        [namespace, "svc" | "pod"] => Question::Namespace(namespace),
        [front @ .., service, namespace, "svc"] => {
            let (endpoint, port, protocol) = match front {
                [] => ("", "", ""),
                [endpoint] => (*endpoint, "", ""),
                [port, protocol] => ("", bare(port), bare(protocol)),
                _ => return Question::Nothing,
            };
            Question::Service(ServiceName {
                namespace,
                service,
                endpoint,
                port,
                protocol,
            })
        }
        [front @ .., address, namespace, "pod"] if front.len() <= 2 => match address
            .replace('-', ".")
            .parse()
            .or_else(|_| address.replace('-', ":").parse())
        {
            Ok(address) => Question::Pod { namespace, address },
            Err(_) => Question::Nothing,
        },
        _ => Question::Nothing,
    }
}

/// The address that a name below `in-addr.arpa` or `ip6.arpa` stands for.
pub fn reverse(name: &str) -> Option<IpAddr> {
    if let Some(nibbles) = name.trim_end_matches('.').strip_suffix(".ip6.arpa") {
        let nibble = |label: &str| label.parse::<char>().ok()?.to_digit(16);
        let nibbles: Vec<u32> = nibbles.rsplit('.').map(nibble).collect::<Option<_>>()?;
        let bits = nibbles.iter().fold(0, |bits, nibble| bits << 4 | u128::from(*nibble));
        return (nibbles.len() == 32).then(|| Ipv6Addr::from_bits(bits).into());
    }
    let digits = name.trim_end_matches('.').strip_suffix(".in-addr.arpa")?;
    let address: Ipv4Addr = digits.parse().ok()?;
    Some(Ipv4Addr::from_bits(address.to_bits().swap_bytes()).into())
}
