//! The files of a member's data directory, and their inspection before a start.
//!
//! A start first reads the log and the state, and decides whether to refuse. Only then does it open anything for
//! writing, so a refusal leaves everything that a repair may need.

use crate::identity::Identity;
use crate::{Ended, Error, Options};
use keelson_mvcc::{CACHE_BYTES_DEFAULT, InspectedStore, StorageError, Store};
use keelson_raft::{InspectedLog, LogReport};
use std::path::Path;
use std::sync::Arc;

/// The name of the file in the data directory that records where the log ends.
pub const END_MARK_FILE: &str = "log-end";

/// Returns Raft's default options with this member's files.
pub fn log_options(identity: &Identity, data_dir: &Path, wal_dir: Option<&Path>) -> keelson_raft::Options {
    let directory = wal_dir.map_or_else(|| data_dir.join("log"), Path::to_owned);
    let mut options = keelson_raft::Options::new(identity.member_id, identity.cluster_id, directory);
    options.end_mark = Some(data_dir.join(END_MARK_FILE));
    options.has_run = identity.has_run;
    options.local_snapshots = Some(crate::archive::SnapshotList::of(data_dir));
    options
}

/// The unchanged files of a member that may start.
pub struct Inspected {
    log: InspectedLog,
    store: InspectedStore,
    pub report: LogReport,
}

/// Reads the log and the state at the same time, because the first waits for the disk and the second for the processor.
fn read_log_and_state(
    raft: &keelson_raft::Options,
    state: &keelson_mvcc::Options,
) -> Result<(InspectedLog, Result<InspectedStore, StorageError>), keelson_raft::Error> {
    let read_state = || InspectedStore::read(state);
    std::thread::scope(|scope| {
        let mut reading_state = None;
        // The log's lock keeps other processes away from the state too.
        let log = InspectedLog::read_after_locking(raft, &mut || {
            let thread = std::thread::Builder::new().name("read-state".into());
            reading_state = thread.spawn_scoped(scope, read_state).ok();
        })?;
        let store = match reading_state {
            Some(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            None => read_state(),
        };
        Ok((log, store))
    })
}

/// Inspects the log and the state, and fails if the member must not start. It blocks.
pub fn inspect(options: &Options, raft: &keelson_raft::Options) -> Result<Inspected, Error> {
    let log_failed = |error| match error {
        keelson_raft::Error::Fatal(reason) => Error::Start(format!("start the log: {reason}")),
        other => Error::Start(format!("start the log: {other}")),
    };
    let state = keelson_mvcc::Options {
        path: options.data_dir.join("state"),
        cache_bytes: if options.cache_bytes == 0 {
            CACHE_BYTES_DEFAULT
        } else {
            options.cache_bytes
        },
    };
    let (mut log, store) = read_log_and_state(raft, &state).map_err(log_failed)?;
    let store_failed = |error: &str| {
        Error::Start(format!(
            "open the store in {}: {}. If its files are damaged, put them back, or copy a recent snapshot of this member \
             into its directory of snapshots, which keeps the later writes. Otherwise restore this member from a snapshot, \
             or remove it from its cluster and add it again",
            state.path.display(),
            error.trim_end_matches('.')
        ))
    };
    let mut store = store.map_err(|error| store_failed(&error.0))?;
    if !options.force_new_cluster && store.was_removed(raft.node_id) {
        return Err(Error::Removed(format!(
            "{}: {:x} cannot come back. Empty {} and add it again as a new member",
            Ended::Removed,
            raft.node_id,
            options.data_dir.display()
        )));
    }
    let applied = store.applied_state();
    log.compare_with_state(&applied).map_err(log_failed)?;
    let report = log
        .check(&applied, options.force_new_cluster)
        .map_err(|error| store.damage().map_or_else(|| log_failed(error), store_failed))?;
    // Without any log, nothing says what a damaged state has held.
    if let Some(damage) = store.damage()
        && report.last.is_none()
        && !report.recovering
        && !report.needs_repair
    {
        return Err(store_failed(damage));
    }
    if applied.index < log.required_state_index() {
        store.reject();
    }
    Ok(Inspected { log, store, report })
}

/// Opens the state if the member may start. A state that does not open is set aside, and Raft refills it. It blocks.
pub fn open(options: &Options, raft: &mut keelson_raft::Options) -> Result<(InspectedLog, Arc<Store>), Error> {
    let Inspected { log, store, .. } = inspect(options, raft)?;
    if let Some(damage) = store.damage() {
        tracing::error!(
            damage,
            "the state does not open, and is set aside and rebuilt; check the disk"
        );
    }
    let path = options.data_dir.join("state");
    let is_state_missing = raft.has_run && store.applied_state().index == 0 && !path.join("CURRENT").exists();
    raft.has_lost_state = is_state_missing || store.damage().is_some();
    keelson_raft::make_dir(&path).map_err(|error| Error::Start(format!("create {}: {error}", path.display())))?;
    let store = store
        .open()
        .map_err(|error| Error::Start(format!("open the store: {error}")))?;
    Ok((log, store))
}
