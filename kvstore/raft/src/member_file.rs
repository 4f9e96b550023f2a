//! The file beside the log that names the members, so that a member that has lost its state can still reach them.
//!
//! It gives addresses for a repair, and says whom a member without an end mark must query. No quorum is counted by it,
//! so it may be stale or missing.

use crate::Members;
use keelson_stdx::atomic;
use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

const NAME: &str = "members.json";

/// Returns the peer URLs by member, or none if the file is missing or damaged.
pub(crate) fn read(log_directory: &Path) -> BTreeMap<u64, Vec<String>> {
    serde_json::from_slice(&fs::read(log_directory.join(NAME)).unwrap_or_default()).unwrap_or_default()
}

/// Brings the file up to date. A member that has always been alone has none.
pub(crate) fn update(log_directory: &Path, members: &Members) -> io::Result<()> {
    let stored = read(log_directory);
    let urls = members.urls();
    if urls == stored || urls.is_empty() || (urls.len() == 1 && stored.is_empty()) {
        return Ok(());
    }
    atomic::write(&log_directory.join(NAME), &serde_json::to_vec(&urls)?, atomic::PUBLIC)
}
