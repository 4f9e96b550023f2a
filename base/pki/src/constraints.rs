//! What a CA allows of the certificates below it: their names, and their policies (RFC 5280, 4.2.1.10 and 6.1).

use crate::{AltName, Certificate};
use std::collections::BTreeSet;
use std::net::IpAddr;
use x509_parser::prelude::GeneralName;

const ANY_POLICY: &str = "2.5.29.32.0";

#[derive(Clone, Debug)]
enum Subtree {
    Email(String),
    Dns(String),
    Uri(String),
    /// An address and its mask.
    Ip(Vec<u8>),
}

/// The extension of this name.
#[derive(Clone, Debug, Default)]
pub(crate) struct NameConstraints {
    permitted: Vec<Subtree>,
    excluded: Vec<Subtree>,
}

impl NameConstraints {
    /// Returns whether all subtrees are of known types.
    pub fn parse(&mut self, extension: &x509_parser::extensions::NameConstraints<'_>) -> Result<bool, String> {
        let mut is_handled = true;
        for (own, given) in [
            (&mut self.permitted, &extension.permitted_subtrees),
            (&mut self.excluded, &extension.excluded_subtrees),
        ] {
            for subtree in given.iter().flatten() {
                match subtree.base {
                    GeneralName::RFC822Name(text) => own.push(Subtree::Email(text.into())),
                    GeneralName::DNSName(text) => own.push(Subtree::Dns(text.to_ascii_lowercase())),
                    GeneralName::URI(text) => own.push(Subtree::Uri(text.to_ascii_lowercase())),
                    GeneralName::IPAddress(bytes) if matches!(bytes.len(), 8 | 32) => {
                        own.push(Subtree::Ip(bytes.into()))
                    }
                    GeneralName::IPAddress(_) | GeneralName::Invalid(..) => {
                        return Err("x509: a name constraint is malformed".into());
                    }
                    _ => is_handled = false,
                }
            }
        }
        Ok(is_handled)
    }

    /// Fails if `name` is excluded, or if there are permitted subtrees of its type and it is in none.
    pub fn check(&self, name: &AltName) -> Result<(), String> {
        let verdicts = |subtrees: &[Subtree], is_excluding| -> Result<Vec<bool>, String> {
            let all = subtrees
                .iter()
                .filter_map(|subtree| subtree.contains(name, is_excluding));
            all.collect::<Option<_>>()
                .ok_or_else(|| format!("\"{name}\" cannot be matched against constraints"))
        };
        let permitted = verdicts(&self.permitted, false)?;
        if verdicts(&self.excluded, true)?.contains(&true) {
            Err(format!("\"{name}\" is excluded by a constraint"))
        } else if !permitted.is_empty() && !permitted.contains(&true) {
            Err(format!("\"{name}\" is not permitted by any constraint"))
        } else {
            Ok(())
        }
    }
}

impl Subtree {
    /// `None` for a name of another type, and `Some(None)` for one that has no domain to compare.
    fn contains(&self, name: &AltName, is_excluding: bool) -> Option<Option<bool>> {
        Some(match (self, name) {
            (Subtree::Dns(domain), AltName::Dns(host)) => {
                // `*.example.com` also stands for an excluded `secret.example.com`.
                let parent = domain
                    .split_once('.')
                    .map(|(_, parent)| parent)
                    .filter(|_| is_excluding);
                let covers = parent
                    .zip(host.strip_prefix("*."))
                    .is_some_and(|(a, b)| a.eq_ignore_ascii_case(b));
                is_within(host, domain).map(|is| is || covers)
            }
            (Subtree::Email(allowed), AltName::Email(address)) => {
                address
                    .rsplit_once('@')
                    .and_then(|(user, host)| match allowed.rsplit_once('@') {
                        Some((only, domain)) => Some(only == user && domain.eq_ignore_ascii_case(host)),
                        None => is_within(host, &allowed.to_ascii_lowercase()),
                    })
            }
            (Subtree::Uri(domain), AltName::Uri(uri)) => uri_host(uri).and_then(|host| is_within(host, domain)),
            (Subtree::Ip(range), AltName::Ip(ip)) => {
                let bytes = match ip {
                    IpAddr::V4(ip) => ip.octets().to_vec(),
                    IpAddr::V6(ip) => ip.octets().to_vec(),
                };
                let (base, mask) = range.split_at(range.len() / 2);
                let mut parts = bytes.iter().zip(base).zip(mask);
                Some(bytes.len() == base.len() && parts.all(|((a, b), mask)| a & mask == b & mask))
            }
            _ => return None,
        })
    }
}

/// A domain contains itself, unless it begins with a dot.
fn is_within(host: &str, domain: &str) -> Option<bool> {
    let host = Some(host.to_ascii_lowercase()).filter(|host| !host.split('.').any(str::is_empty))?;
    let rest = host.strip_suffix(domain);
    Some(
        domain.is_empty() || rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.') || domain.starts_with('.')),
    )
}

fn uri_host(uri: &str) -> Option<&str> {
    let authority = uri.split_once("://")?.1.split(['/', '?', '#']).next()?;
    let host = authority.rsplit('@').next()?.split(':').next()?;
    (!host.contains(['[', '%']) && host.parse::<IpAddr>().is_err()).then_some(host)
}

/// The extensions about policies.
#[derive(Clone, Debug, Default)]
pub(crate) struct Policies {
    pub asserted: BTreeSet<String>,
    /// After so many further certificates, the chain must have a policy in common.
    pub required_after: Option<u32>,
    /// It maps policies or inhibits `anyPolicy`. A chain that requires a policy is then refused, which is stricter than Go.
    pub is_intricate: bool,
}

/// Whether the policies hold. `chain` runs from the leaf to the last certificate below the root.
pub(crate) fn policies_hold(chain: &[&Certificate]) -> bool {
    let all = || chain.iter().map(|certificate| &certificate.rights.policies);
    let is_required =
        |(below, own): (usize, &Policies)| own.required_after.is_some_and(|after| after as usize <= below);
    if !all().enumerate().any(is_required) {
        return true;
    }
    let is_common = |id: &String| all().all(|own| own.asserted.contains(id) || own.asserted.contains(ANY_POLICY));
    !all().any(|own| own.is_intricate) && all().flat_map(|own| &own.asserted).any(is_common)
}
