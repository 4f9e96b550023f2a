//! Formats of texts that upstream checks (upstream: pkg/apiserver/validation/formats.go, kube-openapi's strfmt).
mod address;
mod numbers;
mod uri;

pub use uri::is_request_uri;

use crate::codec;
use keelson_stdx::duration;
use regex::Regex;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::LazyLock;

/// A format that means something; all others are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    BsonObjectId,
    Uri,
    Email,
    Hostname,
    Ipv4,
    Ipv6,
    Cidr,
    Mac,
    /// Of any version, or of one.
    Uuid(Option<char>),
    Isbn,
    Isbn10,
    Isbn13,
    CreditCard,
    Ssn,
    HexColor,
    RgbColor,
    Byte,
    Password,
    Date,
    Duration,
    DateTime,
    ShortName,
    LongName,
}

/// Whether a text has a format; of an unknown one, none has.
pub fn is_format(name: &str, text: &str) -> bool {
    Format::of(name).is_some_and(|format| format.accepts(text))
}

/// Returns whether a format means something for a schema of this `type`, from Kubernetes 1.36 on.
pub fn is_format_of_type(name: &str, type_name: &str) -> bool {
    match type_name {
        "integer" => matches!(name, "int32" | "int64"),
        "number" => matches!(name, "float" | "double"),
        "array" | "boolean" | "object" => false,
        _ => is_known_format(name),
    }
}

/// Whether a definition's `format` is one that is checked; dashes in its name do not matter.
pub fn is_known_format(name: &str) -> bool {
    Format::of(name).is_some()
}

fn regex(text: &str) -> Option<Regex> {
    crate::regexp::compile(text).ok()
}
fn matches(regex: &Option<Regex>, text: &str) -> bool {
    regex.as_ref().is_some_and(|r| r.is_match(text))
}

static HOSTNAME: LazyLock<Option<Regex>> = LazyLock::new(|| {
    regex(
        r"^([a-zA-Z0-9\p{S}\p{L}]((-?[a-zA-Z0-9\p{S}\p{L}]{0,62})?)|([a-zA-Z0-9\p{S}\p{L}](([a-zA-Z0-9-\p{S}\p{L}]{0,61}[a-zA-Z0-9\p{S}\p{L}])?)(\.)){1,}([a-zA-Z\p{L}]){2,63})$",
    )
});
static TIME: LazyLock<Option<Regex>> =
    LazyLock::new(|| regex(r"^([0-9]{2}):([0-9]{2}):([0-9]{2})(.[0-9]+)?(z|([+-][0-9]{2}:[0-9]{2}))$"));
static DURATION: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(r"([0-9]+)[\t\n\x0c\r ]*([A-Za-zµ]+)").ok());
static HEX_COLOR: LazyLock<Option<Regex>> = LazyLock::new(|| regex("^#?([0-9a-fA-F]{3}|[0-9a-fA-F]{6})$"));
static RGB_COLOR: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let part = r"\s*(0|[1-9]\d?|1\d\d?|2[0-4]\d|25[0-5])\s*";
    regex(&format!(r"^rgb\({part},{part},{part}\)$"))
});
static BASE64: LazyLock<Option<Regex>> =
    LazyLock::new(|| regex("^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=|[A-Za-z0-9+/]{4})$"));

impl Format {
    pub fn of(name: &str) -> Option<Format> {
        Some(match name.replace('-', "").as_str() {
            "bsonobjectid" => Format::BsonObjectId,
            "uri" => Format::Uri,
            "email" => Format::Email,
            "hostname" => Format::Hostname,
            "ipv4" => Format::Ipv4,
            "ipv6" => Format::Ipv6,
            "cidr" => Format::Cidr,
            "mac" => Format::Mac,
            "uuid" => Format::Uuid(None),
            "uuid3" => Format::Uuid(Some('3')),
            "uuid4" => Format::Uuid(Some('4')),
            "uuid5" => Format::Uuid(Some('5')),
            "isbn" => Format::Isbn,
            "isbn10" => Format::Isbn10,
            "isbn13" => Format::Isbn13,
            "creditcard" => Format::CreditCard,
            "ssn" => Format::Ssn,
            "hexcolor" => Format::HexColor,
            "rgbcolor" => Format::RgbColor,
            "byte" => Format::Byte,
            "password" => Format::Password,
            "date" => Format::Date,
            "duration" => Format::Duration,
            "datetime" => Format::DateTime,
            "k8sshortname" => Format::ShortName,
            "k8slongname" => Format::LongName,
            _ => return None,
        })
    }

    pub fn accepts(self, text: &str) -> bool {
        match self {
            Format::BsonObjectId => text.len() == 24 && text.bytes().all(|b| b.is_ascii_hexdigit()),
            Format::Uri => is_request_uri(text),
            Format::Email => address::is_email(text),
            Format::Hostname => {
                text.len() <= 255 && text.split('.').all(|label| label.len() <= 63) && matches(&HOSTNAME, text)
            }
            Format::Ipv4 => text.contains('.') && ip(text).is_some(),
            Format::Ipv6 => text.parse::<Ipv6Addr>().is_ok(),
            Format::Cidr => is_cidr(text),
            Format::Mac => is_mac(text),
            Format::Uuid(version) => is_uuid(text, version),
            Format::Isbn => numbers::is_isbn10(text) || numbers::is_isbn13(text),
            Format::Isbn10 => numbers::is_isbn10(text),
            Format::Isbn13 => numbers::is_isbn13(text),
            Format::CreditCard => numbers::is_credit_card(text),
            Format::Ssn => numbers::is_ssn(text),
            Format::HexColor => matches(&HEX_COLOR, text),
            Format::RgbColor => matches(&RGB_COLOR, text),
            Format::Byte => matches(&BASE64, text),
            Format::Password => true,
            Format::Date => is_date(text),
            Format::Duration => parse_duration(text).is_some(),
            Format::DateTime => is_date_time(text),
            Format::ShortName => text.len() <= 63 && is_name(text),
            Format::LongName => text.len() <= 253 && text.split('.').all(is_name),
        }
    }
}

fn is_name(text: &str) -> bool {
    let inner = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit();
    let bytes = text.as_bytes();
    bytes.iter().all(|b| inner(*b) || *b == b'-')
        && bytes.first().is_some_and(|b| inner(*b))
        && bytes.last().is_some_and(|b| inner(*b))
}

/// An address; parts of IPv4 may have leading zeros, which are no octal.
fn ip(text: &str) -> Option<IpAddr> {
    if text.contains(':') {
        return text.parse().ok();
    }
    let mut parts = [0_u8; 4];
    let mut given = text.split('.');
    for part in &mut parts {
        let digits = given.next()?;
        if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
            return None;
        }
        let digits = digits.trim_start_matches('0');
        *part = if digits.is_empty() { 0 } else { digits.parse().ok()? };
    }
    given.next().is_none().then(|| IpAddr::from(parts))
}

fn is_cidr(text: &str) -> bool {
    let Some((address, bits)) = text.split_once('/') else {
        return false;
    };
    let is_number = !bits.is_empty() && bits.bytes().all(|b| b.is_ascii_digit());
    let most = match ip(address) {
        Some(IpAddr::V4(_)) => 32,
        Some(IpAddr::V6(_)) => 128,
        None => return false,
    };
    is_number && bits.parse::<u32>().is_ok_and(|bits| bits <= most)
}

/// 6, 8 or 20 bytes, in pairs behind `:` or `-`, or in fours behind `.`.
fn is_mac(text: &str) -> bool {
    let (separator, width) = match text.as_bytes().get(2) {
        Some(b':') => (':', 2),
        Some(b'-') => ('-', 2),
        _ => ('.', 4),
    };
    let parts: Vec<&str> = text.split(separator).collect();
    let is_part = |p: &&str| p.len() == width && p.bytes().all(|b| b.is_ascii_hexdigit());
    matches!(parts.len() * width / 2, 6 | 8 | 20) && parts.iter().all(is_part)
}

/// In groups of 8, 4, 4, 4 and 12 digits, each dash of which may lack.
fn is_uuid(text: &str, version: Option<char>) -> bool {
    let (mut digits, mut rest) = (String::new(), text);
    for (i, width) in [8, 4, 4, 4, 12].into_iter().enumerate() {
        if i > 0 {
            rest = rest.strip_prefix('-').unwrap_or(rest);
        }
        let Some((group, after)) = rest.split_at_checked(width) else {
            return false;
        };
        digits.push_str(group);
        rest = after;
    }
    let at = |i: usize| digits.as_bytes().get(i).map(|b| char::from(b.to_ascii_lowercase()));
    let variant = || matches!(at(16), Some('8' | '9' | 'a' | 'b'));
    rest.is_empty()
        && digits.bytes().all(|b| b.is_ascii_hexdigit())
        && version.is_none_or(|v| at(12) == Some(v) && (v == '3' || variant()))
}

fn is_date(text: &str) -> bool {
    text.len() == 10 && codec::time::parse(&format!("{text}T00:00:00Z")).is_some()
}

fn is_date_time(text: &str) -> bool {
    let text = text.to_lowercase();
    let mut parts = text.split('t');
    let (Some(date), Some(time)) = (parts.next(), parts.next()) else {
        return false;
    };
    let at_most = |from: usize, most: &str| time.get(from..from + 2).is_some_and(|part| part <= most);
    is_date(date) && matches(&TIME, time) && at_most(0, "23") && at_most(3, "59") && at_most(6, "59")
}

/// A duration in nanoseconds: Go's, or the sum of all amounts before a unit in any text: `2 days`.
pub fn parse_duration(text: &str) -> Option<i64> {
    const SECOND: i64 = 1_000_000_000;
    /// Names of a unit, of which the last is the beginning of more.
    const UNITS: [(i64, &[&str]); 8] = [
        (1, &["ns", "nano"]),
        (1_000, &["us", "µs", "micro"]),
        (1_000_000, &["ms", "milli"]),
        (SECOND, &["s", "sec"]),
        (60 * SECOND, &["m", "min"]),
        (3_600 * SECOND, &["h", "hr", "hour"]),
        (86_400 * SECOND, &["d", "day"]),
        (7 * 86_400 * SECOND, &["w", "wk", "week"]),
    ];
    if let Ok(nanos) = duration::parse_nanos(text) {
        return Some(nanos);
    }
    let regex = DURATION.as_ref()?;
    let mut total = None;
    for amount in regex.captures_iter(text) {
        let part = |i: usize| amount.get(i).map_or("", |part| part.as_str());
        let count: i64 = part(1).parse().ok()?;
        let unit = part(2).to_lowercase();
        let is_unit =
            |names: &&[&str]| names.contains(&unit.as_str()) || names.last().is_some_and(|n| unit.starts_with(n));
        if let Some((nanos, _)) = UNITS.iter().find(|(_, names)| is_unit(names)) {
            total = Some(total.unwrap_or(0_i64).wrapping_add(count.wrapping_mul(*nanos)));
        }
    }
    total
}

#[cfg(test)]
mod tests;
