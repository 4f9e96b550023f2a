//! The snapshot files on this machine from which a member repairs itself.
//!
//! A snapshot does not say which history it is of, and a restore uses the same indexes again. So the member records the
//! checksum of each snapshot that it sends, and trusts only a file with one of those.

use super::ArchiveError;
use super::fill::{holdings_of, load_versions};
use keelson_bolt::Reader;
use keelson_bolt::etcd::Contents;
use keelson_bolt::snapshot::check_sum;
use keelson_mvcc::{AppliedState, Attributes, CACHE_BYTES_DEFAULT, Load, StorageError, Store};
use keelson_raft::LocalSnapshots;
use keelson_stdx::atomic;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};
use std::{fs, io};

/// The name of the file in the data directory that lists the snapshots which the member has sent.
pub const SNAPSHOT_LIST_FILE: &str = "snapshots.json";
/// A start removes this directory if a crash has left it.
const SCRATCH_DIRECTORY: &str = "state.incoming-snapshot";
/// The number of snapshots that stay on the list although their files are not in the directory.
const ABSENT_MAX: usize = 64;

type Checksum = [u8; 32];

/// The content of [`SNAPSHOT_LIST_FILE`].
#[derive(Default, Serialize, Deserialize)]
struct List {
    /// Where the files are, if not in `snapshots` in the data directory.
    directory: Option<PathBuf>,
    /// The newest comes first.
    snapshots: Vec<SentSnapshot>,
}

/// One snapshot, and what its format cannot hold.
#[derive(Clone, Serialize, Deserialize)]
struct SentSnapshot {
    sha256: Checksum,
    index: u64,
    membership: String,
    /// The CRC-32 of `membership`.
    membership_checksum: u32,
}

/// The snapshots of one member.
pub struct SnapshotList {
    data_dir: PathBuf,
    /// The embedder's directory, which is stored with the next snapshot. The lock also orders the writes.
    pub directory: Mutex<Option<PathBuf>>,
    unreadable_warning: Once,
}

fn trailing_checksum(path: &Path) -> io::Result<Checksum> {
    let mut checksum = Checksum::default();
    let offset = fs::metadata(path)?
        .len()
        .checked_sub(checksum.len() as u64)
        .ok_or(io::ErrorKind::UnexpectedEof)?;
    fs::File::open(path)?
        .read_exact_at(&mut checksum, offset)
        .map(|()| checksum)
}

impl SnapshotList {
    pub fn of(data_dir: &Path) -> Arc<SnapshotList> {
        Arc::new(SnapshotList {
            data_dir: data_dir.to_owned(),
            directory: Mutex::default(),
            unreadable_warning: Once::new(),
        })
    }

    /// Reads the list, without what is damaged.
    fn read(&self) -> List {
        let bytes = fs::read(self.data_dir.join(SNAPSHOT_LIST_FILE)).unwrap_or_default();
        let mut list: List = serde_json::from_slice(&bytes).unwrap_or_default();
        list.snapshots
            .retain(|sent| crc32fast::hash(sent.membership.as_bytes()) == sent.membership_checksum);
        list
    }

    /// Returns the listed snapshots whose files are there, newest first.
    fn present(&self, list: &List) -> Vec<(PathBuf, SentSnapshot)> {
        let directory = list
            .directory
            .clone()
            .unwrap_or_else(|| self.data_dir.join("snapshots"));
        let warn = |error: &io::Error| {
            if error.kind() == io::ErrorKind::PermissionDenied {
                self.unreadable_warning.call_once(|| tracing::warn!(directory = %directory.display(), "this member's user cannot read a snapshot; change its owner"));
            }
        };
        let identify = |entry: fs::DirEntry| {
            let checksum = trailing_checksum(&entry.path()).inspect_err(warn).ok()?;
            Some((
                entry.path(),
                list.snapshots.iter().find(|sent| sent.sha256 == checksum)?.clone(),
            ))
        };
        let mut present: Vec<_> = fs::read_dir(&directory)
            .inspect_err(warn)
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(identify)
            .collect();
        present.sort_by_key(|(_, sent)| std::cmp::Reverse(sent.index));
        present
    }

    /// Adds a snapshot that the member is sending.
    pub fn record(&self, checksum: &[u8], applied: &AppliedState) -> io::Result<()> {
        let directory = self.directory.lock();
        let mut list = self.read();
        list.directory.clone_from(&directory);
        let present = self.present(&list);
        let older = list.snapshots.split_off(list.snapshots.len().min(ABSENT_MAX));
        list.snapshots.extend(
            older
                .into_iter()
                .filter(|sent| present.iter().any(|(_, file)| file.sha256 == sent.sha256)),
        );
        list.snapshots.retain(|sent| sent.sha256 != checksum);
        let sent = SentSnapshot {
            sha256: checksum.try_into().map_err(io::Error::other)?,
            index: applied.index,
            membership: String::from_utf8(applied.membership.to_vec()).map_err(io::Error::other)?,
            membership_checksum: crc32fast::hash(&applied.membership),
        };
        list.snapshots.insert(0, sent);
        self.write(&list)
    }

    fn write(&self, list: &List) -> io::Result<()> {
        let path = self.data_dir.join(SNAPSHOT_LIST_FILE);
        atomic::write(&path, &serde_json::to_vec(list)?, atomic::PUBLIC)
    }

    /// Forgets the snapshots that hold entries after `index`, because the member will log other entries there.
    pub fn forget_after(&self, index: u64) -> io::Result<()> {
        let mut list = self.read();
        list.snapshots.retain(|sent| sent.index <= index);
        if list.snapshots.is_empty() {
            return self.forget();
        }
        self.write(&list)
    }

    /// Forgets all snapshots, because the member continues with another history.
    pub fn forget(&self) -> io::Result<()> {
        match fs::remove_file(self.data_dir.join(SNAPSHOT_LIST_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| fs::File::open(&self.data_dir)?.sync_all()),
        }
    }

    /// Returns the options of the temporary store, which does not exist yet.
    fn clear_scratch_store(&self) -> keelson_mvcc::Options {
        let path = self.data_dir.join(SCRATCH_DIRECTORY);
        // An earlier attempt may have left it. Otherwise the next step says what is wrong.
        drop(fs::remove_dir_all(&path));
        keelson_mvcc::Options {
            path,
            cache_bytes: CACHE_BYTES_DEFAULT,
        }
    }

    fn load(&self, path: &Path) -> Result<Arc<Store>, ArchiveError> {
        check_sum(path)?;
        let reader = Reader::open(path)?;
        let contents = Contents::read(&reader)?;
        let (_, sent) = self
            .present(&self.read())
            .into_iter()
            .find(|(file, sent)| file == path && sent.index == contents.consistent_index)
            .ok_or_else(|| ArchiveError::Refused("it is not a snapshot of this member".to_owned()))?;
        let options = self.clear_scratch_store();
        let mut load = Load::create(&options)?;
        load_versions(&reader, &mut load, &|| true)?;
        let applied = AppliedState {
            index: sent.index,
            term: contents.term,
            leader: 0,
            membership: sent.membership.into(),
        };
        let mut holdings = holdings_of(&contents, load.revision(), applied);
        holdings.cluster.removed.extend(&contents.members_removed);
        for member in contents.members.into_iter().filter(|member| !member.name.is_empty()) {
            holdings.cluster.attributes.insert(
                member.id,
                Attributes {
                    name: member.name,
                    client_urls: member.client_urls,
                },
            );
        }
        load.finish(&holdings, holdings.compacted)?;
        let store = Store::open(&options)?;
        store.delete_when_closed();
        Ok(store)
    }
}

impl LocalSnapshots for SnapshotList {
    fn list(&self, index: u64) -> Vec<PathBuf> {
        self.present(&self.read())
            .into_iter()
            .filter(|(_, sent)| sent.index >= index)
            .map(|(path, _)| path)
            .collect()
    }

    fn has_intact(&self, index: u64) -> bool {
        self.list(index).iter().any(|path| check_sum(path).unwrap_or(false))
    }

    fn open(&self, path: &Path) -> Result<Arc<Store>, StorageError> {
        self.load(path)
            .map_err(|error| StorageError(format!("{}: {error}", path.display())))
    }

    fn open_empty(&self) -> Result<Arc<Store>, StorageError> {
        let store = Store::open(&self.clear_scratch_store())?;
        store.delete_when_closed();
        Ok(store)
    }
}
