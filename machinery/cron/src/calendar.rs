//! Finds the next minute that five cron fields match.
use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::TimeZone;

/// The rarest date is February 29, which can be eight years away.
const SEARCH_YEARS_MAX: i16 = 8;

/// The numbers that one field allows.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Field {
    /// Bit `n` stands for the number `n`.
    pub bits: u64,
    /// The field has a `*` or `?` without a step.
    pub star: bool,
}

impl Field {
    fn has(self, number: i8) -> bool {
        (self.bits >> number) & 1 == 1
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Calendar {
    pub minutes: Field,
    pub hours: Field,
    pub days: Field,
    pub months: Field,
    pub weekdays: Field,
}

impl Calendar {
    /// Searches from one change of clocks to the next: in between, each local time is exactly one instant.
    pub fn next(&self, after: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
        let mut from = Timestamp::from_second(after.as_second() + 1).ok()?;
        let last_year = zone.to_datetime(from).year() + SEARCH_YEARS_MAX;
        loop {
            let offset = zone.to_offset(from);
            let local = self.first_from(offset.to_datetime(from), last_year)?;
            let due = offset.to_timestamp(local).ok()?;
            match zone.following(from).next() {
                Some(change) if change.timestamp() <= due => from = change.timestamp(),
                _ => return Some(due),
            }
        }
    }

    fn first_from(&self, from: DateTime, last_year: i16) -> Option<DateTime> {
        std::iter::successors(Some(from.date()), |date| date.tomorrow().ok())
            .take_while(|date| date.year() <= last_year)
            .filter(|date| self.matches(*date))
            .flat_map(|date| self.times().map(move |time| date.to_datetime(time)))
            .find(|local| *local >= from)
    }

    fn matches(&self, date: Date) -> bool {
        let day = self.days.has(date.day());
        let weekday = self.weekdays.has(date.weekday().to_sunday_zero_offset());
        // As in every cron, two day fields that both restrict are alternatives.
        let either = !self.days.star && !self.weekdays.star;
        self.months.has(date.month()) && if either { day || weekday } else { day && weekday }
    }

    /// The matching times of a day, in order.
    fn times(&self) -> impl Iterator<Item = Time> {
        (0..24).filter(|hour| self.hours.has(*hour)).flat_map(|hour| {
            let minutes = (0..60).filter(|minute| self.minutes.has(*minute));
            minutes.filter_map(move |minute| Time::new(hour, minute, 0, 0).ok())
        })
    }
}
