//! Parses the values that the API server does not validate, most of them in annotations.

use crate::limits::ANNOTATION_ITEMS_MAX;
use crate::routing::rule::{Protocol, Timeouts};
use crate::routing::template::Template;
use crate::serve::egress::is_routable;
use crate::serve::headers::{HOPS, is_hop_by_hop};
use http::{HeaderName, StatusCode};
use ipnet::IpNet;
use keelson_machinery::names::dns_subdomain;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

/// Parses a user's value, with an error that quotes it.
pub fn parse<T: FromStr>(text: &str) -> Result<T, String> {
    text.parse().map_err(|_| format!("invalid value {text:?}"))
}

/// `text` if it is valid, else an error that says what was expected.
pub fn require<'a>(text: &'a str, valid: bool, expected: &str) -> Result<&'a str, String> {
    valid
        .then_some(text)
        .ok_or_else(|| format!("expected {expected}, not {text:?}"))
}

/// A boolean, as Go or nginx spells it.
pub fn flag(text: &str) -> Result<bool, String> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "t" | "on" => Ok(true),
        "0" | "f" | "off" => Ok(false),
        word => parse(word),
    }
}

/// A positive number of seconds.
pub fn seconds(text: &str) -> Result<Duration, String> {
    let seconds: std::num::NonZeroU32 = parse(text.strip_suffix('s').unwrap_or(text))?;
    Ok(Duration::from_secs(seconds.get().into()).min(Timeouts::NEVER))
}

/// Bytes, with an optional `k`, `m` or `g`.
pub fn size(text: &str) -> Result<u64, String> {
    let units = [(['k', 'K'], 10), (['m', 'M'], 20), (['g', 'G'], 30)];
    let (digits, shift) = units
        .into_iter()
        .find_map(|(unit, shift)| Some((text.strip_suffix(unit)?, shift)))
        .unwrap_or((text, 0));
    Ok(parse::<u64>(digits)?.saturating_mul(1 << shift))
}

/// Addresses and CIDRs, separated by commas.
pub fn ranges(text: &str) -> Result<Vec<IpNet>, String> {
    let items = text.trim_end_matches(',').split(',').map(str::trim);
    items
        .map(|item| item.parse::<IpAddr>().map(IpNet::from).or_else(|_| parse(item)))
        .collect()
}

/// Text without control characters.
pub fn line(text: &str) -> Result<&str, String> {
    require(text, !text.contains(char::is_control), "one line")
}

/// Reads one of these words.
pub fn choice<'a, T: Copy>(words: &'a [(&str, T)]) -> impl Fn(&str) -> Result<T, String> + 'a {
    move |text| match words.iter().find(|(word, _)| *word == text) {
        Some((_, value)) => Ok(*value),
        None => Err(format!(
            "expected {}, not {text:?}",
            Vec::from_iter(words.iter().map(|(word, _)| *word)).join(" or ")
        )),
    }
}

/// Items that commas or spaces separate.
pub fn list<'a, T>(text: &'a str, read: impl Fn(&'a str) -> Result<T, String>) -> Result<Vec<T>, String> {
    bounded(
        text.split(',')
            .flat_map(str::split_whitespace)
            .map(read)
            .collect::<Result<_, _>>()?,
    )
}

/// Refuses more than [`ANNOTATION_ITEMS_MAX`].
pub fn bounded<T>(items: Vec<T>) -> Result<Vec<T>, String> {
    Some(items)
        .filter(|items| items.len() <= ANNOTATION_ITEMS_MAX)
        .ok_or_else(|| format!("it exceeds the limit of {ANNOTATION_ITEMS_MAX} items"))
}

/// Reads a status within `range`.
pub fn status(range: RangeInclusive<u16>) -> impl Fn(&str) -> Result<StatusCode, String> {
    move |text| {
        parse(require(
            text,
            range.contains(&parse(text)?),
            &format!("a status from {} to {}", range.start(), range.end()),
        )?)
    }
}

/// The name of a header that a route may set.
pub fn header_name(text: &str) -> Result<HeaderName, String> {
    let dashed = text.to_ascii_lowercase().replace('_', "-");
    // These decide where a message ends, on connections that other routes share, and where a loop does.
    if is_hop_by_hop(&dashed) || dashed == "content-length" || HOPS == *dashed {
        return Err(format!("header {text} cannot be set"));
    }
    parse(text)
}

/// A DNS name, in lower case.
pub fn host_name(text: &str) -> Result<String, String> {
    let name = text.to_ascii_lowercase();
    require(text, dns_subdomain(&name).is_empty(), "a DNS name").map(|_| name)
}

/// A DNS name that may begin with `*.`.
pub fn host_pattern(text: &str) -> Result<String, String> {
    host_name(text.strip_prefix("*.").unwrap_or(text)).map(|_| text.to_ascii_lowercase())
}

/// Refuses a host that is plainly the node's own, so that its user gets an Event. The data plane checks all others.
pub fn routable(host: &str) -> Result<(), String> {
    let host = host.trim_matches(['[', ']', '.']);
    let is_valid = host
        .parse()
        .map_or(!host.eq_ignore_ascii_case("localhost"), is_routable);
    require(host, is_valid, "no loopback, link-local or metadata address").map(drop)
}

/// A `backend-protocol`: for a plain request, and for one over TLS.
pub fn protocols(text: &str) -> Result<[Protocol; 2], String> {
    let name = text.to_ascii_uppercase();
    require(
        text,
        matches!(&*name, "HTTP" | "HTTPS" | "AUTO_HTTP" | "GRPC" | "GRPCS"),
        "HTTP, HTTPS, AUTO_HTTP, GRPC or GRPCS",
    )?;
    Ok([false, name == "AUTO_HTTP"].map(|tls| Protocol {
        tls: tls || name.ends_with('S'),
        http2: name.starts_with("GRPC"),
    }))
}

/// A URL or a path, with variables.
pub fn url(text: &str) -> Result<Template, String> {
    Template::parse(require(text, !text.contains(' '), "a URL or a path")?)
}

/// An argument of nginx without its quotes.
pub fn unquote(text: &str) -> &str {
    let text = text.trim();
    ['"', '\'']
        .iter()
        .find_map(|quote| text.strip_prefix(*quote)?.strip_suffix(*quote))
        .unwrap_or(text)
}

/// An `auth-cache-duration`: groups of statuses and a time, as nginx's `proxy_cache_valid` takes them.
pub fn cache_durations(text: &str) -> Result<Vec<(Option<StatusCode>, Duration)>, String> {
    let mut all = Vec::new();
    for group in text.split(',').map(str::trim) {
        let (statuses, time) = group.rsplit_once(' ').unwrap_or(("200 301 302", group));
        let in_days = |(unit, days): (char, u32)| Some(seconds(time.strip_suffix(unit)?).ok()? * days * 86_400);
        let long = [('d', 1), ('w', 7), ('M', 30), ('y', 365)]
            .into_iter()
            .find_map(in_days);
        let duration = long
            .map_or_else(|| seconds(time), Ok)
            .or_else(|_| keelson_stdx::duration::parse(time))?
            .min(Timeouts::NEVER);
        all.extend(list(statuses, |status| {
            Ok(((status != "any").then(|| parse(status)).transpose()?, duration))
        })?);
    }
    bounded(all)
}
