//! Drives the rebuild of a damaged state, and finds copies of its unreadable records.

use super::serve::RECORDS_MAX;
use super::{Repairs, applied_index, blocking};
use crate::applier::machine_entry_of;
use crate::log_store::READ_BYTES_MAX;
use crate::types::entry_from_wal;
use crate::{Error, runtime};
use keelson_mvcc::{Rebuild, RebuildError, Rev, StateMachine, StorageError, Store, Version};
use keelson_proto::mvccpb::KeyValue;
use keelson_proto::peer as pb;
use keelson_stdx::Backoff;
use prost::Message;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The number of damaged keys that a message names.
const NAMED_KEYS_MAX: usize = 10;

impl Repairs {
    /// Rebuilds the state whenever it is damaged.
    pub(crate) async fn keep_records_whole(self: Arc<Self>) {
        let Some(store) = self.machine.store() else { return };
        let election = self.context.timers.election;
        let backoff = Backoff::new(election, election * 300);
        let mut pause = None;
        loop {
            std::future::poll_fn(|context| store.poll_damage(context)).await;
            tracing::error!(damage = store.damage(), "repairing the state");
            self.serve_during_start();
            match self.rebuild(&store).await {
                Err(RebuildError::Fatal(error)) => return self.context.published.fail(Error::Fatal(error.0)),
                Err(RebuildError::Aborted(error)) if store.damage().is_some() => {
                    self.report_obstacle(error.0);
                    runtime::sleep(*pause.insert(backoff.after(pause))).await;
                }
                // The leader's snapshot may have come first.
                Ok(()) | Err(RebuildError::Aborted(_)) => {
                    pause = None;
                    self.report_completed("the state");
                }
            }
        }
    }

    async fn rebuild(self: &Arc<Self>, store: &Arc<Store>) -> Result<(), RebuildError> {
        let damaged = store.clone();
        let mut rebuild = blocking(move || Rebuild::begin(damaged)).await?;
        let mut tried_snapshots = BTreeSet::new();
        loop {
            // Entries that are applied during this round could make other records unneeded.
            let was_held = self.context.published.is_apply_held.load(Ordering::Acquire);
            let mut has_caught_up = false;
            while !has_caught_up {
                (has_caught_up, rebuild) = blocking(move || Ok((rebuild.copy_readable()?, rebuild))).await?;
            }
            let mut is_whole_member_ahead = false;
            for id in self.context.peers() {
                let last_response;
                (rebuild, last_response) = self.fetch_records(id, rebuild).await?;
                is_whole_member_ahead |= last_response.is_some_and(|response| {
                    !response.is_state_damaged && applied_index(&response) > store.applied_state().index
                });
            }
            let repairs = self.clone();
            let damaged = store.clone();
            (rebuild, tried_snapshots) = blocking(move || {
                repairs.take_from_snapshots(&damaged, &mut rebuild, &mut tried_snapshots)?;
                Ok((rebuild, tried_snapshots))
            })
            .await?;
            let needed = rebuild.needed();
            if needed.is_empty() {
                // Nothing more is queued for a damaged store, so this ends with the next sync of the log.
                while store.queued_writes().is_some() {
                    runtime::sleep(self.context.timers.heartbeat).await;
                }
                return blocking(move || Ok(rebuild.finish())).await?;
            }
            let keys: BTreeSet<String> = needed
                .iter()
                .take(NAMED_KEYS_MAX)
                .map(|(_, key)| format!("\"{}\"", key.escape_ascii()))
                .collect();
            let obstacle = format!(
                "no reachable member or local snapshot has a copy of {} damaged values, among them those of {}",
                needed.len(),
                Vec::from_iter(keys).join(", ")
            );
            if was_held && is_whole_member_ahead {
                // The others have compacted the records away, and this member cannot apply that compaction. Raft cannot skip
                // entries that it has committed, so it must start again after the newer state.
                let fatal = |message| RebuildError::Fatal(StorageError(message));
                if self
                    .install_state(store.applied_state().index + 1)
                    .await
                    .map_err(|error| fatal(error.to_string()))?
                {
                    return Err(fatal(
                        "another member's state has replaced the damaged one; start this member again".to_owned(),
                    ));
                }
            }
            if was_held && self.context.peers().is_empty() {
                return Err(RebuildError::Fatal(StorageError(format!(
                    "{obstacle}. The next write depends on one. Restore this member from a snapshot"
                ))));
            }
            self.report_obstacle(obstacle);
            runtime::sleep(self.context.timers.election).await;
        }
    }

    /// Asks one member for every needed record. It returns that member's last response if none has failed.
    async fn fetch_records(
        &self,
        id: u64,
        mut rebuild: Rebuild,
    ) -> Result<(Rebuild, Option<pb::RepairResponse>), StorageError> {
        let mut wanted: std::collections::VecDeque<Rev> = rebuild.needed().into_iter().map(|(rev, _)| rev).collect();
        let mut last_response = None;
        while !wanted.is_empty() {
            let records = wanted
                .iter()
                .take(RECORDS_MAX)
                .map(|rev| pb::Revision {
                    main: rev.main,
                    sub: rev.sub,
                })
                .collect();
            last_response = self
                .request(
                    id,
                    pb::RepairRequest {
                        records,
                        ..Default::default()
                    },
                )
                .await
                .filter(|response| !response.records.is_empty());
            let Some(response) = &mut last_response else { break };
            let copies: Vec<_> = response
                .records
                .drain(..)
                .zip(std::iter::from_fn(|| wanted.pop_front()))
                .collect();
            rebuild = blocking(move || {
                for (record, rev) in copies {
                    if let Ok(kv) = KeyValue::decode(record) {
                        rebuild.supply(rev, &kv)?;
                    }
                }
                Ok(rebuild)
            })
            .await?;
        }
        Ok((rebuild, last_response))
    }

    /// Takes the needed records from the newest intact local snapshot, and from the log after it. Without a snapshot, a
    /// log that still has its first entry is enough; `None` in `tried` stands for that.
    fn take_from_snapshots(
        &self,
        store: &Store,
        rebuild: &mut Rebuild,
        tried: &mut BTreeSet<Option<PathBuf>>,
    ) -> Result<(), StorageError> {
        let Some(snapshots) = self
            .options
            .local_snapshots
            .as_ref()
            .filter(|_| !rebuild.needed().is_empty())
        else {
            return Ok(());
        };
        let mut paths: Vec<_> = snapshots.list(0).into_iter().map(Some).collect();
        if self.wal.state().first == Some(1) {
            paths.push(None);
        }
        for path in paths.iter().filter(|path| !tried.contains(*path)) {
            store.check_room_for_copy()?;
            let opened = match path {
                Some(path) => snapshots.open(path),
                None => snapshots.open_empty(),
            };
            let Ok(copy) = opened.inspect_err(|error| tracing::warn!(%error, "open a local snapshot")) else {
                continue;
            };
            self.replay_log_into(&copy, store.applied_state().index)?;
            for (rev, _) in rebuild.needed() {
                if let Some(kv) = copy.record(Version { rev, tombstone: false })? {
                    rebuild.supply(rev, &kv)?;
                }
            }
            // An older snapshot has no record that this one lacks and that a read can still see.
            break;
        }
        tried.extend(paths);
        Ok(())
    }

    /// Applies the log to a copy of an earlier state, up to `last_index` or the first entry that is purged or damaged.
    fn replay_log_into(&self, copy: &Store, last_index: u64) -> Result<(), StorageError> {
        loop {
            let next = copy.applied_state().index + 1;
            let entries = self.wal.read(next, last_index + 1, READ_BYTES_MAX).unwrap_or_default();
            if entries.first().is_none_or(|entry| entry.id.index != next) {
                return Ok(());
            }
            let entries: std::io::Result<Vec<_>> = entries
                .into_iter()
                .map(|entry| machine_entry_of(entry_from_wal(entry)?))
                .collect();
            if copy
                .apply(&entries.map_err(|error| StorageError(error.to_string()))?)?
                .is_empty()
            {
                return Ok(());
            }
        }
    }
}
