//! Parses the values that the API server does not validate, most of them in annotations.

use crate::routing::rule::{Protocol, Rewrite, Timeouts};
use ipnet::IpNet;
use std::net::IpAddr;
use std::str::FromStr;
use std::time::Duration;

const REWRITE_GROUPS_MAX: usize = 16;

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

/// A boolean, as Go spells it.
pub fn flag(text: &str) -> Result<bool, String> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "t" => Ok(true),
        "0" | "f" => Ok(false),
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

/// A `backend-protocol`.
pub fn protocol(text: &str) -> Result<Protocol, String> {
    let name = text.to_ascii_uppercase();
    require(
        text,
        matches!(&*name, "HTTP" | "HTTPS" | "GRPC" | "GRPCS"),
        "HTTP, HTTPS, GRPC or GRPCS",
    )?;
    Ok(Protocol {
        tls: name.ends_with('S'),
        http2: name.starts_with("GRPC"),
    })
}

/// The target of a redirect.
pub fn url(text: &str) -> Result<String, String> {
    let plain = text.replacen("$request_uri", "", 1);
    let valid = !plain.is_empty() && plain.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'$');
    require(text, valid, "a URL with no variable but $request_uri").map(Into::into)
}

/// A `rewrite-target`.
pub fn rewrite(text: &str) -> Result<Rewrite, String> {
    let valid = !text.contains("://")
        && text.bytes().all(|byte| byte.is_ascii_graphic())
        && text.matches('$').count() <= REWRITE_GROUPS_MAX;
    let Some((start, groups)) = require(text, valid, "a path")?.split_once('$') else {
        return Ok(Rewrite::Full(text.into()));
    };
    let mut template = start.to_owned();
    for piece in groups.split('$') {
        require(
            text,
            piece.starts_with(|c: char| c.is_ascii_digit()),
            "no variables but $1 to $9",
        )?;
        template.extend(["${", &piece[..1], "}", &piece[1..]]);
    }
    Ok(Rewrite::Template(template))
}
