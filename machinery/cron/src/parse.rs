//! The syntax of schedules.
use crate::calendar::{Calendar, Field};
use crate::{Rule, time_zone};
use jiff::tz::TimeZone;
use keelson_stdx::duration;

const MONTHS: [&str; 12] = [
    "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
];
const DAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];
const UNITS: [&str; 8] = ["ns", "us", "µs", "μs", "ms", "s", "m", "h"];
const NANOS_PER_SECOND: i64 = 1_000_000_000;

struct Bounds {
    min: u64,
    max: u64,
    /// Names of the numbers from `min` on.
    names: &'static [&'static str],
}

/// Splits off a leading `TZ=name` or `CRON_TZ=name`.
pub(crate) fn zone_prefix(text: &str) -> Result<(Option<TimeZone>, &str), String> {
    let Some(rest) = ["TZ=", "CRON_TZ="].iter().find_map(|p| text.strip_prefix(p)) else {
        return Ok((None, text));
    };
    let Some((name, rest)) = rest.split_once(' ') else {
        return Err("invalid schedule format: a time zone must be followed by a schedule".into());
    };
    let zone = time_zone(name).ok_or_else(|| format!("provided bad location {name}: unknown time zone {name}"))?;
    Ok((Some(zone), rest.trim()))
}

/// Five fields, or a descriptor.
pub(crate) fn rule(text: &str) -> Result<Rule, String> {
    let fields = match text {
        "@yearly" | "@annually" => "0 0 1 1 *",
        "@monthly" => "0 0 1 * *",
        "@weekly" => "0 0 * * 0",
        "@daily" | "@midnight" => "0 0 * * *",
        "@hourly" => "0 * * * *",
        _ if text.starts_with('@') => return every(text),
        _ => text,
    };
    let fields: Vec<&str> = fields.split_whitespace().collect();
    let [minutes, hours, days, months, weekdays] = fields[..] else {
        let (count, fields) = (fields.len(), fields.join(" "));
        return Err(format!("expected exactly 5 fields, found {count}: [{fields}]"));
    };
    let read = |text, min, max, names| field(text, &Bounds { min, max, names });
    Ok(Rule::Calendar(Calendar {
        minutes: read(minutes, 0, 59, &[])?,
        hours: read(hours, 0, 23, &[])?,
        days: read(days, 1, 31, &[])?,
        months: read(months, 1, 12, &MONTHS)?,
        weekdays: read(weekdays, 0, 6, &DAYS)?,
    }))
}

fn field(text: &str, bounds: &Bounds) -> Result<Field, String> {
    let mut union = Field::default();
    for expression in text.split(',').filter(|e| !e.is_empty()) {
        let part = range(expression, bounds)?;
        union.bits |= part.bits;
        union.star |= part.star;
    }
    Ok(union)
}

fn every(text: &str) -> Result<Rule, String> {
    let Some(duration) = text.strip_prefix("@every ") else {
        return Err(format!("unrecognized descriptor: {text}"));
    };
    if let Ok(nanos) = duration::parse_nanos(duration) {
        return Ok(Rule::Every((nanos / NANOS_PER_SECOND).max(1)));
    }
    let number = |c: char| c.is_ascii_digit() || c == '.';
    let unsigned = duration.trim_start_matches(['-', '+']);
    let unit = unsigned.trim_start_matches(number);
    let unit = unit.split(number).next().unwrap_or_default();
    let why = match unit {
        _ if !unsigned.starts_with(number) => "invalid".to_owned(),
        "" => "missing unit in".to_owned(),
        unit if !UNITS.contains(&unit) => format!("unknown unit {unit:?} in"),
        _ => "invalid".to_owned(),
    };
    Err(format!(
        "failed to parse duration {text}: time: {why} duration {duration:?}"
    ))
}

/// `*`, `5`, `MON-FRI`, `*/15`, …
fn range(expression: &str, bounds: &Bounds) -> Result<Field, String> {
    let mut parts = expression.split('/');
    let (range, step, more) = (parts.next().unwrap_or_default(), parts.next(), parts.next());
    let ends: Vec<&str> = range.split('-').collect();
    let (start, mut end) = match ends.as_slice() {
        ["*" | "?", ..] => (bounds.min, bounds.max),
        [one] => {
            let n = number_or_name(one, bounds)?;
            (n, n)
        }
        [first, last] => (number_or_name(first, bounds)?, number_or_name(last, bounds)?),
        [first, ..] => {
            number_or_name(first, bounds)?;
            return Err(format!("too many hyphens: {expression}"));
        }
        [] => return Ok(Field::default()),
    };
    let step = match step {
        None => 1,
        Some(_) if more.is_some() => return Err(format!("too many slashes: {expression}")),
        Some(step) => {
            let step = number(step)?;
            if ends.len() == 1 {
                end = bounds.max;
            }
            step
        }
    };
    let Bounds { min, max, .. } = bounds;
    if start < *min {
        return Err(format!(
            "beginning of range ({start}) below minimum ({min}): {expression}"
        ));
    }
    if end > *max {
        return Err(format!("end of range ({end}) above maximum ({max}): {expression}"));
    }
    if start > end {
        return Err(format!(
            "beginning of range ({start}) beyond end of range ({end}): {expression}"
        ));
    }
    if step == 0 {
        return Err(format!("step of range should be a positive number: {expression}"));
    }
    let numbers = (start..=end).filter(|n| (n - start).is_multiple_of(step));
    Ok(Field {
        bits: numbers.map(|n| 1 << n).sum(),
        star: step == 1 && matches!(ends[..], ["*" | "?", ..]),
    })
}

fn number_or_name(text: &str, bounds: &Bounds) -> Result<u64, String> {
    let lower = text.to_lowercase();
    match bounds.names.iter().position(|name| *name == lower) {
        Some(i) => Ok(bounds.min + i as u64),
        None => number(text),
    }
}

fn number(text: &str) -> Result<u64, String> {
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    let why = if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
        "invalid syntax"
    } else {
        match text.parse::<i64>() {
            Ok(n) if n < 0 => return Err(format!("negative number ({n}) not allowed: {text}")),
            Ok(n) => return Ok(n.unsigned_abs()),
            Err(_) => "value out of range",
        }
    };
    Err(format!(
        "failed to parse int from {text}: strconv.Atoi: parsing {text:?}: {why}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str) -> Result<(), String> {
        crate::Schedule::parse(text, TimeZone::UTC).map(drop)
    }

    #[test]
    fn schedules_of_upstream() {
        for good in [
            "0 0 * * *",
            "*/15 0-6,20-23 1 JAN-mar ?",
            "5/10 * * * mon-fri",
            ", * * * *",
            "@daily",
            "@every 1h30m",
            "TZ=UTC 0 0 * * *",
            "CRON_TZ=Europe/Berlin @hourly",
        ] {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        for (bad, why) in [
            ("0 25 * * *", "end of range (25) above maximum (23): 25"),
            ("0 0 0 * *", "beginning of range (0) below minimum (1): 0"),
            ("0 5-2 * * *", "beginning of range (5) beyond end of range (2): 5-2"),
            ("*/0 * * * *", "step of range should be a positive number: */0"),
            ("0 0 * *", "expected exactly 5 fields, found 4: [0 0 * *]"),
            (
                "x * * * *",
                "failed to parse int from x: strconv.Atoi: parsing \"x\": invalid syntax",
            ),
            ("1-2-3 * * * *", "too many hyphens: 1-2-3"),
            ("1/2/3 * * * *", "too many slashes: 1/2/3"),
            ("@sometimes", "unrecognized descriptor: @sometimes"),
            (
                "@every 5",
                "failed to parse duration @every 5: time: missing unit in duration \"5\"",
            ),
            (
                "TZ=Mars/One 0 0 * * *",
                "provided bad location Mars/One: unknown time zone Mars/One",
            ),
        ] {
            assert_eq!(check(bad), Err(why.to_owned()), "{bad}");
        }
    }
}
