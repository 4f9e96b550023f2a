//! The schedule of a control-plane node's local snapshots, and their files.

use super::layout::Layout;
use keelson_stdx::failure::Result;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

const INTERVAL: Duration = Duration::from_secs(12 * 3600);

const RETENTION: u16 = 5;

pub const PREFIX: &str = "scheduled-";

/// Flags of `keelson up`, as they are given and as they are remembered.
#[derive(clap::Args, Clone, Copy, Debug, Default, Serialize, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Schedule {
    /// Time between a master's local snapshots of the datastore; 0 for none (default: 12h)
    #[arg(long = "snapshot-interval", value_name = "DURATION", value_parser = parse_seconds)]
    interval_seconds: Option<u32>,
    /// How many local snapshots are kept (default: 5)
    #[arg(long = "snapshot-retention", alias = "etcd-snapshot-retention", value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    retention: Option<u16>,
}

fn parse_seconds(text: &str) -> Result<u32, &'static str> {
    let duration = if text == "0" { "0s" } else { text }
        .parse::<jiff::SignedDuration>()
        .ok();
    let whole = duration.filter(|duration| duration.subsec_nanos() == 0);
    whole
        .and_then(|duration| duration.as_secs().try_into().ok())
        .ok_or("use a duration such as 12h, 30m or 90s")
}

impl Schedule {
    /// These settings, and `earlier` ones for those that are not given.
    pub fn or(self, earlier: Schedule) -> Schedule {
        Schedule {
            interval_seconds: self.interval_seconds.or(earlier.interval_seconds),
            retention: self.retention.or(earlier.retention),
        }
    }

    /// Returns how many snapshots are kept.
    pub fn retention(self) -> u16 {
        self.retention.unwrap_or(RETENTION)
    }

    /// Returns the time between snapshots, or `None` if they are turned off.
    pub fn interval(self) -> Option<Duration> {
        let interval = self
            .interval_seconds
            .map_or(INTERVAL, |seconds| Duration::from_secs(seconds.into()));
        (!interval.is_zero()).then_some(interval)
    }
}

/// Returns the latest scheduled snapshot.
pub fn newest_snapshot(layout: &Layout) -> Option<PathBuf> {
    list(&layout.data.join("snapshots")).ok()?.pop()
}

/// Returns the scheduled snapshots, oldest first.
pub fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    if directory.try_exists()? {
        for entry in fs::read_dir(directory)? {
            let name = entry?.file_name();
            if name
                .to_str()
                .is_some_and(|name| name.starts_with(PREFIX) && name.ends_with("Z.db"))
            {
                paths.push(directory.join(name));
            }
        }
    }
    paths.sort();
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_are_whole_seconds() {
        for (text, seconds) in [
            ("0", Some(0)),
            ("1h30m", Some(5400)),
            ("5", None),
            ("-1h", None),
            ("5ms", None),
            ("9999999h", None),
        ] {
            assert_eq!(parse_seconds(text).ok(), seconds, "{text}");
        }
    }
}
