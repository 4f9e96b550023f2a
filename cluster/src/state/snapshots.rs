//! The schedule of a control-plane node's local snapshots, and their files.

use super::layout::Layout;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

const INTERVAL: Duration = Duration::from_secs(12 * 3600);

const RETENTION: u16 = 5;

pub const PREFIX: &str = "scheduled-";

/// The schedule of local snapshots, as it is stored. A field that is `None` has its default.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Schedule {
    pub(super) interval_seconds: Option<u32>,
    pub(super) retention: Option<u16>,
}

impl Schedule {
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
