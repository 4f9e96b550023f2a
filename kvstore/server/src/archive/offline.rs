//! What can be done to a data folder that no member has open.

use super::ArchiveError;
use crate::data_directory::log_options;
use crate::identity::Identity;
use keelson_mvcc::{AppliedState, Hashed, InspectedStore, ReadError, Store};
use keelson_raft::{InspectedLog, LogReport, LostEntries, runtime};
use std::path::Path;
use std::sync::Arc;

const CACHE_BYTES: usize = 8 << 20;

/// Whether an entry of a data folder is a state: after one came from another member, its name has a number.
fn is_state(name: &std::ffi::OsStr) -> bool {
    let Some(rest) = name.to_str().and_then(|name| name.strip_prefix("state")) else {
        return false;
    };
    rest.is_empty()
        || rest
            .strip_prefix('.')
            .is_some_and(|number| number.parse::<u64>().is_ok())
}

fn state_of(data_dir: &Path) -> Result<keelson_mvcc::Options, ArchiveError> {
    let entries =
        std::fs::read_dir(data_dir).map_err(|e| ArchiveError::Io(format!("read {}", data_dir.display()), e))?;
    // Opening would make one.
    if !entries.flatten().any(|entry| is_state(&entry.file_name())) {
        return Err(ArchiveError::Refused(format!(
            "{} is no data folder: it has no folder `state`",
            data_dir.display()
        )));
    }
    Ok(keelson_mvcc::Options {
        path: data_dir.join("state"),
        cache_bytes: CACHE_BYTES,
    })
}

/// Converts an error of the log. The word "fatal" is for a running member.
fn log_refused(error: keelson_raft::Error) -> ArchiveError {
    match error {
        keelson_raft::Error::Fatal(reason) => ArchiveError::Refused(reason),
        other => ArchiveError::Refused(other.to_string()),
    }
}

fn open(data_dir: &Path) -> Result<Arc<Store>, ArchiveError> {
    let state = state_of(data_dir)?;
    // Only the log shows that a manifest was cut. It is not at hand if the member uses `--wal-dir`.
    if data_dir.join("log").exists() {
        let (log, applied) = inspect(data_dir, None)?;
        log.check_state(&applied).map_err(log_refused)?;
    }
    let store = InspectedStore::read(&state)?;
    if let Some(damage) = store.damage() {
        return Err(ArchiveError::Refused(damage.to_owned()));
    }
    Ok(store.open()?)
}

/// The hash of the history of keys up to a revision; 0 is the last one.
pub fn hash_of_folder(data_dir: &Path, revision: i64) -> Result<Hashed, ArchiveError> {
    open(data_dir)?.hash(revision).map_err(|e| match e {
        ReadError::Refused(e) => ArchiveError::Refused(e.to_string()),
        ReadError::Storage(e) => e.into(),
    })
}

/// Gives back the space of what was deleted.
pub fn defragment(data_dir: &Path) -> Result<(), ArchiveError> {
    Ok(open(data_dir)?.reclaim()?)
}

/// Fails if a start would refuse, because the state or the log has damage that it cannot repair. Unlike [`verify`] it
/// reads little of the state. It changes nothing.
pub fn check(data_dir: &Path) -> Result<LogReport, ArchiveError> {
    if let Ok((log, applied)) = inspect(data_dir, None)
        && let Ok(report) = log.check(&applied, false)
    {
        return Ok(report);
    }
    let options = log_options(&identity_of(data_dir)?, data_dir, None);
    let inspected = crate::data_directory::inspect(&crate::Options::new("", data_dir), &options);
    inspected.map(|inspected| inspected.report).map_err(|error| {
        let [log, state] = ["log", "state"].map(|name| data_dir.join(name));
        ArchiveError::Refused(format!("check {} against {}: {error}", log.display(), state.display()))
    })
}

/// Returns what [`accept_log_loss`] would give up, and fails if that would fail. It changes nothing.
pub fn lost_entries(data_dir: &Path, wal_dir: Option<&Path>) -> Result<Option<LostEntries>, ArchiveError> {
    let (log, applied) = inspect(data_dir, wal_dir)?;
    log.check_state(&applied).map_err(log_refused)?;
    Ok(log.lost_entries(&applied))
}

/// Lets a member whose log has lost its end continue with what is left, and returns what is lost.
///
/// In a group, the member can then help to elect a leader that lacks acknowledged writes. So this is only for entries
/// that no member has any more.
pub async fn accept_log_loss(data_dir: &Path, wal_dir: Option<&Path>) -> Result<Option<LostEntries>, ArchiveError> {
    let snapshots = super::SnapshotList::of(data_dir);
    let data_dir = data_dir.to_owned();
    let wal_dir = wal_dir.map(Path::to_owned);
    let inspected = runtime::spawn_blocking(move || inspect(&data_dir, wal_dir.as_deref())).await;
    let (log, applied) = inspected.map_err(|error| ArchiveError::Refused(error.to_string()))??;
    let lost = log.lost_entries(&applied);
    if let Some(lost) = &lost {
        // In a group, a leader may yet replace the entries that this member has not applied.
        let last_certain = if log.has_other_voters() {
            applied.index
        } else {
            lost.last_kept
        };
        snapshots
            .forget_after(last_certain)
            .map_err(|error| ArchiveError::Io("update the list of snapshots".to_owned(), error))?;
        keelson_raft::accept_loss(log, applied).await.map_err(log_refused)?;
        tracing::warn!("{lost}; the member continues without them");
    }
    Ok(lost)
}

/// Reads the log, and how far the state has applied it.
fn inspect(data_dir: &Path, wal_dir: Option<&Path>) -> Result<(InspectedLog, AppliedState), ArchiveError> {
    let options = log_options(&identity_of(data_dir)?, data_dir, wal_dir);
    let mut log = InspectedLog::read(&options).map_err(log_refused)?;
    let state = keelson_mvcc::Options {
        path: data_dir.join("state"),
        cache_bytes: CACHE_BYTES,
    };
    let applied = keelson_mvcc::applied_state(&state)
        .map_err(|error| ArchiveError::Refused(format!("open {}: {error}", state.path.display())))?;
    log.compare_with_state(&applied).map_err(log_refused)?;
    Ok((log, applied))
}

fn identity_of(data_dir: &Path) -> Result<Identity, ArchiveError> {
    let identity = Identity::load(data_dir).map_err(|e| ArchiveError::Refused(e.to_string()))?;
    identity.ok_or_else(|| {
        ArchiveError::Refused(format!(
            "{} does not say whose data it is: {} is missing",
            data_dir.display(),
            crate::identity::FILE
        ))
    })
}

/// What a folder was found to hold.
#[derive(Clone, Debug)]
pub struct Verified {
    pub member_id: u64,
    pub cluster_id: u64,
    pub state: keelson_mvcc::Verified,
    pub log: LogReport,
    /// Everything that is wrong, in sentences; empty: nothing.
    pub problems: Vec<String>,
}

/// Reads all of a folder, state and log, and compares what they say of each other. Nothing is changed. What keeps it
/// from being read at all is an error.
pub fn verify(data_dir: &Path, wal_dir: Option<&Path>) -> Result<Verified, ArchiveError> {
    let identity = identity_of(data_dir)?;
    let state = keelson_mvcc::verify(&state_of(data_dir)?)?;
    let mut problems = state.problems.clone();
    let log = InspectedLog::read(&log_options(&identity, data_dir, wal_dir)).and_then(|mut log| {
        log.compare_with_state(&state.applied)?;
        let report = log.check(&state.applied, false)?;
        if let Some(lost) = log.lost_entries(&state.applied) {
            problems.push(format!("log: {lost}; a start gets them from the other members"));
        } else if report.needs_repair {
            let damage = log
                .damage()
                .unwrap_or_else(|| "the state lacks entries that are purged".to_owned());
            problems.push(format!("log: {damage}; a start repairs that"));
        }
        Ok(report)
    });
    let log = match log {
        Ok(log) => log,
        Err(error) => {
            problems.push(format!("log: {error}"));
            LogReport::default()
        }
    };
    Ok(Verified {
        member_id: identity.member_id,
        cluster_id: identity.cluster_id,
        state,
        log,
        problems,
    })
}
