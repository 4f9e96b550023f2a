//! The end mark is a small file outside the log's directory that records how far the log is durable.
//!
//! A log that was cut looks like one that a crash has interrupted. The mark tells them apart: it is written only after
//! the log's sync, so a log that ends before the mark has lost durable data. The mark names a position in the files,
//! which only grows, and not just an index, which Raft's truncation can lower. It therefore stays true if a version
//! that does not know it continues the log.
//!
//! The file has two equal copies, each in its own sector. A copy consists of little-endian 64-bit words: the magic
//! number, the cluster and member ids, the position (3 words), the last entry (3), the last lost entry (3), the vote
//! (3), and the voters, padded with zeros. Its last word is a CRC-32. The first word of an optional value is 0 if the
//! value is absent.

use crate::{Disk, EntryId, Error, Options, Vote, folder};
use bytes::Buf;
use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::sync::Arc;

const MAGIC: u64 = u64::from_le_bytes(*b"KEELEND1");
const COPY_BYTES: usize = 512;
const WORD_BYTES: usize = 8;
const CHECKED_BYTES: usize = COPY_BYTES - WORD_BYTES;
/// The number of voters that fit into a copy. A larger group is recorded as unknown.
const VOTERS_MAX: usize = 48;

/// A position in the log's files. The default is before every segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    pub segment: u64,
    /// The segment's salt, which distinguishes it from another file with the same number.
    pub salt: u32,
    pub offset: u64,
}

/// The content of the end mark.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct EndMark {
    /// Everything before this position is durable.
    pub position: Position,
    /// The last entry of the log at that position.
    pub last: Option<EntryId>,
    /// The last entry that the log had before it lost its end. It is set until the member has recovered.
    pub lost: Option<EntryId>,
    pub vote: Option<Vote>,
    /// The voters of the group. They are kept here because the entries that name them may be among the lost ones.
    pub voters: Vec<u64>,
}

impl EndMark {
    /// Reads this member's mark. It returns `None` if there is none, or if both copies are damaged.
    pub(crate) fn read(options: &Options) -> Result<Option<EndMark>, Error> {
        let Some(path) = &options.end_mark else {
            return Ok(None);
        };
        let mut bytes = Vec::new();
        match File::open(path).and_then(|file| file.take(2 * COPY_BYTES as u64).read_to_end(&mut bytes)) {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(Error::io(format!("read {}", path.display()), error)),
        }
        let owner = [options.cluster_id, options.node_id];
        let mark = bytes
            .chunks_exact(COPY_BYTES)
            .find_map(|copy| Self::decode(copy, owner));
        if mark.is_none() {
            tracing::warn!(file = %path.display(), "the end mark is damaged or another member's, and is written again");
        }
        Ok(mark)
    }

    fn encode(&self, owner: [u64; 2]) -> [u8; COPY_BYTES] {
        let entry_words = |entry: Option<EntryId>| entry.map_or([0; 3], |id| [1, id.term, id.index]);
        let groups = [
            [MAGIC, owner[0], owner[1]],
            [self.position.segment, self.position.salt.into(), self.position.offset],
            entry_words(self.last),
            entry_words(self.lost),
            self.vote
                .map_or([0; 3], |vote| [1 + u64::from(vote.committed), vote.term, vote.node]),
        ];
        let voters = if self.voters.len() <= VOTERS_MAX {
            &self.voters[..]
        } else {
            &[]
        };
        let mut copy = [0; COPY_BYTES];
        for (place, word) in copy
            .chunks_exact_mut(WORD_BYTES)
            .zip(groups.as_flattened().iter().chain(voters))
        {
            place.copy_from_slice(&word.to_le_bytes());
        }
        let checksum = u64::from(crc32fast::hash(&copy[..CHECKED_BYTES]));
        copy[CHECKED_BYTES..].copy_from_slice(&checksum.to_le_bytes());
        copy
    }

    fn decode(copy: &[u8], owner: [u64; 2]) -> Option<EndMark> {
        let (mut words, checksum) = copy.split_at_checked(CHECKED_BYTES)?;
        if checksum != u64::from(crc32fast::hash(words)).to_le_bytes() {
            return None;
        }
        let mut next_group = || -> [u64; 3] { std::array::from_fn(|_| words.get_u64_le()) };
        if next_group() != [MAGIC, owner[0], owner[1]] {
            return None;
        }
        let entry = |[presence, term, index]: [u64; 3]| (presence != 0).then_some(EntryId { term, index });
        let [segment, salt, offset] = next_group();
        let last = entry(next_group());
        let lost = entry(next_group());
        let [presence, term, node] = next_group();
        Some(EndMark {
            position: Position {
                segment,
                salt: salt.try_into().ok()?,
                offset,
            },
            last,
            lost,
            vote: (presence != 0).then_some(Vote {
                term,
                node,
                committed: presence == 2,
            }),
            voters: std::iter::from_fn(|| words.try_get_u64_le().ok())
                .take_while(|id| *id != 0)
                .collect(),
        })
    }
}

/// Returns the ids of the cluster and the member, if the end mark and the log's newest segment agree on them.
pub fn owner_of(log_directory: &std::path::Path, end_mark: &std::path::Path) -> Option<(u64, u64)> {
    let mut copy = [0; COPY_BYTES];
    File::open(end_mark).ok()?.read_exact(&mut copy).ok()?;
    let mut words = &copy[WORD_BYTES..];
    let options = Options {
        cluster_id: words.get_u64_le(),
        node_id: words.get_u64_le(),
        ..Options::new(log_directory)
    };
    let newest = crate::segment::list(log_directory).ok()?.segments.pop()?;
    crate::inspect::open_segment(&options, newest)
        .ok()
        .map(|_| (options.cluster_id, options.node_id))
}

/// The open end mark. Changes of `mark` reach the file with the next [`EndMarkWriter::write`].
pub(crate) struct EndMarkWriter {
    pub mark: EndMark,
    /// Whether the next write must be synced.
    pub needs_sync: bool,
    /// This is `None` for a log that keeps no mark.
    file: Option<(File, PathBuf)>,
    owner: [u64; 2],
    disk: Arc<dyn Disk>,
}

impl EndMarkWriter {
    /// Opens or creates the file, and does not write to it yet.
    pub(crate) fn open(options: &Options, mark: EndMark) -> Result<Self, Error> {
        let open = |path: &PathBuf| {
            let is_new = !path.exists();
            let file = OpenOptions::new()
                .create(true)
                .truncate(false)
                .read(true)
                .write(true)
                .mode(0o600)
                .open(path)?;
            if is_new && let Some(directory) = std::path::absolute(path)?.parent() {
                folder::sync_dir(directory)?;
            }
            io::Result::Ok((file, path.clone()))
        };
        let file = match &options.end_mark {
            Some(path) => Some(open(path).map_err(|error| Error::io(format!("open {}", path.display()), error))?),
            None => None,
        };
        Ok(EndMarkWriter {
            mark,
            needs_sync: true,
            file,
            owner: [options.cluster_id, options.node_id],
            disk: options.disk.clone(),
        })
    }

    /// Records a vote. A member that forgot one could vote twice in a term, so a new vote is synced.
    pub(crate) fn set_vote(&mut self, vote: Vote) {
        let previous = self.mark.vote.replace(vote);
        self.needs_sync |= previous.is_none_or(|previous| (previous.term, previous.node) != (vote.term, vote.node));
    }

    /// Writes the mark. The log must be durable up to `position`.
    pub(crate) fn write(&mut self, position: Position) -> Result<(), Error> {
        let needs_sync = std::mem::take(&mut self.needs_sync) || position.segment != self.mark.position.segment;
        self.mark.position = position;
        let Some((file, path)) = &self.file else {
            return Ok(());
        };
        let copies = [self.mark.encode(self.owner); 2];
        let written = self.disk.write_end_mark(file, copies.as_flattened(), needs_sync);
        written.map_err(|error| Error::io(format!("write {}", path.display()), error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_survives_any_damaged_byte_and_belongs_to_one_member() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log-end");
        let mut options = Options::new(directory.path());
        options.end_mark = Some(path.clone());
        let mark = EndMark {
            position: Position {
                segment: 3,
                salt: 77,
                offset: 4096,
            },
            last: Some(EntryId { term: 2, index: 90 }),
            lost: Some(EntryId { term: 4, index: 120 }),
            vote: Some(Vote {
                term: 5,
                node: 6,
                committed: true,
            }),
            voters: (1..=VOTERS_MAX as u64).collect(),
        };
        EndMarkWriter::open(&options, mark.clone())
            .unwrap()
            .write(mark.position)
            .unwrap();
        let intact = std::fs::read(&path).unwrap();
        for offset in 0..intact.len() {
            let mut damaged = intact.clone();
            damaged[offset] ^= 1;
            std::fs::write(&path, damaged).unwrap();
            assert_eq!(
                EndMark::read(&options).unwrap().as_ref(),
                Some(&mark),
                "offset {offset}"
            );
        }
        options.node_id += 1;
        assert_eq!(EndMark::read(&options).unwrap(), None);
    }
}
