//! The state as one command sees it: what is stored, and what the batch under way has written so far.

use crate::db::Db;
use crate::events::{Event, RevisionEvents};

use crate::keyrange::KeyRange;
use crate::range::{self, Found};
use crate::read::{ReadError, missing};
use crate::revision::Version;
use crate::state_machine::StorageError;
use crate::store::{State, decode_record};
use bytes::Bytes;
use keelson_proto::etcdserverpb as pb;
use keelson_proto::mvccpb::KeyValue;

#[derive(Clone, Copy)]
pub struct View<'a> {
    pub db: &'a Db,
    pub state: &'a State,
    /// The unpublished revisions, and the changes of the command under way.
    pub finished: &'a [RevisionEvents],
    pub changes: &'a [Event],
    /// What reads see as the current revision: one more than the store's after a write of the same transaction.
    pub revision: i64,
}

impl View<'_> {
    pub fn record(&self, version: Version) -> Result<KeyValue, StorageError> {
        let Ok(earlier) = usize::try_from(version.rev.main - self.state.revision - 1) else {
            return decode_record(self.db.data(version)?.ok_or_else(|| self.db.missing(version))?);
        };
        let events = self
            .finished
            .get(earlier)
            .map_or(self.changes, |revision| &revision.events);
        events
            .get(version.rev.sub as usize)
            .map(|event| event.kv.clone())
            .ok_or_else(|| missing(version))
    }

    fn find(&self, range: &KeyRange, at: i64, keys_only: bool, max: usize) -> Result<Vec<KeyValue>, StorageError> {
        let mut all = range::find(&self.state.index, range, b"", at, keys_only, max);
        while all.found.len() < max
            && let Some(from) = &all.next
        {
            let slice = range::find(&self.state.index, range, from, at, keys_only, max - all.found.len());
            all.found.extend(slice.found);
            all.next = slice.next;
        }
        self.load(all.found, keys_only)
    }

    fn load(&self, found: Vec<Found>, keys_only: bool) -> Result<Vec<KeyValue>, StorageError> {
        found
            .into_iter()
            .map(|found| match found {
                Found::Key(kv) => Ok(kv),
                Found::Record(version) => {
                    let mut kv = self.record(version)?;
                    if keys_only {
                        kv.value = Bytes::new();
                        kv.lease = 0;
                    }
                    Ok(kv)
                }
            })
            .collect()
    }

    /// The keys of a range as they are now.
    pub fn current(&self, range: &KeyRange, keys_only: bool) -> Result<Vec<KeyValue>, StorageError> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        if keys_only && range.end == crate::keyrange::End::Single {
            // The guard of every write of an API server.
            let entry = self.state.index.get(&range.start).filter(|entry| entry.is_live());
            return Ok(Vec::from_iter(
                entry.map(|entry| range::bare(range.start.clone(), entry)),
            ));
        }
        self.find(range, self.revision, keys_only, usize::MAX)
    }

    /// One key as it is now.
    pub fn get(&self, key: &[u8]) -> Result<Option<KeyValue>, StorageError> {
        match self.state.index.get(key) {
            Some(entry) if entry.is_live() => self.record(entry.latest()).map(Some),
            _ => Ok(None),
        }
    }

    pub fn range(&self, request: &pb::RangeRequest) -> Result<pb::RangeResponse, ReadError> {
        let at = range::resolve_revision(request.revision, self.revision, self.state.compacted)?;
        let range = range::range_of(request);
        let count = range::count(&self.state.index, &range, at, self.revision);
        let mut kvs = Vec::new();
        if !request.count_only && !range.is_empty() {
            let keys_only = range::is_keys_from_index(request);
            let max = range::keys_to_read(request);
            kvs = self.find(&range, at, keys_only, max)?;
        }
        Ok(range::assemble(request, kvs, count, self.revision))
    }
}
