//! The blocks in the datastore. They form four rings, so that what is frequent does not push out what is rare.
//!
//! A key is `/registry/keelson-journal/RING/TIME-RANDOM`. The time is inverted, so the newest block comes first.

use super::Journal;
use super::block::Block;
use super::entry::{CONTROLLER, EDIT, EVENT, STATUS};
use crate::Result;
use bytes::Bytes;
use jiff::Timestamp;
use keelson_storage::{Error, KeyValue, Storage, keys};
use prost::Message;
use std::collections::BTreeSet;

pub const ROOT: &str = "/registry/keelson-journal/";
pub const AGE_MICROS_MAX: i64 = 30 * 24 * 3600 * 1_000_000;
const PAGE_BLOCKS: u64 = 32;
/// What a block takes beside its value.
const KEY_BYTES: usize = 128;

pub struct Ring {
    pub name: &'static str,
    /// Its share of the journal.
    eighths: usize,
    pub classes: &'static [u32],
}

pub const EDITS: usize = 0;
/// The edits of a tenant that has used up its share of [`EDITS`].
pub const BULK: usize = 1;
pub static RINGS: [Ring; 4] = [
    Ring {
        name: "edits",
        eighths: 3,
        classes: &[EDIT],
    },
    Ring {
        name: "bulk-edits",
        eighths: 1,
        classes: &[EDIT],
    },
    Ring {
        name: "activity",
        eighths: 3,
        classes: &[CONTROLLER, STATUS],
    },
    Ring {
        name: "events",
        eighths: 1,
        classes: &[EVENT],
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
        journal.bytes_max / 8 * self.eighths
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

    /// Deletes what is too old, and what is beyond three quarters of its room. The rest is for what the servers write
    /// until one of them comes here again.
    pub async fn trim(&self, journal: &Journal) -> Result<(), Error> {
        let (mut blocks, mut kept, mut doomed) = (self.blocks(journal, 0, i64::MAX), 0, Vec::new());
        let oldest = Timestamp::now().as_microsecond() - AGE_MICROS_MAX;
        while let Some((micros, kv)) = blocks.next().await? {
            kept += size_bytes(&kv.value);
            if kept > self.bytes_max(journal) / 4 * 3 || micros < oldest {
                doomed.push((micros, kv.key.to_vec(), kv.mod_revision));
            }
        }
        let Some(newest) = doomed
            .first()
            .and_then(|(micros, ..)| Timestamp::from_microsecond(*micros).ok())
        else {
            return Ok(());
        };
        journal
            .update_coverage(|coverage| coverage.trimmed(self.name, newest))
            .await?;
        for some in doomed.chunks(PAGE_BLOCKS as usize) {
            futures::future::try_join_all(
                some.iter()
                    .map(|(_, key, revision)| journal.storage.delete(key, *revision)),
            )
            .await?;
        }
        Ok(())
    }
}

impl Journal {
    /// Where pods have run whose names begin with `name`.
    pub(crate) async fn nodes_of_deleted_pods(
        &self,
        namespace: &str,
        name: &str,
        since: Option<Timestamp>,
    ) -> Result<BTreeSet<String>> {
        // The name of a workload is cut in those of its pods.
        let (mut nodes, stem) = (BTreeSet::new(), name.get(..50).unwrap_or(name));
        self.flush().await;
        for ring in &RINGS[..3] {
            let mut blocks = ring.blocks(self, since.map_or(0, Timestamp::as_microsecond), i64::MAX);
            while let Some((_, kv)) = blocks.next().await? {
                let entries = Block::decode(kv.value)
                    .unwrap_or_default()
                    .entries()
                    .unwrap_or_default()
                    .into_iter();
                nodes.extend(
                    entries
                        .filter(|(entry, _)| entry.namespace == namespace && entry.name.starts_with(stem))
                        .map(|(entry, _)| entry.related),
                );
            }
        }
        nodes.remove("");
        Ok(nodes)
    }
}
