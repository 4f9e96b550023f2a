//! The log as memory knows it: where every entry is, the tail of entries themselves, the vote, the purge point.
use crate::{Entry, EntryId, Error, State, Vote, segment::SegmentFile};
use std::collections::{BTreeMap, VecDeque};

/// What an entry in the tail weighs beyond its payload, roughly, in bytes.
const TAIL_ENTRY_OVERHEAD_BYTES: usize = 64;

/// Where an entry's frame is. Eight bytes, because there is one for every entry of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Slot {
    /// Low 32 bits of the segment's id: a log of 2^32 segments is out of reach.
    pub segment: u32,
    pub offset: u32,
}

#[derive(Debug)]
struct TailEntry {
    /// The job that writes it; durable once that job is.
    job: u64,
    entry: Entry,
}

#[derive(Debug)]
pub(crate) struct SegmentInfo {
    pub file: SegmentFile,
    /// No entry after this one is here, unless it is durably truncated. The segment may go when this one is purged.
    pub max_index: Option<u64>,
}

/// Invariant: `slots` has one place for every entry `first..first + slots.len()`; `tail` is a suffix of them.
#[derive(Debug, Default)]
pub(crate) struct Log {
    first: u64,
    slots: VecDeque<Slot>,
    tail: VecDeque<TailEntry>,
    tail_bytes: usize,
    tail_bytes_max: usize,
    /// The newest entry, if any is present.
    last: Option<EntryId>,
    purged: Option<EntryId>,
    /// The newest entry that is known to be committed; it is present, or was.
    committed: Option<EntryId>,
    vote: Option<Vote>,
    /// The last job that is durable.
    durable_job: u64,
    pub(crate) segments: BTreeMap<u64, SegmentInfo>,
    /// The term of each run of entries, by the index at which the run begins.
    terms: BTreeMap<u64, u64>,
    /// The entries whose frames are unreadable, by index, each with another member's copy once that has arrived.
    pub(crate) damaged_entries: BTreeMap<u64, Option<Entry>>,
}

fn weight(entry: &Entry) -> usize {
    entry.payload.len() + TAIL_ENTRY_OVERHEAD_BYTES
}

impl Log {
    pub(crate) fn new(tail_bytes_max: usize) -> Self {
        Log {
            tail_bytes_max,
            ..Log::default()
        }
    }

    pub(crate) fn state(&self) -> State {
        State {
            first: (!self.slots.is_empty()).then_some(self.first),
            last: self.last.or(self.purged),
            purged: self.purged,
            committed: self
                .committed
                .filter(|c| self.purged.is_none_or(|p| p.index < c.index))
                .or(self.purged),
            vote: self.vote,
        }
    }

    pub(crate) fn tail_bytes(&self) -> usize {
        self.tail_bytes
    }

    fn end(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    fn tail_first(&self) -> u64 {
        self.end() - self.tail.len() as u64
    }

    pub(crate) fn set_vote(&mut self, vote: Vote) {
        self.vote = Some(vote);
    }

    /// Takes only what is news, and what the log holds. Returns whether it was taken.
    pub(crate) fn set_committed(&mut self, id: EntryId) -> bool {
        let is_news = self.committed.is_none_or(|c| c.index < id.index);
        let is_here = self.last.or(self.purged).is_some_and(|last| last.index >= id.index);
        if is_news && is_here {
            self.committed = Some(id);
        }
        is_news && is_here
    }

    /// The newest entry that is committed and that the files hold once everything up to `job` is written. A mark must not
    /// name what is still on its way: after a crash other entries, never committed, could stand in its place.
    pub(crate) fn committed_among(&self, job: u64) -> Option<EntryId> {
        let committed = self.committed?;
        let Some(at) = committed.index.checked_sub(self.tail_first()) else {
            return Some(committed);
        };
        let written = self.tail.partition_point(|t| t.job <= job);
        if (at as usize) < written {
            return Some(committed);
        }
        let newest = written.checked_sub(1).and_then(|at| self.tail.get(at));
        newest.map(|t| t.entry.id)
    }

    /// The only index that may follow, or `None` if any may.
    fn next_index(&self) -> Option<u64> {
        self.last.or(self.purged).map(|l| l.index + 1)
    }

    pub(crate) fn check_next(&self, index: u64) -> Result<(), Error> {
        match self.next_index() {
            Some(next) if next != index => Err(Error::Misuse(format!("entry {index} where {next} must follow"))),
            _ => Ok(()),
        }
    }

    /// The rule while segments are read back. The segments before the first that is left went because a purge point
    /// further on covers them, so an empty log may start anywhere; where it must start is known at the end.
    pub(crate) fn check_replayed(&self, index: u64) -> Result<(), Error> {
        match self.last {
            Some(_) => self.check_next(index),
            None if self.purged.is_some_and(|p| p.index >= index) => self.check_next(index),
            None => Ok(()),
        }
    }

    pub(crate) fn check_append(&self, entries: &[Entry]) -> Result<(), Error> {
        let Some(first) = entries.first() else { return Ok(()) };
        self.check_next(first.id.index)?;
        for (e, index) in entries.iter().zip(first.id.index..) {
            if e.id.index != index {
                return Err(Error::Misuse(format!("entry {} where {index} must follow", e.id.index)));
            }
        }
        Ok(())
    }

    /// Takes an entry whose place is known (recovery) or not yet (append).
    pub(crate) fn push(&mut self, id: EntryId, slot: Slot) {
        if self.slots.is_empty() {
            self.first = id.index;
            self.terms.clear();
        }
        if self.last.is_none_or(|last| last.term != id.term) {
            self.terms.insert(id.index, id.term);
        }
        debug_assert_eq!(self.end(), id.index);
        self.slots.push_back(slot);
        self.last = Some(id);
    }

    /// Returns the id of an entry that is present, even if it is damaged, or of the last purged one.
    pub(crate) fn id_at(&self, index: u64) -> Option<EntryId> {
        if !(self.first..self.end()).contains(&index) {
            return self.purged.filter(|purged| purged.index == index);
        }
        self.terms
            .range(..=index)
            .next_back()
            .map(|(_, &term)| EntryId { term, index })
    }

    /// Returns the first entry after `index` that is damaged and has no copy yet.
    pub(crate) fn first_missing_after(&self, index: u64) -> Option<u64> {
        self.damaged_entries
            .range(index.saturating_add(1)..)
            .find(|(_, copy)| copy.is_none())
            .map(|(index, _)| *index)
    }

    /// Returns the last entry whose frame begins before this place in the files.
    pub(crate) fn last_before(&self, place: Slot) -> Option<u64> {
        // An entry that is not written yet has the default place.
        let count = self
            .slots
            .partition_point(|slot| *slot != Slot::default() && *slot < place);
        (count > 0).then(|| self.first + count as u64 - 1)
    }

    pub(crate) fn push_with_payload(&mut self, entry: Entry, job: u64) {
        self.push(entry.id, Slot::default());
        self.tail_bytes += weight(&entry);
        self.tail.push_back(TailEntry { job, entry });
    }

    /// Drops entries above `keep` (all for `None`).
    pub(crate) fn truncate_after(&mut self, keep: Option<EntryId>) -> Result<(), Error> {
        let end = keep.map_or(self.first, |k| k.index.saturating_add(1));
        if let (Some(k), Some(p)) = (keep, self.purged)
            && k.index < p.index
        {
            return Err(Error::Misuse(format!(
                "truncation to {} below the purge point {}",
                k.index, p.index
            )));
        }
        if end >= self.end() {
            return Ok(());
        }
        self.slots.truncate(end.saturating_sub(self.first) as usize);
        self.terms.split_off(&end);
        self.damaged_entries.split_off(&end);
        while self.tail.back().is_some_and(|t| t.entry.id.index >= end) {
            if let Some(t) = self.tail.pop_back() {
                self.tail_bytes -= weight(&t.entry);
            }
        }
        self.last = if self.slots.is_empty() { None } else { keep };
        if self.committed.is_some_and(|c| c.index >= end) {
            self.committed = keep;
        }
        Ok(())
    }

    /// Drops entries up to `upto`, which may lie beyond the last.
    pub(crate) fn purge(&mut self, upto: EntryId) {
        if self.purged.is_some_and(|p| p.index >= upto.index) {
            return;
        }
        self.purged = Some(upto);
        let gone = (upto.index + 1).saturating_sub(self.first).min(self.slots.len() as u64);
        self.slots.drain(..gone as usize);
        self.first += gone;
        self.damaged_entries = self.damaged_entries.split_off(&self.first);
        while self.terms.keys().nth(1).is_some_and(|second| *second <= self.first) {
            self.terms.pop_first();
        }
        if self.slots.is_empty() {
            self.last = None;
        }
        while self.tail.len() > self.slots.len() {
            if let Some(t) = self.tail.pop_front() {
                self.tail_bytes -= weight(&t.entry);
            }
        }
        // A long queue of places that is nearly empty gives its memory back.
        if self.slots.capacity() > 4096 && self.slots.len() < self.slots.capacity() / 4 {
            self.slots.shrink_to(self.slots.len() * 2);
        }
    }

    /// The writer has put entry `index` of job `job` there. A truncation since may have replaced or dropped it.
    pub(crate) fn placed(&mut self, job: u64, index: u64, slot: Slot) {
        let Some(at) = index.checked_sub(self.tail_first()) else {
            return;
        };
        if self
            .tail
            .get(at as usize)
            .is_some_and(|t| t.job == job && t.entry.id.index == index)
            && let Some(s) = self.slots.get_mut((index - self.first) as usize)
        {
            *s = slot;
        }
    }

    /// Everything up to `job` is durable: the oldest of the tail may leave memory.
    pub(crate) fn shrink_tail(&mut self, durable_job: u64) {
        self.durable_job = durable_job;
        while self.tail_bytes > self.tail_bytes_max && self.tail.front().is_some_and(|t| t.job <= durable_job) {
            if let Some(t) = self.tail.pop_front() {
                self.tail_bytes -= weight(&t.entry);
            }
        }
    }

    /// What has left the tail, or was never in it, is durable.
    pub(crate) fn is_durable(&self, index: u64) -> bool {
        let in_tail = index
            .checked_sub(self.tail_first())
            .and_then(|at| self.tail.get(at as usize));
        in_tail.is_none_or(|t| t.job <= self.durable_job)
    }

    /// Entries of `[lo, hi)` from the tail, up to `bytes_max` but at least one.
    pub(crate) fn read_tail(&self, lo: u64, hi: u64, bytes_max: usize, out: &mut Vec<Entry>) {
        let mut bytes: usize = out.iter().map(|e| e.payload.len()).sum();
        let Some(skip) = lo.checked_sub(self.tail_first()) else {
            return;
        };
        for t in self.tail.iter().skip(skip as usize) {
            if t.entry.id.index >= hi || (bytes >= bytes_max && !out.is_empty()) {
                return;
            }
            bytes += t.entry.payload.len();
            out.push(t.entry.clone());
        }
    }

    /// The part of `[lo, hi)` that is present.
    pub(crate) fn clip(&self, lo: u64, hi: u64) -> (u64, u64) {
        (lo.max(self.first), hi.min(self.end()))
    }

    pub(crate) fn is_in_tail(&self, index: u64) -> bool {
        index >= self.tail_first() && index < self.end()
    }

    /// Places of entries from `lo` on that are not in the tail, `count_max` at most.
    pub(crate) fn slots_from(&self, lo: u64, hi: u64, count_max: usize) -> Vec<Slot> {
        let hi = hi.min(self.tail_first());
        let Some(skip) = lo.checked_sub(self.first) else {
            return Vec::new();
        };
        let count = (hi.saturating_sub(lo) as usize).min(count_max);
        self.slots.iter().skip(skip as usize).take(count).copied().collect()
    }

    pub(crate) fn segment(&self, low_id: u32) -> Option<SegmentFile> {
        self.segments
            .iter()
            .rev()
            .find(|(id, _)| **id as u32 == low_id)
            .map(|(_, s)| s.file.clone())
    }

    /// Records that the files hold a truncation, so that the entries after it no longer keep their segments.
    pub(crate) fn release_truncated(&mut self, keep: Option<EntryId>) {
        for segment in self.segments.values_mut() {
            segment.max_index = segment.max_index.min(keep.map(|id| id.index));
        }
    }

    /// Oldest segments that hold nothing above the purge point; never the newest.
    pub(crate) fn take_unused_segments(&mut self, purged: EntryId) -> Vec<(u64, SegmentInfo)> {
        let mut out = Vec::new();
        while self.segments.len() > 1 {
            let Some(oldest) = self.segments.first_entry() else {
                break;
            };
            if oldest.get().max_index.is_some_and(|m| m > purged.index) {
                break;
            }
            out.push(oldest.remove_entry());
        }
        out
    }
}
