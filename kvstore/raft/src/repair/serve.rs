//! Gives other members copies of entries, of records and of the whole state.

use super::{Repairs, blocking};
use crate::TransportError;
use crate::runtime::{self, Instant};
use bytes::Bytes;
use keelson_mvcc::{AppliedState, Rev, SnapshotReader, StorageError, Version};
use keelson_proto::peer as pb;
use prost::Message;
use std::sync::Arc;
use std::time::Duration;

/// A response ends with the entry, record or row that passes this size.
const RESPONSE_BYTES: usize = 1 << 20;
/// The number of records that one request gets at most.
pub(super) const RECORDS_MAX: usize = 1024;
const EXPORT_IDLE_MAX: Duration = Duration::from_secs(30);

/// A frozen state that another member is fetching.
pub(super) struct Export {
    reader: Box<dyn SnapshotReader>,
    last_used: Instant,
}

fn last_entry(applied: &AppliedState) -> pb::LogId {
    pb::LogId {
        term: applied.term,
        index: applied.index,
    }
}

impl Repairs {
    /// Responds to another member. `is_running_whole` says that Raft runs here, with a log that has its end.
    pub(crate) async fn serve(
        self: Arc<Self>,
        request: pb::RepairRequest,
        is_running_whole: bool,
    ) -> Result<pb::RepairResponse, TransportError> {
        let from = self.context.check_head(request.head)?;
        if !self.context.peers().contains(&from) {
            return Err(TransportError::Refused(
                "this member does not know the caller".to_owned(),
            ));
        }
        let responding = blocking(move || {
            let mut response = pb::RepairResponse {
                applied: Some(last_entry(&self.machine.applied_state())),
                is_leader: self.context.published.leader.borrow().is_leader,
                entries: self.read_entries(request.first_entry),
                records: self.read_records(&request.records),
                ..Default::default()
            };
            // The reads may have found damage.
            response.is_state_damaged = self.is_state_damaged();
            let latency = self.disk_latency();
            response.can_lead = is_running_whole
                && !response.is_state_damaged
                && latency.pending.max(latency.last_sync) < self.context.timers.election;
            if let Some(token) = &request.state_piece {
                self.add_state_piece(from, token, &mut response)?;
            }
            Ok(response)
        });
        responding
            .await
            .map_err(|error| TransportError::Refused(error.to_string()))
    }

    fn read_entries(&self, first: u64) -> Vec<pb::Entry> {
        if first == 0 {
            return Vec::new();
        }
        let Ok(entries) = self.wal.read(first, u64::MAX, RESPONSE_BYTES) else {
            self.context.published.log_damaged.notify_one();
            return Vec::new();
        };
        if entries.first().is_none_or(|entry| entry.id.index != first) {
            return Vec::new();
        }
        entries
            .into_iter()
            .map(|entry| pb::Entry {
                term: entry.id.term,
                tag: entry.tag.into(),
                payload: entry.payload,
            })
            .collect()
    }

    fn read_records(&self, revisions: &[pb::Revision]) -> Vec<Bytes> {
        let Some(store) = self.machine.store() else {
            return Vec::new();
        };
        let mut records = Vec::new();
        let mut bytes = 0;
        for revision in revisions.iter().take(RECORDS_MAX) {
            let version = Version {
                rev: Rev::new(revision.main, revision.sub),
                tombstone: false,
            };
            let record = store.record(version).ok().flatten().unwrap_or_default().encode_to_vec();
            bytes += record.len();
            records.push(record.into());
            if bytes >= RESPONSE_BYTES {
                break;
            }
        }
        records
    }

    fn add_state_piece(
        self: &Arc<Self>,
        member: u64,
        token: &[u8],
        response: &mut pb::RepairResponse,
    ) -> Result<(), StorageError> {
        let export = self.exports.lock().remove(&member);
        let mut reader = match export {
            _ if token.is_empty() => self.machine.snapshot()?,
            Some(export) => export.reader,
            None => return Err(StorageError("the transfer of the state has expired".to_owned())),
        };
        let chunk = reader.chunk(token, RESPONSE_BYTES)?;
        response.applied = Some(last_entry(reader.state()));
        response.state_piece = Some(pb::SnapshotPiece {
            checksum: crc32fast::hash(&chunk.data),
            data: chunk.data,
            next: chunk.next.clone(),
        });
        if chunk.next.is_some() {
            self.exports.lock().insert(
                member,
                Export {
                    reader,
                    last_used: Instant::now(),
                },
            );
            let repairs = Arc::downgrade(self);
            runtime::spawn(async move {
                runtime::sleep(EXPORT_IDLE_MAX).await;
                if let Some(repairs) = repairs.upgrade() {
                    repairs
                        .exports
                        .lock()
                        .retain(|_, export| export.last_used.elapsed() < EXPORT_IDLE_MAX);
                }
            });
        }
        Ok(())
    }
}
