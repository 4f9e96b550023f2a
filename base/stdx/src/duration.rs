//! Durations in Go's notation: `1h30m`, `-1.5s`, `0`. Errors have Go's wording.

use std::time::Duration;

/// Parses a duration that is not negative.
pub fn parse(text: &str) -> Result<Duration, String> {
    let nanos = u64::try_from(parse_nanos(text)?);
    nanos.map(Duration::from_nanos).map_err(|_| invalid(text))
}

fn invalid(text: &str) -> String {
    format!("time: invalid duration {text:?}")
}

/// Go's `time.ParseDuration`, in nanoseconds.
pub fn parse_nanos(text: &str) -> Result<i64, String> {
    let (sign, mut rest) = match text.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, text.strip_prefix('+').unwrap_or(text)),
    };
    if rest == "0" {
        return Ok(0);
    }
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut total = 0_i64;
    loop {
        let (number, tail) = rest.split_at(rest.find(|c| !is_numeric(c)).unwrap_or(rest.len()));
        let (unit, tail) = tail.split_at(tail.find(is_numeric).unwrap_or(tail.len()));
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let unit = match unit {
            _ if whole.is_empty() && fraction.is_empty() => return Err(invalid(text)),
            "ns" => 1,
            "us" | "µs" | "μs" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            "" => return Err(format!("time: missing unit in duration {text:?}")),
            _ => return Err(format!("time: unknown unit {unit:?} in duration {text:?}")),
        };
        let sum = scale(whole, fraction, unit).and_then(|nanos| total.checked_add(sign * nanos));
        total = sum.ok_or_else(|| invalid(text))?;
        rest = tail;
        if rest.is_empty() {
            return Ok(total);
        }
    }
}

fn scale(whole: &str, fraction: &str, mut unit: i64) -> Option<i64> {
    let whole: i64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
    let mut nanos = whole.checked_mul(unit)?;
    for digit in fraction.chars() {
        unit /= 10;
        nanos = nanos.checked_add(i64::from(digit.to_digit(10)?) * unit)?;
    }
    Some(nanos)
}

/// Formats as Go does. Beyond 292 years it gives Go's largest duration.
pub fn format(duration: Duration) -> String {
    format_nanos(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX))
}

/// Go's `time.Duration.String`, e.g. `1m0.5s`.
pub fn format_nanos(nanos: i64) -> String {
    let n = nanos.unsigned_abs();
    let sign = if nanos < 0 { "-" } else { "" };
    let fraction = |value: u64, unit: u64| {
        let rest = value % unit;
        if rest == 0 {
            return format!("{}", value / unit);
        }
        let width = unit.ilog10() as usize;
        let digits = format!("{rest:0width$}");
        format!("{}.{}", value / unit, digits.trim_end_matches('0'))
    };
    match n {
        0 => "0s".to_owned(),
        1..1_000 => format!("{sign}{n}ns"),
        1_000..1_000_000 => format!("{sign}{}µs", fraction(n, 1_000)),
        1_000_000..1_000_000_000 => format!("{sign}{}ms", fraction(n, 1_000_000)),
        _ => {
            let (hours, minutes) = (n / 3_600_000_000_000, n / 60_000_000_000 % 60);
            let seconds = fraction(n % 60_000_000_000, 1_000_000_000);
            match (hours, minutes) {
                (0, 0) => format!("{sign}{seconds}s"),
                (0, m) => format!("{sign}{m}m{seconds}s"),
                (h, m) => format!("{sign}{h}h{m}m{seconds}s"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations() {
        for (nanos, text) in [
            (0, "0s"),
            (60_000_000_000, "1m0s"),
            (5_400_000_000_000, "1h30m0s"),
            (1_500_000_000, "1.5s"),
            (1_500_000, "1.5ms"),
            (-2_000, "-2µs"),
            (7, "7ns"),
        ] {
            assert_eq!(format_nanos(nanos), text);
            assert_eq!(parse_nanos(text), Ok(nanos));
        }
        assert_eq!(parse("+1m.5s"), Ok(Duration::from_millis(60_500)));
        assert_eq!(parse("1").unwrap_err(), r#"time: missing unit in duration "1""#);
        assert_eq!(parse("1x").unwrap_err(), r#"time: unknown unit "x" in duration "1x""#);
        for wrong in ["", "-", "s", ".s", "-1s", "1..2s", "5 m", "1e400h", "999999999h"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
