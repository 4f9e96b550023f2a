//! Who this member is, and how its group began: decided at its first start, kept beside the data.

use crate::Error;
use keelson_raft::{Member, Start};
use keelson_stdx::atomic;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

pub const FILE: &str = "identity.json";

/// What the log of this member is told while it is empty. It is kept, so that a first start that was cut short is
/// finished by the next one, whatever that one's flags say.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Beginning {
    /// A group of this member.
    #[default]
    Alone,
    /// The group that forms itself of these.
    Form(BTreeMap<u64, Founder>),
    /// A group that is there already, and calls.
    Join,
}

/// A member of a new group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Founder {
    pub name: String,
    pub peer_urls: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub member_id: u64,
    pub cluster_id: u64,
    #[serde(default)]
    pub beginning: Beginning,
    /// Whether a start has created the log and its end mark. From then on, their absence is a loss.
    #[serde(default)]
    pub has_run: bool,
}

fn context(what: &str, path: &Path, e: impl std::fmt::Display) -> Error {
    Error::Start(format!("{what} {}: {e}", path.display()))
}

impl Identity {
    /// `None`: this folder is nobody's yet.
    /// If the file is damaged, the ids come from the log, whose copies have checksums. The scrub then rewrites the file.
    pub fn load(data_dir: &Path) -> Result<Option<Identity>, Error> {
        let owner = keelson_raft::owner_of(
            &data_dir.join("log"),
            &data_dir.join(crate::data_directory::END_MARK_FILE),
        );
        let stored = Identity::read_file(data_dir);
        let agrees = |identity: &Identity| owner == Some((identity.cluster_id, identity.member_id));
        match owner {
            Some((cluster_id, member_id))
                if !stored.as_ref().is_ok_and(|stored| stored.as_ref().is_none_or(agrees)) =>
            {
                Ok(Some(Identity {
                    member_id,
                    cluster_id,
                    beginning: Beginning::Join,
                    has_run: true,
                }))
            }
            _ => stored,
        }
    }

    /// Reads the file as it is.
    pub fn read_file(data_dir: &Path) -> Result<Option<Identity>, Error> {
        let path = data_dir.join(FILE);
        match std::fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes)
                .map(Some)
                .map_err(|e| context("parse", &path, e)),
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
            Err(e) => Err(context("read", &path, e)),
        }
    }

    /// Gives the directory to a new member. The end mark of an earlier member with the same ids is removed.
    pub fn store(&self, data_dir: &Path) -> Result<(), Error> {
        crate::archive::SnapshotList::of(data_dir)
            .forget()
            .map_err(|error| context("remove the list of snapshots in", data_dir, error))?;
        let end_mark = data_dir.join(crate::data_directory::END_MARK_FILE);
        match std::fs::remove_file(&end_mark) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(context("remove", &end_mark, error)),
            _ => self.rewrite(data_dir),
        }
    }

    /// Writes the file, atomically and durably.
    pub fn rewrite(&self, data_dir: &Path) -> Result<(), Error> {
        let path = data_dir.join(FILE);
        let written = || atomic::write(&path, &serde_json::to_vec(self)?, atomic::PUBLIC);
        written().map_err(|e| context("write", &path, e))
    }

    /// Records that the log exists. A failure must not stop a member whose disk is full, and the next start tries again.
    pub fn record_run(&mut self, data_dir: &Path) {
        if self.has_run {
            return;
        }
        self.has_run = true;
        if let Err(error) = self.rewrite(data_dir) {
            tracing::warn!(%error, "record that this member has run");
            self.has_run = false;
        }
    }

    /// What the log is told. `this` is what a group of this member alone says of it.
    pub fn start(&self, this: &Member) -> Start {
        let member = |founder: &Founder| Member {
            name: founder.name.clone(),
            peer_urls: founder.peer_urls.clone(),
            ..Member::default()
        };
        match &self.beginning {
            Beginning::Alone => Start::Form(BTreeMap::from([(self.member_id, this.clone())])),
            Beginning::Form(founders) => Start::Form(founders.iter().map(|(id, f)| (*id, member(f))).collect()),
            Beginning::Join => Start::Join,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_is_kept_and_older_files_are_read() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Identity::load(dir.path()).unwrap(), None);
        std::fs::write(dir.path().join(FILE), r#"{"member_id":3,"cluster_id":4}"#).unwrap();
        let old = Identity::load(dir.path()).unwrap().unwrap();
        assert_eq!(old.beginning, Beginning::Alone);
        let founder = Founder {
            name: "a".to_owned(),
            peer_urls: vec!["http://a:1".to_owned()],
        };
        let new = Identity {
            beginning: Beginning::Form(BTreeMap::from([(u64::MAX, founder)])),
            ..old
        };
        new.store(dir.path()).unwrap();
        assert_eq!(Identity::load(dir.path()).unwrap(), Some(new));
        std::fs::write(dir.path().join(FILE), "{").unwrap();
        assert!(Identity::load(dir.path()).is_err());
    }
}
