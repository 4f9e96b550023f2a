//! RFC 3339 as Kubernetes writes it: seconds for Time, microseconds for MicroTime, always UTC `Z`.
use crate::codec::time as wire;
use k8s_openapi::jiff::Timestamp;
use k8s_openapi::jiff::fmt::strtime;

/// `metav1.Time`: what is finer than a second is cut off.
pub fn format(t: Timestamp) -> String {
    strtime::format("%Y-%m-%dT%H:%M:%SZ", floor(t)).unwrap_or_else(|_| t.to_string())
}
/// `metav1.MicroTime`
pub fn format_micro(t: Timestamp) -> String {
    strtime::format("%Y-%m-%dT%H:%M:%S%.6fZ", t).unwrap_or_else(|_| t.to_string())
}
/// Any RFC 3339 time, of any zone.
pub fn parse(text: &str) -> Result<Timestamp, String> {
    text.parse::<Timestamp>()
        .map_err(|e| format!("parsing time {text:?}: {e}"))
}
/// The time of `metav1.Time` parts; `None` outside the years that can be written.
pub fn from_parts(seconds: i64, nanos: i32) -> Option<Timestamp> {
    Timestamp::new(seconds, nanos).ok()
}

/// How much earlier than a late time its stand-in is: 100 days, in seconds. The stand-ins are then the 50 hours from
/// 9999-09-21T22:00:01Z, which nobody writes for "never", and which leave room for arithmetic.
const STAND_IN_SHIFT_SECONDS: i64 = 100 * 86_400;
/// How each text begins that [`from_stand_in`] changes.
pub const STAND_IN_PREFIXES: [&str; 2] = ["9999-09-2", "-0"];

/// A text that [`Timestamp`] reads, for a time of an API server that it does not: it ends at 9999-12-30T22:00:00Z.
/// `None` if the text needs none, or is no time.
pub fn stand_in(text: &str) -> Option<String> {
    if text.parse::<Timestamp>().is_ok() {
        return None;
    }
    let (seconds, nanos) = wire::parse_any_year(text)?;
    let seconds = wire::nearest_with_text(seconds);
    let is_late = seconds > Timestamp::MAX.as_second();
    rewrite(text, seconds - i64::from(is_late) * STAND_IN_SHIFT_SECONDS, nanos)
}

/// As [`parse`], for a time that is only compared with the present: a late one is read as its [`stand_in`].
pub fn parse_deadline(text: &str) -> Result<Timestamp, String> {
    parse(stand_in(text).as_deref().unwrap_or(text))
}

/// Undoes [`stand_in`], and gives a time before the year 0 the text that an API server reads. `None` for other texts.
pub fn from_stand_in(text: &str) -> Option<String> {
    let (seconds, nanos) = wire::parse_any_year(text)?;
    if text.starts_with('-') {
        return rewrite(text, seconds, nanos);
    }
    let late = seconds.checked_add(STAND_IN_SHIFT_SECONDS)?;
    rewrite(text, late, nanos).filter(|_| late > Timestamp::MAX.as_second())
}

/// Another time, with a fraction if `text` has one.
fn rewrite(text: &str, seconds: i64, nanos: u32) -> Option<String> {
    let mut out = Vec::new();
    wire::format(seconds, text.contains('.').then_some(nanos / 1_000), &mut out);
    String::from_utf8(out).ok().filter(|out| !out.is_empty())
}

fn floor(t: Timestamp) -> Timestamp {
    let below = i64::from(t.subsec_nanosecond() < 0);
    Timestamp::from_second(t.as_second() - below).unwrap_or(t)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_the_same_after_it_was_a_timestamp() {
        for text in [
            "0000-01-01T00:00:00+23:59",
            "0000-01-01T00:00:00Z",
            "2026-01-01T00:00:00Z",
            "9999-09-21T22:00:00Z",
            "9999-09-23T23:59:00Z",
            "9999-12-30T22:00:00Z",
            "9999-12-30T22:00:01Z",
            "9999-12-31T00:00:00Z",
            "9999-12-31T23:59:59Z",
            "9999-12-31T23:59:59-23:59",
        ] {
            let written = format(parse_deadline(text).unwrap());
            let is_changed = STAND_IN_PREFIXES.iter().any(|prefix| written.starts_with(prefix));
            assert_eq!(from_stand_in(&written).filter(|_| is_changed).unwrap_or(written), text);
        }
    }

    #[test]
    fn writes_and_reads() {
        let t = parse("2026-11-21T07:00:42.987654321+02:00").unwrap();
        assert_eq!(format(t), "2026-11-21T05:00:42Z");
        assert_eq!(format_micro(t), "2026-11-21T05:00:42.987654Z");
        assert_eq!(format(parse("1969-12-31T23:59:59.5Z").unwrap()), "1969-12-31T23:59:59Z");
        assert_eq!(format_micro(from_parts(0, 0).unwrap()), "1970-01-01T00:00:00.000000Z");
        assert!(parse("yesterday").is_err());
        assert!(parse("2026-11-21").is_err());
    }
}
