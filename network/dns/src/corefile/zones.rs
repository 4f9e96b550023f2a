//! Lists of zones, as server blocks and most plugins take them.

use super::{Directive, Problem};
use hickory_proto::rr::Name;
use ipnet::IpNet;

/// Domains, each with all names below it.
#[derive(Clone, Debug, Default)]
pub struct Zones(pub Vec<Name>);

/// The fully qualified form of `text`, if it is a domain name.
pub fn fqdn(text: &str) -> Option<Name> {
    Name::from_ascii(format!("{}.", text.trim_end_matches('.').to_ascii_lowercase())).ok()
}

/// The reverse zones that cover `range`. A label stands for 8 bits of IPv4 or 4 bits of IPv6.
fn reverse_zones(range: IpNet) -> impl Iterator<Item = Name> {
    let bits = if range.addr().is_ipv4() { 8 } else { 4 };
    let labels = range.prefix_len().div_ceil(bits);
    let parts = range.subnets(labels * bits).into_iter().flatten();
    parts.map(move |part| Name::from(part.network()).trim_to(usize::from(labels) + 2))
}

impl Zones {
    /// Parses domain names and address ranges.
    pub fn parse(at: &Directive, words: &[&str]) -> Result<Zones, Problem> {
        let mut zones = Vec::new();
        for word in words {
            match (word.parse(), fqdn(word)) {
                (Ok(range), _) => zones.extend(reverse_zones(range)),
                (_, Some(name)) => zones.push(name),
                _ => return Err(at.problem(format!("replace \"{word:.100}\" with a domain name"))),
            }
        }
        Ok(Zones(zones))
    }

    /// As [`Zones::parse`], but no words mean every name that reaches the plugin.
    pub fn parse_or_all(at: &Directive, words: &[&str]) -> Result<Zones, Problem> {
        Zones::parse(at, if words.is_empty() { &["."] } else { words })
    }

    /// The most specific zone that contains `name`.
    pub fn find(&self, name: &Name) -> Option<&Name> {
        self.0
            .iter()
            .filter(|zone| zone.zone_of(name))
            .max_by_key(|zone| zone.num_labels())
    }

    /// Whether any zone contains `name`.
    pub fn contains(&self, name: &Name) -> bool {
        self.find(name).is_some()
    }
}
