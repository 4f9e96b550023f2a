//! When a CronJob is due. Pure.
use k8s_openapi::api::batch::v1::CronJobSpec;
use k8s_openapi::jiff::tz::TimeZone;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use keelson_cron::{Schedule, time_zone};
use std::time::Duration;

/// More missed starts than this cause a warning. The latest one still starts.
const MISSED_STARTS_MAX: usize = 100;
/// Added to each timer, so that a slightly slow wall clock does not find the run still ahead.
const TIMER_SLACK: Duration = Duration::from_millis(100);

/// Why a CronJob cannot run: the reason and the message of a warning.
pub type Unusable = (&'static str, String);

/// The latest run that is due.
pub enum Due {
    Nothing,
    /// Its `startingDeadlineSeconds` have passed.
    TooLate(Timestamp),
    Run {
        time: Timestamp,
        missed_many: bool,
    },
}

/// The run that is due, and how long it is until the one after it. `since` is the last run, or else the creation.
pub fn consult(spec: &CronJobSpec, since: Timestamp, now: Timestamp) -> Result<(Due, Duration), Unusable> {
    let schedule = parse(spec)?;
    let latest = schedule.latest(since, now);
    let Some(next) = schedule.next(latest.unwrap_or(since)) else {
        return Err((
            "InvalidSchedule",
            format!("invalid schedule: {} : it is never due", spec.schedule),
        ));
    };
    let deadline = spec.starting_deadline_seconds.map(SignedDuration::from_secs);
    let earliest = deadline
        .and_then(|d| now.checked_sub(d).ok())
        .map_or(since, |t| t.max(since));
    let due = match latest {
        None => Due::Nothing,
        Some(time) if time < earliest => Due::TooLate(time),
        Some(time) => {
            let starts = std::iter::successors(schedule.next(earliest), |t| schedule.next(*t));
            let missed_many = starts.take_while(|t| *t <= now).nth(MISSED_STARTS_MAX).is_some();
            Due::Run { time, missed_many }
        }
    };
    Ok((due, next.duration_since(now).unsigned_abs() + TIMER_SLACK))
}

fn parse(spec: &CronJobSpec) -> Result<Schedule, Unusable> {
    let name = spec.time_zone.as_deref().unwrap_or("Local");
    let Some(zone) = time_zone(name) else {
        return Err((
            "UnknownTimeZone",
            format!("invalid timeZone: {name:?}: unknown time zone {name}"),
        ));
    };
    let text = &spec.schedule;
    Schedule::parse(text, zone)
        .map_err(|why| ("UnparseableSchedule", format!("unparseable schedule: {text:?} : {why}")))
}

/// RFC 3339 with the offset of the CronJob's zone, or in UTC if it names none.
pub fn local_time(spec: &CronJobSpec, time: Timestamp) -> String {
    let zone = spec.time_zone.as_deref().and_then(time_zone).unwrap_or(TimeZone::UTC);
    match zone.to_offset(time) {
        offset if offset.seconds() == 0 => time.to_string(),
        offset => time.display_with_offset(offset).to_string(),
    }
}
