//! Reads from outside apply: they lock the state for a slice at a time, and pin the revision they are at.

use crate::apply::header;
use crate::compare;
use crate::db::Db;
use crate::error::Error;
use crate::index::{Entry, KeyIndex, Weight};
use crate::keyrange::{End, KeyRange};
use crate::range::{self, Found};
use crate::revision::Version;
use crate::state_machine::StorageError;
use crate::store::{State, Store, decode_record};
use bytes::Bytes;
use keelson_proto::etcdserverpb as pb;
use keelson_proto::etcdserverpb::{request_op::Request, response_op::Response};
use keelson_proto::mvccpb::KeyValue;
use std::sync::Arc;

/// Keys looked up while the state is locked once, and records read at once.
pub const SLICE_KEYS_MAX: usize = 1024;

/// The published state in which a read began.
#[derive(Clone, Copy)]
struct Moment {
    revision: i64,
    compacted: i64,
    generation: u64,
}

impl State {
    fn moment(&self) -> Moment {
        Moment {
            revision: self.revision,
            compacted: self.compacted,
            generation: self.generation,
        }
    }
}

/// A read in progress at one revision. While it lives, no compaction takes what it has yet to see.
pub struct Cursor {
    pub(crate) store: Arc<Store>,
    pub(crate) range: KeyRange,
    pub(crate) at: i64,
    /// Of the state that the read began in.
    generation: u64,
    keys_only: bool,
    given: i64,
    /// `None` when all is read.
    pub(crate) from: Option<Bytes>,
    /// What the records of the whole range take in an answer.
    pub bytes: u64,
    /// The store's revision when the read began.
    pub revision: i64,
    /// Keys in the whole range at the revision read.
    pub count: i64,
}

impl Drop for Cursor {
    fn drop(&mut self) {
        self.store.pins.remove(self.at);
    }
}

impl Cursor {
    /// Looks into the index as it is now, which still knows what there is at the revision read.
    pub(crate) fn look<T>(&self, find: impl FnOnce(&KeyIndex) -> T) -> Result<(Arc<Db>, T), Error> {
        let state = self.store.state.read();
        if state.generation != self.generation && self.at < state.compacted {
            return Err(Error::Compacted);
        }
        let found = find(&state.index);
        Ok((self.store.db.load_full(), found))
    }

    /// Whether everything has been read.
    pub fn is_done(&self) -> bool {
        self.from.is_none()
    }

    /// The revision read at.
    pub fn at(&self) -> i64 {
        self.at
    }

    /// Up to `max` further results, ascending. If another state was installed since, it reads on in that one, which
    /// gives the same answers at the same revision, unless that is compacted there.
    pub fn next(&mut self, max: usize) -> Result<Vec<KeyValue>, ReadError> {
        loop {
            let slice = self.slice(max)?;
            self.given += slice.len() as i64;
            // Only deleted keys may follow.
            self.from.take_if(|_| self.given >= self.count);
            if !slice.is_empty() || self.is_done() || max == 0 {
                return Ok(slice);
            }
        }
    }

    fn take(&mut self, max: usize) -> Result<Vec<KeyValue>, ReadError> {
        let mut kvs = self.next(max)?;
        while !self.is_done() && kvs.len() < max {
            kvs.extend(self.next(max - kvs.len())?);
        }
        Ok(kvs)
    }

    /// The whole answer to the request that it was made for.
    pub fn answer(mut self, request: &pb::RangeRequest) -> Result<pb::RangeResponse, ReadError> {
        let kvs = self.take(range::keys_to_read(request))?;
        Ok(range::assemble(request, kvs, self.count, self.revision))
    }

    fn slice(&mut self, max: usize) -> Result<Vec<KeyValue>, ReadError> {
        let Some(from) = self.from.take() else {
            return Ok(Vec::new());
        };
        let max = max.min(SLICE_KEYS_MAX);
        let (db, slice) = self.look(|index| range::find(index, &self.range, &from, self.at, self.keys_only, max))?;
        self.from = slice.next;
        let versions: Vec<Version> = slice
            .found
            .iter()
            .filter_map(|f| match f {
                Found::Record(version) => Some(*version),
                Found::Key(_) => None,
            })
            .collect();
        let mut records = db.data_many(&versions)?.into_iter();
        slice
            .found
            .into_iter()
            .map(|found| match found {
                Found::Key(kv) => Ok(kv),
                Found::Record(version) => {
                    let record = records.next().flatten().ok_or_else(|| db.missing(version))?;
                    let mut kv = decode_record(record)?;
                    if seeded!(NewestForOldRevision)
                        && let (_, Some(newest)) = self.look(|index| index.get(&kv.key).map(Entry::latest))?
                        && let Some(record) = db.value_cache().get(newest.rev)
                    {
                        kv = decode_record(record.into())?;
                    }
                    if self.keys_only {
                        kv.value = Bytes::new();
                        kv.lease = 0;
                    }
                    Ok(kv)
                }
            })
            .collect()
    }
}

pub(crate) fn missing(version: Version) -> StorageError {
    StorageError(format!(
        "the record of revision {}.{} is missing",
        version.rev.main, version.rev.sub
    ))
}

/// Refused, or failed: [`Store::range`] and its kin.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Refused(#[from] Error),
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl Store {
    /// Begins a read of the range that the request names, at the revision that it names.
    pub fn cursor(self: &Arc<Self>, request: &pb::RangeRequest) -> Result<Cursor, Error> {
        self.counters.count_range();
        self.cursor_in(None, request)
    }

    fn cursor_in(self: &Arc<Self>, moment: Option<Moment>, request: &pb::RangeRequest) -> Result<Cursor, Error> {
        let mut cursor = self.open_cursor(
            moment,
            range::range_of(request),
            request.revision,
            range::is_keys_from_index(request),
        )?;
        cursor.from.take_if(|_| request.count_only);
        Ok(cursor)
    }

    /// The caller has pinned the compacted revision of a `moment` that it gives.
    fn open_cursor(
        self: &Arc<Self>,
        moment: Option<Moment>,
        range: KeyRange,
        asked: i64,
        keys_only: bool,
    ) -> Result<Cursor, Error> {
        let state = self.state.read();
        let Moment {
            revision,
            compacted,
            generation,
        } = moment.unwrap_or_else(|| state.moment());
        let at = range::resolve_revision(asked, revision, compacted)?;
        let known = self.known_weight(&state, &range, at);
        self.pins.add(at);
        drop(state);
        let mut cursor = Cursor {
            from: None,
            store: self.clone(),
            at,
            generation,
            keys_only,
            given: 0,
            revision,
            count: 0,
            bytes: 0,
            range,
        };
        let (mut weight, mut next) = (known.unwrap_or_default(), known.is_none().then(Bytes::new));
        while let Some(from) = next {
            (_, next) = cursor.look(|index| range::weigh(index, &cursor.range, &from, at, &mut weight))?;
        }
        (cursor.count, cursor.bytes, cursor.from) =
            (weight.keys as i64, weight.bytes, (weight.keys > 0).then(Bytes::new));
        Ok(cursor)
    }

    /// Keys of a range at a revision, and what they take in an answer; `None` where a walk over them is needed or cheaper.
    fn known_weight(&self, state: &State, range: &KeyRange, at: i64) -> Option<Weight> {
        let now = state.index.weight(range);
        if now.entries == 0 && at >= state.compacted {
            return Some(now);
        }
        let unpublished = state.unpublished.as_ref()?;
        if at == state.revision && unpublished.is_empty() {
            return Some(now);
        }
        if range.end == End::Single || (state.revision - at) as u64 > now.entries.max(SLICE_KEYS_MAX as u64) {
            return None;
        }
        let published = self.ring.since(at, usize::MAX)?;
        let changed = published
            .iter()
            .flat_map(|revision| &revision.events)
            .map(|e| &e.kv.key);
        Some(range::weight_before(
            &state.index,
            range,
            at,
            now,
            changed.chain(unpublished),
        ))
    }

    /// The revision, and the encoded record of the key if it exists. This pins nothing, so readers share no lock that
    /// excludes. `None`: the request asks for more, or a compaction has come between; take a [`Cursor`].
    pub fn point(&self, request: &pb::RangeRequest) -> Result<Option<(i64, Option<Bytes>)>, ReadError> {
        if !request.range_end.is_empty()
            || request.keys_only
            || request.count_only
            || range::has_revision_filters(request)
        {
            return Ok(None);
        }
        let state = self.state.read();
        let at = range::resolve_revision(request.revision, state.revision, state.compacted)?;
        let at = if seeded!(ReadSeesUnpublished) && request.revision == 0 {
            i64::MAX
        } else {
            at
        };
        let entry = state.index.get(&request.key);
        let version = entry.and_then(|entry| entry.at(at)).filter(|v| !v.tombstone);
        let is_newest = version == entry.map(Entry::latest);
        let (revision, db) = (state.revision, self.db.load());
        drop(state);
        self.counters.count_range();
        let record = match version {
            None => return Ok(Some((revision, None))),
            Some(version) if is_newest => db.newest_data(version)?,
            Some(version) => db.data(version)?,
        };
        Ok(record.map(|record| (revision, Some(record))))
    }

    /// A whole read at once. For large ranges, take a [`Cursor`] and give way between its slices.
    pub fn range(self: &Arc<Self>, request: &pb::RangeRequest) -> Result<pb::RangeResponse, ReadError> {
        self.cursor(request)?.answer(request)
    }

    /// A transaction for which [`crate::txn::is_readonly`] holds, at the current revision. Apply goes on meanwhile.
    pub fn txn_read(self: &Arc<Self>, request: &pb::TxnRequest) -> Result<pb::TxnResponse, ReadError> {
        let state = self.state.read();
        let (moment, _pin) = (state.moment(), self.pin(state.compacted.max(0)));
        drop(state);
        self.counters.count_read_txn();
        let current = |range: &KeyRange, keys_only| {
            self.open_cursor(Some(moment), range.clone(), 0, keys_only)?
                .take(usize::MAX)
        };
        let succeeded = compare::all_hold(&current, &request.compare)?;
        let mut responses = Vec::new();
        for op in if succeeded { &request.success } else { &request.failure } {
            let Some(Request::RequestRange(r)) = &op.request else {
                return Err(Error::Malformed.into());
            };
            range::check_in_txn(r.revision, moment.revision, moment.compacted)?;
            let response = Some(Response::ResponseRange(self.cursor_in(Some(moment), r)?.answer(r)?));
            responses.push(pb::ResponseOp { response });
        }
        Ok(pb::TxnResponse {
            header: header(moment.revision),
            succeeded,
            responses,
        })
    }
}
