//! Replaces damaged entries with other members' copies.
//!
//! A copy is kept in memory, and the damaged file is not changed. The repair is complete when a purge has passed the
//! entry, which sets the file aside. A start before that finds the same damage again.

use crate::wal::Op;
use crate::{Callback, Entry, EntryId, Error, Wal};

impl Wal {
    /// Returns the id of an entry, even if it is damaged, or of the last purged one.
    pub fn id_at(&self, index: u64) -> Option<EntryId> {
        self.shared.lock().log.id_at(index)
    }

    /// Returns the first entry that is known to be damaged and has no copy yet.
    pub fn first_missing_entry(&self) -> Option<u64> {
        self.shared.lock().log.first_missing_after(0)
    }

    /// Takes a copy of a damaged entry. It ignores any other entry, such as one of another term at the same index.
    pub fn supply(&self, copy: Entry) {
        let log = &mut self.shared.lock().log;
        if (log.id_at(copy.id.index) == Some(copy.id) || seeded!(RepairIgnoresTerm))
            && let Some(place) = log.damaged_entries.get_mut(&copy.id.index)
        {
            *place = Some(copy);
        }
    }

    /// Records that the log is about to lose its end. Wait for `done` before truncating acknowledged entries.
    pub fn begin_recovery(&self, done: Callback) -> Result<(), Error> {
        self.enqueue(Op::BeginRecovery, done)
    }

    /// Records that reading an entry has failed, and returns the error for the reader.
    pub(crate) fn note_damaged_entry(&self, index: u64, cause: &Error) -> Error {
        let mut inner = self.shared.lock();
        // The entry may have been purged or replaced during the read.
        if let Some(slot) = inner.log.slots_from(index, index + 1, 1).first() {
            inner.log.damaged_entries.entry(index).or_default();
            inner
                .damaged_segments
                .entry(slot.segment.into())
                .or_insert_with(|| cause.without_remedy());
        }
        Error::DamagedEntry { index }
    }
}
