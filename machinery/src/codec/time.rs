//! Times between RFC 3339 text and seconds with nanoseconds, as `metav1.Time` and `metav1.MicroTime`.

/// Go's zero time, which is JSON `null` and an empty message.
pub(crate) const ZERO_SECONDS: i64 = -62_135_596_800;
/// 0000-01-01T00:00:00Z and 9999-12-31T23:59:59Z. Beyond them RFC 3339 has a text only with an offset.
const FIRST_SECONDS: i64 = -62_167_219_200;
const LAST_SECONDS: i64 = 253_402_300_799;
/// The largest offset of RFC 3339, 23:59.
const OFFSET_SECONDS_MAX: i64 = 86_340;
/// The Gregorian calendar repeats after 400 years.
const ERA_SECONDS: i64 = 146_097 * 86_400;

/// The nearest time that [`format`] can write.
pub(crate) fn nearest_with_text(seconds: i64) -> i64 {
    seconds.clamp(FIRST_SECONDS - OFFSET_SECONDS_MAX, LAST_SECONDS + OFFSET_SECONDS_MAX)
}

/// As [`parse`], for a year of any length and sign. Go and `jiff` write such years, though neither reads them.
pub(crate) fn parse_any_year(text: &str) -> Option<(i64, u32)> {
    let (year, rest) = text.split_at_checked(text.get(1..)?.find('-')? + 1)?;
    let year: i64 = year.parse().ok()?;
    let (seconds, nanos) = parse(&format!("{:04}{rest}", year.rem_euclid(400)))?;
    let eras = year.div_euclid(400).saturating_mul(ERA_SECONDS);
    Some((seconds.saturating_add(eras), nanos))
}

/// Seconds and nanoseconds of RFC 3339 text, with any offset and fraction.
pub fn parse(text: &str) -> Option<(i64, u32)> {
    let b = text.as_bytes();
    let digits = |range: std::ops::Range<usize>| -> Option<i64> {
        let part = b.get(range)?;
        part.iter()
            .try_fold(0_i64, |n, c| c.is_ascii_digit().then(|| n * 10 + i64::from(c - b'0')))
    };
    let is = |at: usize, wanted: &[u8]| b.get(at).is_some_and(|c| wanted.contains(c));
    if !(is(4, b"-") && is(7, b"-") && is(10, b"T") && is(13, b":") && is(16, b":")) {
        return None;
    }
    let (year, month, day) = (digits(0..4)?, digits(5..7)?, digits(8..10)?);
    let (hour, minute, second) = (digits(11..13)?, digits(14..16)?, digits(17..19)?);
    if !(1..=12).contains(&month) || !(1..=days_in(year, month)).contains(&day) {
        return None;
    }
    if hour > 23 || minute > 59 || second > 59 {
        return None;
    }
    let mut at = 19;
    let mut nanos = 0_u32;
    if is(at, b".,") {
        at += 1;
        let start = at;
        let mut scale = 100_000_000;
        while let Some(c) = b.get(at).filter(|c| c.is_ascii_digit()) {
            nanos += u32::from(c - b'0') * scale;
            scale /= 10;
            at += 1;
        }
        if at == start {
            return None;
        }
    }
    let offset = if is(at, b"Z") {
        at += 1;
        0
    } else {
        let sign = if is(at, b"+") {
            1
        } else if is(at, b"-") {
            -1
        } else {
            return None;
        };
        let (hours, minutes) = (digits(at + 1..at + 3)?, digits(at + 4..at + 6)?);
        // Go allows an hour and a minute more than RFC 3339.
        if !is(at + 3, b":") || hours > 24 || minutes > 60 {
            return None;
        }
        at += 6;
        sign * (hours * 3600 + minutes * 60)
    };
    if at != b.len() {
        return None;
    }
    let seconds = days_from_civil(year, month, day) * 86_400 + hour * 3600 + minute * 60 + second - offset;
    Some((seconds, nanos))
}

/// Appends RFC 3339 text, with six digits of fraction when `micros` is given. It is in UTC, unless the year would then
/// not have four digits: upstream writes such a year, and no client can read the list that holds it.
/// False (and nothing is written) where the time has no text at all.
pub(crate) fn format(seconds: i64, micros: Option<u32>, out: &mut Vec<u8>) -> bool {
    if seconds != nearest_with_text(seconds) {
        return false;
    }
    let beyond = seconds - seconds.clamp(FIRST_SECONDS, LAST_SECONDS);
    let offset_minutes = (beyond.abs() + 59) / 60;
    let seconds = seconds - beyond.signum() * offset_minutes * 60;
    let zone = match beyond.signum() {
        0 => b'Z',
        1 => b'-',
        _ => b'+',
    };
    let (year, month, day) = civil_from_days(seconds.div_euclid(86_400));
    let rest = seconds.rem_euclid(86_400);
    let digits = |value: i64| [b'0' + value as u8 / 10, b'0' + value as u8 % 10];
    let mut text = *b"0000-00-00T00:00:00";
    for (at, value) in [
        (0, year / 100),
        (2, year % 100),
        (5, month),
        (8, day),
        (11, rest / 3600),
        (14, rest / 60 % 60),
        (17, rest % 60),
    ] {
        text[at..at + 2].copy_from_slice(&digits(value));
    }
    out.extend_from_slice(&text);
    if let Some(micros) = micros.map(i64::from) {
        out.push(b'.');
        out.extend_from_slice(
            [micros / 10_000 % 100, micros / 100 % 100, micros % 100]
                .map(digits)
                .as_flattened(),
        );
    }
    out.push(zone);
    if beyond != 0 {
        out.extend_from_slice(format!("{:02}:{:02}", offset_minutes / 60, offset_minutes % 60).as_bytes());
    }
    true
}

fn is_leap(year: i64) -> bool {
    year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)
}
fn days_in(year: i64, month: i64) -> i64 {
    match month {
        2 if is_leap(year) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// Days since 1970-01-01 in the Gregorian calendar (Howard Hinnant, "chrono-compatible low-level date
/// algorithms"): years begin in March, so that the leap day is the last of its year.
fn days_from_civil(year: i64, month: i64, day: i64) -> i64 {
    let y = if month <= 2 { year - 1 } else { year };
    let era = y.div_euclid(400);
    let year_of_era = y.rem_euclid(400);
    let day_of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    era * 146_097 + year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year - 719_468
}
fn civil_from_days(days: i64) -> (i64, i64, i64) {
    let z = days + 719_468;
    let era = z.div_euclid(146_097);
    let day_of_era = z.rem_euclid(146_097);
    let year_of_era = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let shifted = (5 * day_of_year + 2) / 153;
    let month = if shifted < 10 { shifted + 3 } else { shifted - 9 };
    let year = year_of_era + era * 400 + i64::from(month <= 2);
    (year, month, day_of_year - (153 * shifted + 2) / 5 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(seconds: i64, micros: Option<u32>) -> String {
        let mut out = Vec::new();
        assert!(format(seconds, micros, &mut out));
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn times() {
        assert_eq!(parse("1970-01-01T00:00:00Z"), Some((0, 0)));
        assert_eq!(
            parse("2024-02-29T12:34:56.789+02:00"),
            Some((1_709_202_896, 789_000_000))
        );
        assert_eq!(parse("0001-01-01T00:00:00Z"), Some((ZERO_SECONDS, 0)));
        assert_eq!(text(1_709_202_896, None), "2024-02-29T10:34:56Z");
        assert_eq!(text(1_709_202_896, Some(42)), "2024-02-29T10:34:56.000042Z");
        assert_eq!(text(LAST_SECONDS, None), "9999-12-31T23:59:59Z");
        for day in (-700_000..2_900_000).step_by(97) {
            let seconds = day * 86_400 + 3_723;
            assert_eq!(parse(&text(seconds, None)), Some((seconds, 0)));
        }
        for bad in [
            "",
            "2024",
            "2023-02-29T00:00:00Z",
            "2024-01-01T24:00:00Z",
            "2024-01-01T00:00:00",
            "2024-01-01 00:00:00Z",
        ] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn every_time_around_the_ends_is_written_and_read() {
        for end in [FIRST_SECONDS, LAST_SECONDS] {
            for seconds in end - OFFSET_SECONDS_MAX..=end + OFFSET_SECONDS_MAX {
                assert_eq!(parse(&text(seconds, None)), Some((seconds, 0)));
            }
        }
        for same in [
            "0000-01-01T00:00:00Z",
            "0000-01-01T00:00:00+23:59",
            "9999-12-31T23:59:59-23:00",
        ] {
            assert_eq!(text(parse(same).unwrap().0, None), same);
        }
        assert!(!format(LAST_SECONDS + OFFSET_SECONDS_MAX + 1, None, &mut Vec::new()));
        assert_eq!(
            parse_any_year("10000-01-01T22:59:59Z"),
            parse("9999-12-31T23:59:59-23:00")
        );
        assert_eq!(
            parse_any_year("-0001-12-31T01:00:00Z"),
            parse("0000-01-01T00:00:00+23:00")
        );
    }
}
