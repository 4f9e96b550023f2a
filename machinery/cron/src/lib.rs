//! The schedules of CronJobs: their syntax, their time zones, and the times at which they are due.
//!
//! The API server validates with [`Schedule::parse`] and the controller runs what it returns, so the two cannot
//! disagree. Syntax and error messages are those of robfig/cron, which Kubernetes uses. The crate reads no clock and
//! keeps no state.
//!
//! A schedule is due at every instant at which the clocks of its zone show a matching minute. A time that a change of
//! clocks skips is therefore not due on that day, and a time that it repeats is due twice.
mod calendar;
mod parse;
mod zone;

pub use zone::time_zone;

use calendar::Calendar;
use jiff::Timestamp;
use jiff::tz::TimeZone;

/// A parsed `spec.schedule`.
#[derive(Clone, Debug)]
pub struct Schedule {
    rule: Rule,
    zone: TimeZone,
}

#[derive(Clone, Debug)]
enum Rule {
    Calendar(Calendar),
    /// `@every`: this many seconds after the run before; at least one.
    Every(i64),
}

impl Schedule {
    /// Parses five fields or a descriptor such as `@daily`. `zone` applies unless the text begins with `TZ=`.
    pub fn parse(text: &str, zone: TimeZone) -> Result<Schedule, String> {
        let (own_zone, rest) = parse::zone_prefix(text)?;
        Ok(Schedule {
            rule: parse::rule(rest)?,
            zone: own_zone.unwrap_or(zone),
        })
    }

    /// The first due time after `after`. There is none for a date such as February 30.
    pub fn next(&self, after: Timestamp) -> Option<Timestamp> {
        match &self.rule {
            Rule::Calendar(calendar) => calendar.next(after, &self.zone),
            Rule::Every(seconds) => Timestamp::from_second(after.as_second().checked_add(*seconds)?).ok(),
        }
    }

    /// The last due time after `after` and not after `until`. It does not visit the due times in between.
    pub fn latest(&self, after: Timestamp, until: Timestamp) -> Option<Timestamp> {
        let due_after = |time| self.next(time).filter(|due| *due <= until);
        let mut found = due_after(after)?;
        let mut end = until.as_second();
        if let Rule::Every(seconds) = self.rule {
            return Timestamp::from_second(end - (end - found.as_second()) % seconds).ok();
        }
        // Bisection. Nothing is due between `end` and `until`.
        while found.as_second() < end {
            let middle = found.as_second() + (end - found.as_second()) / 2;
            match due_after(Timestamp::from_second(middle).ok()?) {
                Some(later) => found = later,
                None => end = middle,
            }
        }
        Some(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time(text: &str) -> Timestamp {
        format!("{text}Z").parse().unwrap()
    }

    #[test]
    fn due_times() {
        // A schedule, then a start and the times that follow it, in UTC.
        #[rustfmt::skip]
        let cases = [
            ("*/20 * * * *", "2025-12-31T23:39:59.5 2025-12-31T23:40 2026-01-01T00:00"),
            ("50/5 9 * * *", "2025-01-01T09:50 2025-01-01T09:55 2025-01-02T09:50"),
            ("@weekly", "2025-01-01T00:00 2025-01-05T00:00 2025-01-12T00:00"),
            ("@monthly", "2025-01-01T00:00 2025-02-01T00:00 2025-03-01T00:00"),
            ("@every 90s", "2025-01-01T00:00:07 2025-01-01T00:01:37 2025-01-01T00:03:07"),
            ("@every -1h", "2025-01-01T00:00 2025-01-01T00:00:01"),
            ("0 0 29 feb *", "2093-01-01T00:00 2096-02-29T00:00 2104-02-29T00:00"),
            // Either day field may match, unless one of them is a star without a step.
            ("0 0 13 * fri", "2025-01-09T00:00 2025-01-10T00:00 2025-01-13T00:00 2025-01-17T00:00"),
            ("0 0 ? * fri", "2025-01-09T00:00 2025-01-10T00:00 2025-01-17T00:00"),
            ("0 0 */10 * fri", "2025-01-09T00:00 2025-01-10T00:00 2025-01-11T00:00"),
            ("TZ=Asia/Kathmandu @daily", "2025-01-01T00:00 2025-01-01T18:15"),
            // Clocks skip 02:30 on March 30 and show it twice on October 26.
            ("TZ=Europe/Berlin 30 2 * * *", "2025-03-29T00:00 2025-03-29T01:30 2025-03-31T00:30"),
            ("TZ=Europe/Berlin 0 3 * * *", "2025-03-29T00:00 2025-03-29T02:00 2025-03-30T01:00"),
            ("TZ=Europe/Berlin 30 2 * * *", "2025-10-26T00:00 2025-10-26T00:30 2025-10-26T01:30 2025-10-27T01:30"),
            ("TZ=Europe/Berlin @hourly", "2025-10-26T00:00 2025-10-26T01:00 2025-10-26T02:00"),
            // A midnight, and a whole day, that did not exist.
            ("TZ=America/Sao_Paulo @daily", "2018-11-03T00:00 2018-11-03T03:00 2018-11-05T02:00"),
            ("TZ=Pacific/Apia 0 12 30 * *", "2011-12-15T00:00 2012-01-29T22:00"),
        ];
        for (text, times) in cases {
            let schedule = Schedule::parse(text, TimeZone::UTC).unwrap();
            let times: Vec<Timestamp> = times.split(' ').map(time).collect();
            for pair in times.windows(2) {
                assert_eq!(schedule.next(pair[0]), Some(pair[1]), "{text}");
                assert_eq!(schedule.latest(times[0], pair[1]), Some(pair[1]), "{text}");
                let just_before = pair[1] - jiff::SignedDuration::from_millis(1);
                let previous = Some(pair[0]).filter(|t| *t != times[0]);
                assert_eq!(schedule.latest(times[0], just_before), previous, "{text}");
            }
        }
    }

    #[test]
    fn searches_end() {
        let parse = |text| Schedule::parse(text, time_zone("Europe/Berlin").unwrap()).unwrap();
        let now = time("2025-06-01T12:00");
        assert_eq!(parse("0 0 30 2 *").next(now), None);
        assert_eq!(parse(", * * * *").next(now), None);
        assert_eq!(parse("* * * * *").next(Timestamp::MAX), None);
        assert_eq!(parse("@every 1h").next(Timestamp::MAX), None);
        assert_eq!(parse("* * * * *").latest(time("0001-01-01T00:00"), now), Some(now));
    }
}
