//! IP addresses and ranges in fields that are older than today's strictness: IPv4 with leading zeros is taken, as
//! decimal, and its writer is warned (upstream: apimachinery/pkg/util/validation/ip.go).
use super::field::{Errors, Field};
use keelson_upstream::Gate;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

const NO_ADDRESS: &str = "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)";
const NO_RANGE: &str = "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)";
const LEADING_ZEROS: &str = "must not have leading 0s";
const LEADING_ZEROS_IN_RANGE: &str = "must not have leading 0s in IP or prefix length";
const MAPPED: &str = "must not be an IPv4-mapped IPv6 address";
const MAPPED_IN_RANGE: &str = "must not have an IPv4-mapped IPv6 address";
const HOST_BITS: &str = "must not have bits set beyond the prefix length";

/// The ends of the errors about addresses that programs read in different ways. A stored object may keep such a value.
pub(crate) const AMBIGUITIES: [&str; 5] = [
    LEADING_ZEROS,
    LEADING_ZEROS_IN_RANGE,
    MAPPED,
    MAPPED_IN_RANGE,
    HOST_BITS,
];

/// An address as Go's older parser reads it. An IPv4 address that is written as IPv6 becomes IPv4.
pub fn parse(text: &str) -> Option<IpAddr> {
    if text.contains(':') {
        return text.parse::<Ipv6Addr>().ok().map(|ip| IpAddr::V6(ip).to_canonical());
    }
    let mut octets = [0; 4];
    let mut parts = text.split('.');
    for octet in &mut octets {
        let part = parts.next().filter(|p| p.bytes().all(|b| b.is_ascii_digit()))?;
        *octet = part.parse().ok()?;
    }
    parts.next().is_none().then(|| Ipv4Addr::from(octets).into())
}

/// An address and the length of its prefix.
pub fn parse_range(text: &str) -> Option<(IpAddr, u8)> {
    let (address, length) = text.split_once('/')?;
    if length.is_empty() || !length.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let bits = if address.contains(':') { 128 } else { 32 };
    let length: u8 = length.parse().ok().filter(|l| *l <= bits)?;
    Some((parse(address)?, length))
}

/// The first address of a range.
pub fn network(address: IpAddr, length: u8) -> IpAddr {
    match address {
        IpAddr::V4(a) => {
            let mask = u32::MAX.checked_shl(32 - u32::from(length.min(32))).unwrap_or(0);
            Ipv4Addr::from(u32::from(a) & mask).into()
        }
        IpAddr::V6(a) => {
            let mask = u128::MAX.checked_shl(128 - u32::from(length.min(128))).unwrap_or(0);
            Ipv6Addr::from(u128::from(a) & mask).into()
        }
    }
}

pub fn valid(field: &Field, errors: &mut Errors) {
    if parse(field.text()).is_none() {
        field.invalid_as(&field.text().into(), NO_ADDRESS, errors);
    } else if field.has_gate(Gate::StrictIPCIDRValidation) {
        match field.text().parse::<IpAddr>() {
            Err(_) => field.invalid(LEADING_ZEROS, errors),
            Ok(address) if address != address.to_canonical() => field.invalid(MAPPED, errors),
            Ok(_) => {}
        }
    }
}

pub fn valid_range(field: &Field, errors: &mut Errors) {
    if parse_range(field.text()).is_none() {
        field.invalid_as(&field.text().into(), NO_RANGE, errors);
    } else if let Some(problem) = range_ambiguity(field.text()).filter(|_| field.has_gate(Gate::StrictIPCIDRValidation))
    {
        field.invalid(problem, errors);
    }
}

fn range_ambiguity(text: &str) -> Option<&'static str> {
    let (address, length_text) = text.split_once('/')?;
    let length: u8 = length_text.parse().ok()?;
    match address
        .parse::<IpAddr>()
        .ok()
        .filter(|_| length.to_string() == length_text)
    {
        None => Some(LEADING_ZEROS_IN_RANGE),
        Some(address) if address != address.to_canonical() => Some(MAPPED_IN_RANGE),
        Some(address) => (network(address, length) != address).then_some(HOST_BITS),
    }
}

/// What is wrong with an address that must be written as it should be.
pub fn canonical(text: &str) -> Vec<String> {
    let Some(ip) = parse(text) else {
        return vec![NO_ADDRESS.into()];
    };
    let mapped = text.parse::<Ipv6Addr>().is_ok_and(|a| a.to_ipv4_mapped().is_some());
    match ip.to_string() {
        _ if mapped => vec![MAPPED.into()],
        _ if text.parse::<IpAddr>().is_err() => vec![LEADING_ZEROS.into()],
        shown if shown != text => vec![format!("must be in canonical form ({shown:?})")],
        _ => Vec::new(),
    }
}

/// The same for a range, which has no bits set behind its prefix either.
pub fn canonical_range(field: &Field, errors: &mut Errors) {
    let Some((ip, length)) = parse_range(field.text()) else {
        return valid_range(field, errors);
    };
    let shown = format!("{}/{length}", network(ip, length));
    if network(ip, length) != ip {
        field.invalid(HOST_BITS, errors);
    } else if shown != field.text() {
        field.invalid(&format!("must be in canonical form ({shown:?})"), errors);
    }
}

/// Whether there are at most two, one of each family.
pub fn are_of_different_families(all: &[Option<IpAddr>]) -> bool {
    match all {
        [Some(a), Some(b)] => a.is_ipv4() != b.is_ipv4(),
        other => other.len() < 2,
    }
}

/// An address to which traffic may be sent.
pub fn endpoint(field: &Field, errors: &mut Errors) {
    let text = field.text();
    let Some(ip) = parse(text) else {
        return field.invalid_as(&text.into(), "must be a valid IP address", errors);
    };
    let link_local = match ip {
        IpAddr::V4(a) => a.is_link_local(),
        IpAddr::V6(a) => a.is_unicast_link_local(),
    };
    let link_local_multicast = match ip {
        IpAddr::V4(a) => matches!(a.octets(), [224, 0, 0, _]),
        IpAddr::V6(a) => a.segments()[0] & 0xff0f == 0xff02,
    };
    let unspecified = format!("may not be unspecified ({text})");
    for (wrong, why) in [
        (ip.is_unspecified(), unspecified.as_str()),
        (
            ip.is_loopback(),
            "may not be in the loopback range (127.0.0.0/8, ::1/128)",
        ),
        (
            link_local,
            "may not be in the link-local range (169.254.0.0/16, fe80::/10)",
        ),
        (
            link_local_multicast,
            "may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)",
        ),
    ] {
        if wrong {
            field.invalid_as(&text.into(), why, errors);
        }
    }
}

/// What the writer of a valid address is told when it is not written as it should be.
pub fn warnings(field: &Field, found: &mut Vec<String>) {
    let text = field.text();
    let Some(ip) = parse(text) else { return };
    match text.parse::<IpAddr>() {
        Ok(IpAddr::V6(a)) if a.to_ipv4_mapped().is_none() => {
            if a.to_string() != text {
                found.push(format!(
                    "{field}: IPv6 address {text:?} should be in RFC 5952 canonical format ({:?})",
                    a.to_string()
                ));
            }
        }
        Ok(IpAddr::V4(_)) => {}
        _ => found.push(format!(
            "{field}: non-standard IP address {text:?} will be considered invalid in a future Kubernetes release: use {:?}",
            ip.to_string()
        )),
    }
}

/// The same for ranges, which may also have bits set behind their prefix.
pub fn range_warnings(field: &Field, found: &mut Vec<String>) {
    let text = field.text();
    let Some((ip, length)) = parse_range(text) else { return };
    let before = found.len();
    let first = format!("{}/{length}", network(ip, length));
    if network(ip, length) != ip {
        let bits = if ip.is_ipv4() { 32 } else { 128 };
        found.push(format!(
            "{field}: CIDR value {text:?} is ambiguous in this context (should be {first:?} or {:?}?)",
            format!("{ip}/{bits}")
        ));
    }
    let (address, written_length) = text.split_once('/').unwrap_or((text, ""));
    let strict = match address.parse::<IpAddr>() {
        Ok(IpAddr::V6(a)) => a.to_ipv4_mapped().is_none(),
        other => other.is_ok(),
    };
    if !strict || written_length != length.to_string() {
        found.push(format!(
            "{field}: non-standard CIDR value {text:?} will be considered invalid in a future Kubernetes release: use {first:?}"
        ));
    }
    let canonical = format!("{ip}/{length}");
    if found.len() == before && ip.is_ipv6() && canonical != text {
        found.push(format!(
            "{field}: IPv6 CIDR value {text:?} should be in RFC 5952 canonical format ({canonical:?})"
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn what_go_takes() {
        for (text, ip) in [
            ("10.9.8.7", Some("10.9.8.7")),
            ("010.009.000.1", Some("10.9.0.1")),
            ("::ffff:1.2.3.4", Some("1.2.3.4")),
            ("2001:db8::1", Some("2001:db8::1")),
            ("1.2.3", None),
            ("1.2.3.4.5", None),
            ("1.2.3.256", None),
            ("1..2.3", None),
            ("a", None),
            ("", None),
        ] {
            assert_eq!(parse(text), ip.map(|i| i.parse().unwrap()), "{text}");
        }
        assert_eq!(parse_range("10.0.0.0/08"), Some(("10.0.0.0".parse().unwrap(), 8)));
        assert_eq!(parse_range("10.0.0.0/33"), None);
        assert_eq!(parse_range("10.0.0.0/"), None);
    }

    #[test]
    fn writers_are_warned() {
        let warned = |text: &str, f: fn(&Field, &mut Vec<String>)| {
            let (value, mut found) = (json!({ "ip": text }), Vec::new());
            f(&Field::root(&value).at("ip"), &mut found);
            found
        };
        assert_eq!(warned("10.0.0.1", warnings), Vec::<String>::new());
        assert_eq!(
            warned("010.0.0.1", warnings),
            [
                "ip: non-standard IP address \"010.0.0.1\" will be considered invalid in a future Kubernetes release: use \"10.0.0.1\""
            ]
        );
        assert_eq!(
            warned("2001:DB8::1", warnings),
            ["ip: IPv6 address \"2001:DB8::1\" should be in RFC 5952 canonical format (\"2001:db8::1\")"]
        );
        assert_eq!(warned("10.0.0.0/8", range_warnings), Vec::<String>::new());
        assert_eq!(
            warned("10.1.2.3/8", range_warnings),
            [
                "ip: CIDR value \"10.1.2.3/8\" is ambiguous in this context (should be \"10.0.0.0/8\" or \"10.1.2.3/32\"?)"
            ]
        );
    }
}
