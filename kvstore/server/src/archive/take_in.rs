//! A data folder that `etcdutl snapshot restore` has made becomes one of ours, at the first start of a member on it: so a
//! recovery is typed as with etcd.
//!
//! Nothing of the user's is touched until the new form is durable. A mark beside it says that it is being made: a start
//! that finds the mark and no identity throws away what there is of the new form and begins again; one that finds the
//! mark and an identity removes what is left of the old. The database file is locked meanwhile, as etcd does it.

use super::ArchiveError;
use super::fill::{Fill, refused};
use crate::identity::{self, Founder, Identity};
use keelson_bolt::etcd::{Log, Restored, log_files};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::Instant;

/// There is a file of this name while a folder is being taken in.
const MARK: &str = "TAKING-IN";
const MARK_TEXT: &str = "The data of an etcd in this folder is being taken over. Its files stay until that is done; the next start \
                         of the member goes on with it.\n";

/// Where an etcd keeps its data, and we keep ours.
pub(crate) struct Folder<'a> {
    data_dir: &'a Path,
    wal_dir: Option<&'a Path>,
}

fn io_error(what: &str, path: &Path) -> impl FnOnce(io::Error) -> ArchiveError {
    let context = format!("{what} {}", path.display());
    move |e| ArchiveError::Io(context, e)
}

fn sync(dir: &Path) -> Result<(), ArchiveError> {
    let synced = File::open(dir).and_then(|dir| dir.sync_all());
    synced.map_err(io_error("sync", dir))
}

/// What is not there need not be removed.
fn gone(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Whether a folder holds the data of an etcd: its own, or what `etcdutl snapshot restore` has made.
pub fn is_of_etcd(data_dir: &Path, wal_dir: Option<&Path>) -> bool {
    let folder = Folder { data_dir, wal_dir };
    // A log that cannot be listed is told when it is to be read.
    !data_dir.join(identity::FILE).exists() && (folder.database().exists() || folder.has_log().unwrap_or(true))
}

impl<'a> Folder<'a> {
    pub fn new(data_dir: &'a Path, wal_dir: Option<&'a Path>) -> Folder<'a> {
        Folder { data_dir, wal_dir }
    }

    fn database(&self) -> PathBuf {
        self.data_dir.join("member").join("snap").join("db")
    }

    /// Of etcd.
    fn log(&self) -> PathBuf {
        match self.wal_dir {
            Some(dir) => dir.to_owned(),
            None => self.data_dir.join("member").join("wal"),
        }
    }

    fn has_log(&self) -> Result<bool, ArchiveError> {
        Ok(!log_files(&self.log())?.is_empty())
    }

    fn mark(&self) -> PathBuf {
        self.data_dir.join(MARK)
    }

    /// Takes the folder in if there is anything of etcd's in it. `is_wanted` is asked from time to time: no ends the work,
    /// and the next start does it. It reads and writes as much as there is, so it is not for an async thread.
    pub fn take_in(&self, is_wanted: &dyn Fn() -> bool) -> Result<Option<Identity>, ArchiveError> {
        let database = self.database();
        let here = |what: &str| refused(format!("{} {what}", self.data_dir.display()));
        match (database.exists(), self.has_log()?) {
            (false, false) => return Ok(None),
            (true, true) => {}
            (true, false) => {
                return Err(here(&format!(
                    "holds the database of an etcd, and there is no log of it in {}: name its folder with --wal-dir. Without \
                     one the restore was cut short: do it again, into an empty folder",
                    self.log().display()
                )));
            }
            (false, true) => {
                return Err(here(&format!(
                    "has no database of an etcd, and there is the log of one in {}: restore a snapshot into an empty folder",
                    self.log().display()
                )));
            }
        }
        let locked = lock(&database)?;
        let Log::Restored(restored) = Log::read(&self.log())? else {
            return Err(here(
                "holds the data of an etcd that has run on it, and what its log says cannot be read here: take a snapshot of \
                 that member (etcdctl snapshot save) and restore it into an empty folder (etcdutl snapshot restore, or \
                 keelson kvstore snapshot restore)",
            ));
        };
        self.begin()?;
        let made = self.fill(&database, restored, is_wanted);
        if made.is_err() {
            // The room is needed, perhaps by the next try.
            if let Err(error) = self.forget() {
                tracing::warn!(%error, "remove what was made of the data of an etcd");
            }
        }
        made?;
        self.finish();
        drop(locked);
        Identity::load(self.data_dir).map_err(|e| refused(e.to_string()))
    }

    /// Makes sure that what is made from here on is known for what it is.
    fn begin(&self) -> Result<(), ArchiveError> {
        let mark = self.mark();
        if mark.exists() {
            return self.forget_state();
        }
        let state = self.data_dir.join("state");
        if state.exists() {
            return Err(refused(format!(
                "{} holds the data of an etcd, and beside it {}, which does not say whose it is: move one of them away",
                self.data_dir.display(),
                state.display()
            )));
        }
        let written = File::create(&mark).and_then(|mut file| {
            file.write_all(MARK_TEXT.as_bytes())?;
            file.sync_all()
        });
        written.map_err(io_error("write", &mark))?;
        sync(self.data_dir)
    }

    fn forget_state(&self) -> Result<(), ArchiveError> {
        let state = self.data_dir.join("state");
        gone(fs::remove_dir_all(&state)).map_err(io_error("remove", &state))
    }

    /// Nothing was made.
    fn forget(&self) -> Result<(), ArchiveError> {
        self.forget_state()?;
        sync(self.data_dir)?;
        gone(fs::remove_file(self.mark())).map_err(io_error("remove", &self.mark()))
    }

    fn fill(&self, database: &Path, restored: Restored, is_wanted: &dyn Fn() -> bool) -> Result<(), ArchiveError> {
        let begun = Instant::now();
        let bytes = fs::metadata(database).map_err(io_error("read", database))?.len();
        let data_dir = self.data_dir.display();
        tracing::info!(%data_dir, bytes, "taking in the data that a restore of etcd has left");
        let founder = |member: keelson_bolt::etcd::Member| {
            let founder = Founder {
                name: member.name,
                peer_urls: member.peer_urls,
            };
            (member.id, founder)
        };
        let log_dir = match self.wal_dir {
            Some(dir) => dir.to_owned(),
            None => self.data_dir.join("log"),
        };
        let made = Fill {
            file: database,
            data_dir: self.data_dir,
            log_dir: &log_dir,
            member_id: restored.member_id,
            cluster_id: restored.cluster_id,
            founders: restored.members.into_iter().map(founder).collect::<BTreeMap<_, _>>(),
            // Whoever wanted it raised has had it done.
            bump_revision: 0,
            is_wanted,
        }
        .run()?;
        tracing::info!(
            %data_dir,
            "member-id" = %format_args!("{:x}", made.member_id),
            "cluster-id" = %format_args!("{:x}", made.cluster_id),
            revision = made.revision,
            "compact-revision" = made.compacted,
            took = ?begun.elapsed(),
            "took in the data that a restore of etcd has left"
        );
        Ok(())
    }

    /// Removes etcd's files, of which everything has been taken in. Without a mark there is nothing to do. What cannot be
    /// removed takes room and does no harm; the next start tries again.
    pub fn finish(&self) {
        if self.mark().exists()
            && let Err(error) = self.remove_theirs()
        {
            tracing::warn!(%error, "remove the files of an etcd that were taken in");
        }
    }

    fn remove_theirs(&self) -> Result<(), ArchiveError> {
        let member = self.data_dir.join("member");
        for file in log_files(&self.log())? {
            gone(fs::remove_file(&file)).map_err(io_error("remove", &file))?;
        }
        gone(fs::remove_dir_all(&member)).map_err(io_error("remove", &member))?;
        sync(self.data_dir)?;
        gone(fs::remove_file(self.mark())).map_err(io_error("remove", &self.mark()))
    }
}

/// The lock on an etcd's database file, which is held until this value is dropped.
struct DatabaseLock(File);

impl Drop for DatabaseLock {
    fn drop(&mut self) {
        // A child process that is being started may share the open file, and would keep it locked.
        if let Err(error) = self.0.unlock() {
            tracing::warn!(%error, "unlock the database of an etcd");
        }
    }
}

/// Two members, of whichever kind, must not have the same folder.
fn lock(database: &Path) -> Result<DatabaseLock, ArchiveError> {
    let file = File::open(database).map_err(io_error("open", database))?;
    match rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(DatabaseLock(file)),
        Err(rustix::io::Errno::WOULDBLOCK) => Err(refused(format!(
            "{} is in use: an etcd runs on it, or another member is taking it in",
            database.display()
        ))),
        Err(e) => Err(io_error("lock", database)(e.into())),
    }
}
