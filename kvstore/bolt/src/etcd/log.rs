//! The log of an etcd (server/storage/wal), read as far as it tells a data folder that `snapshot restore` has just made
//! from one that an etcd has run on.
//!
//! A restore leaves one file: whose data it is, an entry for each member of the new cluster, and a mark that the state
//! covers these entries. An etcd that runs on it appends, and its state is then no longer what its database file says.

use super::contents::Member;
use super::meta::MemberRow;
use crate::Error;
use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use prost::Message;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{BufReader, ErrorKind, Read};
use std::path::{Path, PathBuf};

/// The file that a log begins with: its sequence number and its first index.
const FIRST: &str = "0000000000000000-0000000000000000.wal";
/// A record after the first ones that is longer was not written by a restore, bytes.
const RECORD_BYTES_MAX: u64 = 1 << 20;
/// The length of a record takes the lower 56 bits; above them are the bytes that pad it.
const LENGTH_BITS: u32 = 56;

/// What a log tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Log {
    /// It is what a restore has left.
    Restored(Restored),
    /// An etcd has run on it.
    Used,
}

/// Whose data a restored folder holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restored {
    pub member_id: u64,
    pub cluster_id: u64,
    /// The whole cluster; all of them vote.
    pub members: Vec<Member>,
}

/// A record: a frame of the file (walpb).
#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    /// Of the data of all records up to this one.
    #[prost(uint32, tag = "2")]
    crc: u32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const STATE: i64 = 3;
const SUM: i64 = 4;
const SNAPSHOT: i64 = 5;

#[derive(Clone, PartialEq, Message)]
struct Metadata {
    #[prost(uint64, tag = "1")]
    node_id: u64,
    #[prost(uint64, tag = "2")]
    cluster_id: u64,
}

/// An entry of raft's log (raftpb).
#[derive(Clone, PartialEq, Message)]
struct Entry {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    data: Bytes,
}

const CHANGE_OF_MEMBERS: i32 = 1;

#[derive(Clone, PartialEq, Message)]
struct Change {
    #[prost(int32, tag = "2")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    node_id: u64,
    /// The member, as JSON.
    #[prost(bytes = "bytes", tag = "4")]
    context: Bytes,
}

const ADD_MEMBER: i32 = 0;

#[derive(Clone, PartialEq, Message)]
struct Snapshot {
    #[prost(uint64, tag = "1")]
    index: u64,
}

/// The files of an etcd's log in a folder; none where there is no such folder.
pub fn log_files(dir: &Path) -> Result<Vec<PathBuf>, Error> {
    let entries = match std::fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(e) => return Err(Error::at("read", dir, e)),
    };
    let mut files = Vec::new();
    for entry in entries {
        let entry = entry.map_err(|e| Error::at("read", dir, e))?;
        if is_log_file(&entry.file_name()) {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}

/// Two numbers of 16 hexadecimal digits.
fn is_log_file(name: &OsStr) -> bool {
    let numbers = name.to_str().and_then(|name| name.strip_suffix(".wal"));
    let numbers = numbers.and_then(|numbers| numbers.split_once('-'));
    let is_number = |text: &str| text.len() == 16 && text.bytes().all(|b| b.is_ascii_hexdigit());
    numbers.is_some_and(|(sequence, index)| is_number(sequence) && is_number(index))
}

/// The records of one file, their checksums checked.
struct Records {
    path: PathBuf,
    file: BufReader<File>,
    /// Bytes that are still to come.
    left: u64,
    sum: Digest,
}

enum Next {
    Record(Record),
    /// No restore writes one of this size.
    Long,
    End,
}

impl Records {
    fn open(path: &Path) -> Result<Records, Error> {
        let file = File::open(path).map_err(|e| Error::at("open", path, e))?;
        let left = file.metadata().map_err(|e| Error::at("read", path, e))?.len();
        Ok(Records {
            path: path.to_owned(),
            file: BufReader::new(file),
            left,
            sum: Digest::new(CrcAlgorithm::Crc32Iscsi),
        })
    }

    fn damaged(&self, why: &str) -> Error {
        Error::damaged(format!("{}: {why}", self.path.display()))
    }

    fn take(&mut self, bytes: &mut [u8]) -> Result<(), Error> {
        let read = self.file.read_exact(bytes);
        read.map_err(|e| Error::at("read", &self.path, e))?;
        self.left = self.left.saturating_sub(bytes.len() as u64);
        Ok(())
    }

    fn next(&mut self) -> Result<Next, Error> {
        let mut frame = [0; 8];
        if self.left < frame.len() as u64 {
            return Ok(Next::End);
        }
        self.take(&mut frame)?;
        let frame = u64::from_le_bytes(frame);
        // What was allocated and not written yet.
        if frame == 0 {
            return Ok(Next::End);
        }
        let length = frame & ((1 << LENGTH_BITS) - 1);
        let is_padded = frame >> 63 == 1;
        let padding = if is_padded { (frame >> LENGTH_BITS) & 7 } else { 0 };
        if length + padding > self.left {
            return Err(self.damaged("a record goes on after its end"));
        }
        if length > RECORD_BYTES_MAX {
            return Ok(Next::Long);
        }
        let mut bytes = vec![0; (length + padding) as usize];
        self.take(&mut bytes)?;
        bytes.truncate(length as usize);
        let record = Record::decode(Bytes::from(bytes)).map_err(|_| self.damaged("a record cannot be read"))?;
        if record.kind != SUM {
            self.sum.update(&record.data);
            if self.sum.finalize() != u64::from(record.crc) {
                return Err(self.damaged("the checksum of a record is wrong"));
            }
        }
        Ok(Next::Record(record))
    }

    fn message<T: Message + Default>(&self, data: Bytes) -> Result<T, Error> {
        T::decode(data).map_err(|_| self.damaged("a record cannot be read"))
    }
}

/// The member that an entry adds; `None`: it is no entry of a restore.
fn added(entry: &Entry, index: u64, records: &Records) -> Result<Option<Member>, Error> {
    if (entry.kind, entry.term, entry.index) != (CHANGE_OF_MEMBERS, 1, index) {
        return Ok(None);
    }
    let change: Change = records.message(entry.data.clone())?;
    if change.kind != ADD_MEMBER {
        return Ok(None);
    }
    let row: MemberRow =
        serde_json::from_slice(&change.context).map_err(|_| records.damaged("a member cannot be read"))?;
    Ok(Some(Member {
        id: change.node_id,
        name: row.name,
        peer_urls: row.peer_urls,
        client_urls: row.client_urls,
        is_learner: row.is_learner,
    }))
}

impl Log {
    /// Reads the log in a folder. One that ends before a restore is done is refused.
    pub fn read(dir: &Path) -> Result<Log, Error> {
        let files = log_files(dir)?;
        let [only] = files.as_slice() else {
            return Ok(Log::Used);
        };
        if only.file_name() != Some(OsStr::new(FIRST)) {
            return Ok(Log::Used);
        }
        let mut records = Records::open(only)?;
        match records.next()? {
            Next::Record(first) if first.kind == SUM => {}
            _ => return Err(records.damaged("it does not begin as a log does")),
        }
        let mut metadata = None;
        let mut members = Vec::new();
        let mut covered = 0;
        loop {
            let record = match records.next()? {
                Next::Record(record) => record,
                Next::Long => return Ok(Log::Used),
                Next::End => break,
            };
            match record.kind {
                METADATA => metadata = Some(records.message::<Metadata>(record.data)?),
                ENTRY => {
                    let entry: Entry = records.message(record.data)?;
                    match added(&entry, members.len() as u64 + 1, &records)? {
                        Some(member) if covered == 0 => members.push(member),
                        _ => return Ok(Log::Used),
                    }
                }
                SNAPSHOT => covered = records.message::<Snapshot>(record.data)?.index,
                STATE => {}
                _ => return Err(records.damaged("a record is of an unknown kind")),
            }
        }
        let unfinished = || {
            Error::Refused(format!(
                "{} ends before a restore is done: it was cut short, or an etcd was started there and never had a leader",
                only.display()
            ))
        };
        let metadata = metadata.ok_or_else(unfinished)?;
        if members.is_empty() || covered != members.len() as u64 {
            return Err(unfinished());
        }
        if members.iter().all(|member| member.id != metadata.node_id) {
            return Err(records.damaged("the member is not one of its cluster"));
        }
        Ok(Log::Restored(Restored {
            member_id: metadata.node_id,
            cluster_id: metadata.cluster_id,
            members,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Made {
        bytes: Vec<u8>,
        sum: Digest,
    }

    impl Made {
        fn new() -> Made {
            let mut made = Made {
                bytes: Vec::new(),
                sum: Digest::new(CrcAlgorithm::Crc32Iscsi),
            };
            made.add(SUM, &Snapshot::default());
            made.add(
                METADATA,
                &Metadata {
                    node_id: 7,
                    cluster_id: 9,
                },
            );
            made.add(SNAPSHOT, &Snapshot::default());
            made
        }

        fn add(&mut self, kind: i64, message: &impl Message) {
            let data = Bytes::from(message.encode_to_vec());
            self.sum.update(&data);
            let crc = if kind == SUM { 0 } else { self.sum.finalize() as u32 };
            let record = Record { kind, crc, data }.encode_to_vec();
            let padding = (8 - record.len() % 8) % 8;
            let mark = if padding > 0 { 0x80 | padding as u64 } else { 0 };
            let frame = record.len() as u64 | mark << LENGTH_BITS;
            self.bytes.extend(frame.to_le_bytes());
            self.bytes.extend(&record);
            self.bytes.resize(self.bytes.len() + padding, 0);
        }

        fn member(&mut self, index: u64, id: u64) {
            let change = Change {
                kind: ADD_MEMBER,
                node_id: id,
                context: format!(r#"{{"id":{id},"peerURLs":["http://h:{id}"],"name":"m{id}"}}"#).into(),
            };
            self.add(
                ENTRY,
                &Entry {
                    kind: CHANGE_OF_MEMBERS,
                    term: 1,
                    index,
                    data: change.encode_to_vec().into(),
                },
            );
        }

        fn restored() -> Made {
            let mut made = Made::new();
            made.member(1, 7);
            made.member(2, 8);
            made.add(SNAPSHOT, &Snapshot { index: 2 });
            made
        }

        fn read(&self) -> Result<Log, Error> {
            let dir = tempfile::tempdir().unwrap();
            // Files are allocated before they are written.
            let mut bytes = self.bytes.clone();
            bytes.resize(bytes.len() + 4096, 0);
            std::fs::write(dir.path().join(FIRST), bytes).unwrap();
            Log::read(dir.path())
        }
    }

    #[test]
    fn a_restored_log_tells_whose_it_is_and_a_used_one_is_known() {
        let made = Made::restored();
        let Log::Restored(found) = made.read().unwrap() else {
            panic!("it was restored")
        };
        assert_eq!((found.member_id, found.cluster_id), (7, 9));
        let names: Vec<_> = found.members.iter().map(|m| (m.id, m.name.as_str())).collect();
        assert_eq!(names, [(7, "m7"), (8, "m8")]);
        // The first thing that a leader writes.
        let mut used = Made::restored();
        used.add(
            ENTRY,
            &Entry {
                term: 2,
                index: 3,
                ..Entry::default()
            },
        );
        assert_eq!(used.read().unwrap(), Log::Used);
        let mut unfinished = Made::new();
        unfinished.member(1, 7);
        assert!(unfinished.read().unwrap_err().to_string().contains("cut short"));
    }

    #[test]
    fn damage_is_no_panic_and_never_another_answer() {
        let made = Made::restored();
        let whole = made.read().unwrap();
        for at in 0..made.bytes.len() {
            let mut bad = Made::new();
            bad.bytes.clone_from(&made.bytes);
            bad.bytes[at] ^= 1 << (at % 8);
            // Bits of the padding and of the first sum mean nothing.
            if let Ok(Log::Restored(found)) = bad.read() {
                assert_eq!(Log::Restored(found), whole, "byte {at}");
            }
        }
    }
}
