//! The rules for the names of objects, and checks of fields that hold names. `keelson_machinery::names` has the syntax.

use super::field::{Errors, Field};
pub use keelson_machinery::names::*;

const HTTP_PATH: &str = "Invalid path (regex used for validation is '[A-Za-z0-9/\\-._~%!$&'()*+,;=:]+')";

/// The name is a path on the node.
pub const APP_ARMOR_PROFILE_LENGTH_MAX: usize = 4095;

/// Which rule a kind's names follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    DnsSubdomain,
    /// Namespaces.
    DnsLabel,
    /// Services.
    Dns1035Label,
    /// RBAC roles and bindings: any path segment.
    PathSegment,
    /// Cluster addresses.
    IpAddress,
}

impl Rule {
    /// `prefix`: the name is a `generateName`, to which a suffix will be added.
    pub fn check(self, name: &str, prefix: bool) -> Vec<String> {
        let trimmed;
        let name = if prefix && name.ends_with('-') && self != Rule::PathSegment {
            // A trailing dash is fine when something follows.
            trimmed = format!("{}a", name.get(..name.len() - 1).unwrap_or_default());
            trimmed.as_str()
        } else {
            name
        };
        match self {
            Rule::DnsSubdomain => dns_subdomain(name),
            Rule::DnsLabel => dns_label(name),
            Rule::Dns1035Label => dns_1035_label(name),
            Rule::PathSegment => path_segment(name, prefix),
            Rule::IpAddress => super::ip::canonical(name),
        }
    }
}

/// A domain of at least two labels, with or without a dot at its end.
pub fn fully_qualified_domain(field: &Field, errors: &mut Errors) {
    if field.text().is_empty() {
        return field.required("", errors);
    }
    let name = field.text().strip_suffix('.').unwrap_or(field.text());
    let wrong = dns_subdomain(name);
    if !wrong.is_empty() {
        return field.invalid_as(&name.into(), &wrong.join(","), errors);
    }
    if !name.contains('.') {
        let why = "should be a domain with at least two segments separated by dots";
        return field.invalid_as(&name.into(), why, errors);
    }
    if let Some(label) = name.split('.').find(|label| !dns_label(label).is_empty()) {
        field.invalid_as(&label.into(), &dns_label(label).join(","), errors);
    }
}

/// `acme.io/foo`, a domain and a path.
pub fn domain_prefixed_path(field: &Field, errors: &mut Errors) {
    let whole = field.text();
    if whole.is_empty() {
        return field.required("", errors);
    }
    let Some((host, path)) = whole.split_once('/').filter(|(h, p)| !h.is_empty() && !p.is_empty()) else {
        return field.invalid("must be a domain-prefixed path (such as \"acme.io/foo\")", errors);
    };
    for why in dns_subdomain(host) {
        field.invalid_as(&host.into(), &why, errors);
    }
    let allowed = |b: u8| b.is_ascii_alphanumeric() || b"/-._~%!$&'()*+,;=:".contains(&b);
    if !path.bytes().all(allowed) {
        field.invalid_as(&path.into(), HTTP_PATH, errors);
    }
}

/// Name of a CSI driver.
pub fn csi_driver(field: &Field, errors: &mut Errors) {
    let name = field.text();
    if name.is_empty() {
        return field.required("", errors);
    }
    if name.len() > DNS_LABEL_LENGTH_MAX {
        field.too_long(DNS_LABEL_LENGTH_MAX, errors);
    }
    field.each(dns_subdomain(&name.to_lowercase()), errors);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generate_name_may_end_with_a_dash() {
        assert!(Rule::DnsSubdomain.check("web-", true).is_empty());
        assert!(!Rule::DnsSubdomain.check("web-", false).is_empty());
        assert!(Rule::PathSegment.check("system:x", false).is_empty());
        assert_eq!(Rule::PathSegment.check("a/b", false), ["may not contain '/'"]);
    }
}
