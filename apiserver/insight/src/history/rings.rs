//! The blocks in the datastore. They form five rings, so that what is frequent does not push out what is rare.
//!
//! A key is `/registry/keelson-journal/RING/TIME-RANDOM`. The time is inverted, so the newest block comes first.

use super::Journal;
use super::block::{self, Block};
use super::entry::{CONTROLLER, EDIT, EVENT, STATUS};
use super::shares::{self, Share};
use bytes::Bytes;
use jiff::Timestamp;
use keelson_storage::{Error, KeyValue, Revision, Storage, keys};
use prost::Message;
use std::collections::BTreeMap;

pub const ROOT: &str = "/registry/keelson-journal/";
pub const AGE_MICROS_MAX: i64 = 30 * 24 * 3600 * 1_000_000;
/// The number of blocks in one read. Each may have a megabyte.
const PAGE_BLOCKS: u64 = 8;
/// The number of blocks that a trim changes at once.
const CHANGES_AT_ONCE: usize = 16;
/// What a block takes beside its value.
const KEY_BYTES: usize = 128;

pub struct Ring {
    pub name: &'static str,
    /// Its share of the journal.
    sixteenths: usize,
    pub classes: &'static [u32],
}

pub const EDITS: usize = 0;
/// The edits of a tenant that has used up its share of [`EDITS`].
pub const BULK: usize = 1;
/// The ends of pods once more, without content. They must last as long as the pods' logs, to confirm those.
pub const PLACEMENTS: usize = 4;
pub static RINGS: [Ring; 5] = [
    Ring {
        name: "edits",
        sixteenths: 6,
        classes: &[EDIT],
    },
    Ring {
        name: "bulk-edits",
        sixteenths: 2,
        classes: &[EDIT],
    },
    Ring {
        name: "activity",
        sixteenths: 5,
        classes: &[CONTROLLER, STATUS],
    },
    Ring {
        name: "events",
        sixteenths: 2,
        classes: &[EVENT],
    },
    Ring {
        name: "placements",
        sixteenths: 1,
        classes: &[],
    },
];

/// Reads the blocks of a ring, the newest first.
pub struct Cursor<'a> {
    storage: &'a dyn Storage,
    start: Vec<u8>,
    end: Vec<u8>,
    page: std::vec::IntoIter<KeyValue>,
}

impl Cursor<'_> {
    /// Returns the size of the blocks that it has read ahead.
    pub fn held_bytes(&self) -> usize {
        self.page.as_slice().iter().map(|kv| kv.value.len()).sum()
    }

    /// A block, after the time of its newest entry.
    pub async fn next(&mut self) -> Result<Option<(i64, KeyValue)>, Error> {
        if self.page.len() == 0 && self.start < self.end {
            self.page = self
                .storage
                .list(&self.start, &self.end, PAGE_BLOCKS, 0)
                .await?
                .items
                .into_iter();
        }
        Ok(self.page.next().map(|kv| {
            self.start = [&kv.key[..], &[0]].concat();
            let key = String::from_utf8_lossy(&kv.key);
            let inverted = key
                .rsplit(['/', '-'])
                .nth(1)
                .and_then(|time| i64::from_str_radix(time, 16).ok());
            (inverted.map_or(0, |inverted| i64::MAX - inverted), kv)
        }))
    }
}

/// The room that a block takes.
pub fn size_bytes(block: &Bytes) -> usize {
    block.len() + KEY_BYTES
}

impl Ring {
    pub fn bytes_max(&self, journal: &Journal) -> usize {
        journal.bytes_max / 16 * self.sixteenths
    }

    fn prefix(&self, micros: i64) -> String {
        format!("{ROOT}{}/{:016x}", self.name, i64::MAX - micros.max(0))
    }

    /// A new key for a block whose newest entry has this time.
    pub fn key(&self, micros: i64) -> String {
        format!("{}-{:08x}", self.prefix(micros), rand::random::<u32>())
    }

    /// The blocks whose newest entries are between these times.
    pub fn blocks<'a>(&self, journal: &'a Journal, since: i64, until: i64) -> Cursor<'a> {
        Cursor {
            storage: &*journal.storage,
            start: self.prefix(until).into(),
            end: keys::prefix_end(self.prefix(since).as_bytes()),
            page: Default::default(),
        }
    }

    /// Deletes what is too old, and what the largest owners have beyond three quarters of its room. The rest is for what
    /// the servers write until one of them comes here again.
    pub async fn trim(&self, journal: &Journal) -> Result<(), Error> {
        let oldest = Timestamp::now().as_microsecond() - AGE_MICROS_MAX;
        let mut blocks = self.blocks(journal, 0, i64::MAX);
        let mut expired = Vec::new();
        let mut stored = Vec::new();
        while let Some((micros, kv)) = blocks.next().await? {
            let block = StoredBlock::new(micros, kv);
            if micros < oldest {
                expired.push(block);
            } else {
                stored.push(block);
            }
            tokio::task::coop::consume_budget().await;
        }
        stored.reverse();
        let losers = shares::losers(&stored, self.bytes_max(journal) / 4 * 3);
        let mut changes: Vec<_> = stored.into_iter().zip(losers).collect();
        changes.retain(|(_, losers)| !losers.is_empty());
        if changes.is_empty() && expired.is_empty() {
            return Ok(());
        }
        let mut lost_until = BTreeMap::new();
        lost_until.extend(expired.first().map(|block| (None, block.newest)));
        for (block, losers) in &changes {
            lost_until.extend(losers.iter().map(|share| (Some(share.owner), block.newest)));
        }
        journal
            .update_coverage(|coverage| coverage.trimmed(self.name, &lost_until))
            .await?;
        for block in expired {
            let shares = block.shares.iter().map(|(share, _)| *share).collect();
            changes.push((block, shares));
        }
        for some in changes.chunks(CHANGES_AT_ONCE) {
            futures::future::try_join_all(some.iter().map(|(block, losers)| block.remove(journal, losers))).await?;
        }
        Ok(())
    }
}

/// What a trim knows of a block.
struct StoredBlock {
    key: Vec<u8>,
    revision: Revision,
    /// The time of its newest entry.
    newest: Timestamp,
    shares: Vec<(Share, usize)>,
}

impl AsRef<[(Share, usize)]> for StoredBlock {
    fn as_ref(&self) -> &[(Share, usize)] {
        &self.shares
    }
}

impl StoredBlock {
    fn new(micros: i64, kv: KeyValue) -> StoredBlock {
        let size_bytes = size_bytes(&kv.value);
        let shares = Block::decode(kv.value).unwrap_or_default().shares(size_bytes).ok();
        StoredBlock {
            key: kv.key.to_vec(),
            revision: kv.mod_revision,
            newest: Timestamp::from_microsecond(micros).unwrap_or_default(),
            // The blocks that cannot be read are one more owner.
            shares: shares
                .filter(|shares| !shares.is_empty())
                .unwrap_or(vec![(Share { owner: 0, node: None }, size_bytes)]),
        }
    }

    /// Removes the entries of these shares. If another server has changed the block, the next trim sees to it.
    async fn remove(&self, journal: &Journal, losers: &[Share]) -> Result<(), Error> {
        let mut rest = None;
        if losers.len() < self.shares.len()
            && let (Some(kv), _) = journal.storage.get(&self.key).await?
        {
            let losers = losers.to_vec();
            let rewrite = move || block::rewrite(kv.value, |(entry, _)| !losers.contains(&entry.share()));
            let rewritten = tokio::task::spawn_blocking(rewrite).await;
            // A block whose content cannot be read is deleted.
            rest = rewritten
                .map_err(|error| Error::Other(error.to_string()))?
                .unwrap_or(None);
        }
        match rest {
            Some(rest) => journal.storage.put(&self.key, rest, self.revision, 0).await.map(drop),
            None => journal.storage.delete(&self.key, self.revision).await.map(drop),
        }
    }
}
