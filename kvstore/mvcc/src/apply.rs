//! The state machine: committed entries in, answers out.

use crate::auth::{self, Authenticated};
use crate::bookkeeping::{self, Books};
use crate::command::{Asker, Command};
use crate::counts::Commit;
use crate::error::Error;
use crate::keyrange::KeyRange;
use crate::leases::{self, LeaseChange};
use crate::read::ReadError;
use crate::snapshot::Install;
use crate::state_machine::{AppliedState, LogEntry, SnapshotReader, SnapshotWriter, StateMachine, StorageError};
use crate::store::Store;
use crate::writer::{Applying, Writer};
use crate::{cost, meta, txn};
use keelson_proto::etcdserverpb as pb;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How long a brief apply waits for upkeep to release the state.
const BRIEF_WAIT: Duration = Duration::from_millis(2);
/// Entries that are published at once.
const BATCH_ENTRIES_MAX: usize = 128;
/// Bytes of changes after which a batch is written, entries of the same call notwithstanding.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// An estimate of how much longer the rows of a put are than its command.
const ROW_OVERHEAD_BYTES: usize = 128;

/// The answer to one command. Headers carry the revision; the server adds the rest.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Reply {
    /// The entry carried no command.
    #[default]
    None,
    Put(pb::PutResponse),
    DeleteRange(pb::DeleteRangeResponse),
    Txn(pb::TxnResponse),
    Compact(pb::CompactionResponse),
    LeaseGrant(pb::LeaseGrantResponse),
    LeaseRevoke(pb::LeaseRevokeResponse),
    LeaseCheckpoint(pb::LeaseCheckpointResponse),
    Alarm(pb::AlarmResponse),
    /// Commands that have nothing to say.
    Done,
    /// Users, roles or permissions have changed, or authentication is on or off.
    Auth(pb::ResponseHeader),
    Authenticated(pb::ResponseHeader, Authenticated),
}

pub type Response = Result<Reply, Error>;

pub(crate) fn header(revision: i64) -> Option<pb::ResponseHeader> {
    Some(pb::ResponseHeader {
        revision,
        ..Default::default()
    })
}

impl StateMachine for Store {
    type Response = Response;

    fn applied_state(&self) -> AppliedState {
        self.state.read().applied.clone()
    }

    fn apply(&self, entries: &[LogEntry]) -> Result<Vec<Response>, StorageError> {
        let mut responses = Vec::with_capacity(entries.len());
        while responses.len() < entries.len() {
            let rest = entries.get(responses.len()..).unwrap_or_default();
            let applied_before = responses.len();
            self.apply_batch(self.state.upgradable_read(), rest, false, &mut responses)?;
            if responses.len() == applied_before {
                break;
            }
        }
        Ok(responses)
    }

    fn apply_briefly(&self, entries: &[LogEntry]) -> Result<Vec<Response>, StorageError> {
        let mut responses = Vec::with_capacity(entries.len().min(BATCH_ENTRIES_MAX));
        if !self.db.load().may_stall()
            && let Some(state) = self.state.try_upgradable_read_for(BRIEF_WAIT)
        {
            self.apply_batch(state, entries, true, &mut responses)?;
        }
        Ok(responses)
    }

    fn store(&self) -> Option<std::sync::Arc<Store>> {
        self.this.upgrade()
    }

    fn durable_index(&self) -> Result<u64, StorageError> {
        let db = self.db.load();
        let row = db.meta_persisted(meta::APPLIED);
        if row.is_err() && db.damage().is_some() {
            return Ok(self.flushed_index.load(Ordering::Acquire));
        }
        match row? {
            None => Ok(0),
            Some(value) => meta::decode_applied(&value)
                .map(|applied| applied.index)
                .ok_or_else(|| StorageError("the applied index is damaged".to_owned())),
        }
    }

    fn flush(&self) -> Result<(), StorageError> {
        let applied_index = self.state.read().applied.index;
        let db = self.db.load_full();
        let written_point = db.write_queue().written_point();
        let written_index = written_point.map_or(applied_index, |point| point.applied_index.min(applied_index));
        db.flush()?;
        self.flushed_index.fetch_max(written_index, Ordering::AcqRel);
        Ok(())
    }

    fn snapshot(&self) -> Result<Box<dyn SnapshotReader>, StorageError> {
        Ok(Box::new(self.export()?))
    }

    fn begin_install(&self) -> Result<Box<dyn SnapshotWriter>, StorageError> {
        Ok(Box::new(Install::begin(self.this.upgrade().ok_or_else(closing)?)?))
    }
}

fn closing() -> StorageError {
    StorageError("the store is closing".to_owned())
}

impl Store {
    /// Applies as many entries as fit one batch. A long entry is alone in its batch, and left out of a `brief` one.
    fn apply_batch(
        &self,
        state: Applying<'_>,
        entries: &[LogEntry],
        brief: bool,
        responses: &mut Vec<Response>,
    ) -> Result<(), StorageError> {
        let db = self.db.load();
        let expected_bytes: usize = entries
            .iter()
            .take(BATCH_ENTRIES_MAX)
            .map(|entry| entry.command.len() + ROW_OVERHEAD_BYTES)
            .sum();
        let mut writer = Writer::new(&db, state, expected_bytes.min(BATCH_BYTES_MAX))?;
        let mut keys = 0;
        self.tell(Commit::Opens);
        for (earlier, entry) in entries.iter().take(BATCH_ENTRIES_MAX).enumerate() {
            let decoded = (!entry.command.is_empty()).then(|| Command::decode_with_asker(entry.command.clone()));
            let Some(Ok((command, asker))) = decoded else {
                writer.begin_entry(entry)?;
                responses.push(decoded.map_or(Ok(Reply::None), |_| Err(Error::Malformed)));
                continue;
            };
            let cost = cost::of_command(&writer.state, &command);
            let is_long = cost::is_long(cost);
            // Readers see bookkeeping at once, so it must not overtake an unpublished revision.
            if (is_long && earlier > 0) || (!changes_keys(&command) && writer.revision() > writer.state.revision) {
                break;
            }
            if is_long {
                if brief {
                    return Ok(());
                }
                self.applies_long.store(true, Ordering::Release);
            }
            let previous = writer.applied.clone();
            writer.begin_entry(entry)?;
            match self.apply_command(&mut writer, command, &asker) {
                Ok(response) => responses.push(response),
                // The command's effect depends on a damaged record, so it waits for the repair.
                Err(_) if db.damage().is_some() && !writer.has_changes() => {
                    writer.applied = previous;
                    break;
                }
                Err(error) => return Err(error),
            }
            keys += cost.entries;
            if is_long
                || keys > cost::SHORT_KEYS_MAX
                || writer.revoked.is_some()
                || writer.batch.bytes() >= BATCH_BYTES_MAX
            {
                break;
            }
        }
        writer.commit(self)?;
        self.applies_long.store(false, Ordering::Release);
        Ok(())
    }

    fn apply_command(
        &self,
        writer: &mut Writer<'_>,
        command: Command,
        asker: &Asker,
    ) -> Result<Response, StorageError> {
        let op = command.op();
        let outcome = match self.execute(writer, command, asker) {
            Ok(_) if writer.is_response_incomplete => Err(Error::Storage),
            Ok(reply) => Ok(reply),
            Err(ReadError::Refused(error)) => Err(error),
            Err(ReadError::Storage(error)) => return Err(error),
        };
        writer.finish_command();
        self.tell(Commit::Executed {
            op,
            success: outcome.is_ok(),
        });
        Ok(outcome)
    }

    fn execute(&self, writer: &mut Writer<'_>, command: Command, asker: &Asker) -> Result<Reply, ReadError> {
        check_alarms(writer, &command)?;
        auth::permit(&writer.state.auth, &writer.state.leases, asker, &command).map_err(Error::from)?;
        Ok(match command {
            Command::Put(r) => {
                txn::check_put(&writer.view(), &r)?;
                Reply::Put(txn::put(writer, &r)?)
            }
            Command::DeleteRange(r) => Reply::DeleteRange(txn::delete_range(writer, &r)?),
            Command::Txn(r) => Reply::Txn(txn::run(writer, &r)?),
            Command::LeaseRevoke(r) => Reply::LeaseRevoke(lease_revoke(writer, &r)?),
            other => {
                let (store, batch, index) = (self, &mut writer.batch, writer.applied.index);
                writer.state.with_upgraded(|state| {
                    bookkeeping::execute(
                        &mut Books {
                            store,
                            state,
                            batch,
                            index,
                        },
                        other,
                    )
                })?
            }
        })
    }

    pub(crate) fn tell_lease(&self, change: LeaseChange) {
        if let Some(observer) = self.lease_observer.get() {
            observer(change);
        }
    }
}

fn changes_keys(command: &Command) -> bool {
    matches!(
        command,
        Command::Put(_) | Command::DeleteRange(_) | Command::Txn(_) | Command::LeaseRevoke(_)
    )
}

/// While an alarm is raised, writes that take space are refused; deletions, compaction and revocation are not.
fn check_alarms(writer: &Writer<'_>, command: &Command) -> Result<(), Error> {
    let corrupt = writer.state.alarm(pb::AlarmType::Corrupt);
    let full = writer.state.alarm(pb::AlarmType::Nospace);
    if !corrupt && !full {
        return Ok(());
    }
    let takes_space = match command {
        Command::Put(_) | Command::LeaseGrant(_) => true,
        Command::Txn(r) => txn::has_put(r),
        _ => false,
    };
    let writes = takes_space
        || matches!(
            command,
            Command::DeleteRange(_) | Command::Txn(_) | Command::Compact(_) | Command::LeaseRevoke(_)
        );
    if corrupt && writes {
        return Err(Error::Corrupt);
    }
    if full && takes_space {
        Err(Error::NoSpace)
    } else {
        Ok(())
    }
}

/// Deletes the attached keys in sorted order, at one revision; without keys there is no new revision.
fn lease_revoke(writer: &mut Writer<'_>, request: &pb::LeaseRevokeRequest) -> Result<pb::LeaseRevokeResponse, Error> {
    let lease = writer.state.leases.get(request.id).ok_or(Error::LeaseNotFound)?;
    for key in lease.keys.to_vec() {
        writer.delete_range(&KeyRange::single(key));
    }

    writer.batch.remove_meta(&leases::meta_key(request.id));
    writer.revoked = Some(request.id);
    Ok(pb::LeaseRevokeResponse {
        header: header(writer.revision()),
    })
}
