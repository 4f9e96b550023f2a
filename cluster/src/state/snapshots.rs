//! The schedule of a control-plane node's local snapshots, and their files.

use super::layout::Layout;
use keelson_stdx::failure::{Context, Failure, Result};
use ring::digest::{self, SHA256, SHA256_OUTPUT_LEN};
use serde::{Deserialize, Serialize};
use std::io::Read;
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

/// Returns the latest scheduled snapshot whose checksum is right. It reads whole files.
pub fn newest_intact_snapshot(layout: &Layout) -> Option<PathBuf> {
    let is_intact = |path: &PathBuf| fs::File::open(path).is_ok_and(|mut file| verify(&mut file).is_ok());
    list(&layout.data.join("snapshots")).ok()?.into_iter().rfind(is_intact)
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

/// Checks the SHA-256 at the end of a snapshot, and returns the snapshot's size.
pub fn verify(input: &mut dyn Read) -> Result<u64> {
    let mut hash = digest::Context::new(&SHA256);
    let mut tail = Vec::new();
    let mut size = 0;
    while let count @ 1.. = io::copy(&mut input.take(1 << 20), &mut tail).context(|| "read the snapshot")? {
        size += count;
        let held = tail.split_off(tail.len().saturating_sub(SHA256_OUTPUT_LEN));
        hash.update(&std::mem::replace(&mut tail, held));
    }
    if hash.finish().as_ref() != tail {
        return Err(Failure::new(
            "the snapshot's checksum is wrong: it is truncated, damaged, or no snapshot",
        ));
    }
    Ok(size)
}
