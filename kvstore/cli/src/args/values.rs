//! Values of flags as Go's flag package reads them: numbers with a base prefix, truth in six spellings, durations.

use crate::settings::Span;
use keelson_stdx::duration;

pub const PARSE_ERROR: &str = "parse error";
pub const RANGE_ERROR: &str = "value out of range";

pub fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

fn split_base(digits: &str) -> (u32, &str) {
    let lower = digits.get(..2).map(str::to_ascii_lowercase);
    let rest = digits.get(2..).unwrap_or_default();
    match lower.as_deref() {
        Some("0x") => (16, rest),
        Some("0o") => (8, rest),
        Some("0b") => (2, rest),
        _ if digits.len() > 1 && digits.starts_with('0') => (8, digits.get(1..).unwrap_or_default()),
        _ => (10, digits),
    }
}

fn magnitude(digits: &str) -> Result<u64, &'static str> {
    let (base, digits) = split_base(digits);
    let digits: String = digits.chars().filter(|c| *c != '_').collect();
    if digits.is_empty() || !digits.chars().all(|c| c.is_digit(base)) {
        return Err(PARSE_ERROR);
    }
    u64::from_str_radix(&digits, base).map_err(|_| RANGE_ERROR)
}

pub fn parse_uint(text: &str) -> Result<u64, &'static str> {
    magnitude(text)
}

pub fn parse_int(text: &str) -> Result<i64, &'static str> {
    let (negative, digits) = match text.strip_prefix('-') {
        Some(digits) => (true, digits),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    let value = i128::from(magnitude(digits)?);
    i64::try_from(if negative { -value } else { value }).map_err(|_| RANGE_ERROR)
}

/// `1h30m`, `-1.5s`, `0`.
pub fn parse_span(text: &str) -> Result<Span, String> {
    duration::parse_nanos(text).map(|nanos| Span { nanos })
}

impl std::fmt::Display for Span {
    /// As Go writes it: `1m0s`, `1.5s`, `100ms`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&duration::format_nanos(self.nanos))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_bases_and_bounds() {
        assert_eq!(parse_uint("0x10"), Ok(16));
        assert_eq!(parse_uint("010"), Ok(8));
        assert_eq!(parse_uint("1_000"), Ok(1000));
        assert_eq!(parse_uint("-1"), Err(PARSE_ERROR));
        assert_eq!(parse_uint("18446744073709551616"), Err(RANGE_ERROR));
        assert_eq!(parse_int("-9223372036854775808"), Ok(i64::MIN));
        assert_eq!(parse_int("9223372036854775808"), Err(RANGE_ERROR));
    }
}
