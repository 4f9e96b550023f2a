//! The folders of a member, made of an etcd's database file.

use super::{ArchiveError, LOOK_EVERY_ROWS};
use crate::identity::{Beginning, Founder, Identity};
use keelson_bolt::Reader;
use keelson_bolt::etcd::{Contents, Keys, decode_record};
use keelson_mvcc::{AppliedState, ClusterMeta, FIRST_REVISION, Holdings, Load, Rev, StoredAuth, Version};
use keelson_proto::mvccpb::KeyValue;
use keelson_raft::Member;
use std::collections::BTreeMap;
use std::path::Path;

/// Term of the entries that the restored state stands for: the first that there is.
const TERM: u64 = 1;
/// The newest storage that is understood: major and minor version.
const NEWEST: (u64, u64) = (3, 7);
/// Rows that the state is written with; nothing reads it meanwhile.
const CACHE_BYTES: usize = 1 << 20;

/// What was restored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Restored {
    pub member_id: u64,
    pub cluster_id: u64,
    pub revision: i64,
    pub compacted: i64,
    pub versions: u64,
    pub leases: usize,
    pub users: usize,
}

/// What is made of what.
pub(super) struct Fill<'a> {
    /// Read as it stands: whoever knows its checksum has checked it.
    pub file: &'a Path,
    pub data_dir: &'a Path,
    pub log_dir: &'a Path,
    pub member_id: u64,
    pub cluster_id: u64,
    /// All members of the new cluster.
    pub founders: BTreeMap<u64, Founder>,
    /// Added to the last revision, which counts as compacted then.
    pub bump_revision: u64,
    /// Asked from time to time: no ends the work.
    pub is_wanted: &'a (dyn Fn() -> bool + 'a),
}

pub(super) fn refused(why: impl Into<String>) -> ArchiveError {
    ArchiveError::Refused(why.into())
}

fn make_dir(dir: &Path) -> Result<(), ArchiveError> {
    keelson_raft::make_dir(dir).map_err(|e| ArchiveError::Io(format!("create {}", dir.display()), e))
}

/// Files of versions to come may hold what this one would lose.
fn check_version(contents: &Contents) -> Result<(), ArchiveError> {
    let Some(version) = &contents.storage_version else {
        return Ok(());
    };
    let mut parts = version.split('.').map(|part| part.parse::<u64>());
    let (Some(Ok(major)), Some(Ok(minor))) = (parts.next(), parts.next()) else {
        return Err(refused(format!("the file's storage version {version:?} is no version")));
    };
    if (major, minor) > NEWEST || major < NEWEST.0 {
        return Err(refused(format!(
            "the file is of storage version {version}; up to {}.{} is understood",
            NEWEST.0, NEWEST.1
        )));
    }
    Ok(())
}

/// Where the restored state stands: after one entry for each founding member, as in etcd.
fn begin(founders: &BTreeMap<u64, Founder>) -> Result<AppliedState, ArchiveError> {
    let index = founders.len() as u64;
    let members: BTreeMap<u64, Member> = founders
        .iter()
        .map(|(id, founder)| {
            let member = Member {
                name: founder.name.clone(),
                peer_urls: founder.peer_urls.clone(),
                ..Member::default()
            };
            (*id, member)
        })
        .collect();
    let membership = keelson_raft::membership_blob(TERM, index, &members)
        .map_err(|e| ArchiveError::Io("describe the members".to_owned(), e))?;
    Ok(AppliedState {
        index,
        term: TERM,
        leader: 0,
        membership,
    })
}

impl Fill<'_> {
    /// Writes state, log and identity, in this order: a folder without an identity is nobody's.
    pub fn run(self) -> Result<Restored, ArchiveError> {
        let reader = Reader::open(self.file)?;
        reader.check()?;
        let contents = Contents::read(&reader)?;
        check_version(&contents)?;
        make_dir(self.data_dir)?;
        let applied = begin(&self.founders)?;
        let restored = self.state(&reader, contents, &applied)?;
        keelson_raft::mark_restored(self.log_dir, &applied)
            .map_err(|e| ArchiveError::Io(format!("begin the log in {}", self.log_dir.display()), e))?;
        let identity = Identity {
            member_id: self.member_id,
            cluster_id: self.cluster_id,
            beginning: Beginning::Form(self.founders),
            has_run: false,
        };
        identity.store(self.data_dir).map_err(|e| refused(e.to_string()))?;
        Ok(restored)
    }

    fn state(&self, reader: &Reader, contents: Contents, applied: &AppliedState) -> Result<Restored, ArchiveError> {
        let path = self.data_dir.join("state");
        make_dir(&path)?;
        let mut load = Load::create(&keelson_mvcc::Options {
            path,
            cache_bytes: CACHE_BYTES,
        })?;
        let versions = load_versions(reader, &mut load, self.is_wanted)?;
        let mut holdings = holdings_of(&contents, load.revision(), applied.clone());
        if self.bump_revision > 0 {
            holdings.compacted = bump(&mut load, self.bump_revision)?;
            holdings.revision = holdings.compacted;
        }
        load.finish(&holdings, contents.finished_compact.unwrap_or(-1))?;
        Ok(Restored {
            revision: holdings.revision,
            compacted: holdings.compacted,
            versions,
            leases: holdings.leases.len(),
            users: holdings.auth.users.len(),
            member_id: self.member_id,
            cluster_id: self.cluster_id,
        })
    }
}

/// Adds every version of a file to a new store, and returns their number.
pub(super) fn load_versions(
    reader: &Reader,
    load: &mut Load,
    is_wanted: &dyn Fn() -> bool,
) -> Result<u64, ArchiveError> {
    let mut versions: u64 = 0;
    for row in Keys::of(reader)?.iter() {
        if versions.is_multiple_of(LOOK_EVERY_ROWS) && !is_wanted() {
            return Err(refused("given up before all of it was taken over"));
        }
        let (rev, value) = row?;
        let sub = u32::try_from(rev.sub)
            .map_err(|_| refused(format!("revision {}.{} has too many changes", rev.main, rev.sub)))?;
        let version = Version {
            rev: Rev::new(rev.main, sub),
            tombstone: rev.tombstone,
        };
        load.add(version, decode_record(rev, value)?)?;
        versions += 1;
    }
    Ok(versions)
}

/// Returns what a file holds besides versions and members.
pub(super) fn holdings_of(contents: &Contents, last_revision: i64, applied: AppliedState) -> Holdings {
    let compacted = contents.compacted().unwrap_or(-1);
    Holdings {
        revision: last_revision.max(compacted).max(FIRST_REVISION),
        compacted,
        applied,
        leases: contents.leases.iter().map(|l| (l.id, l.ttl, l.remaining_ttl)).collect(),
        alarms: contents.alarms.iter().map(|a| (a.member_id, a.alarm)).collect(),
        cluster: ClusterMeta {
            version: contents.cluster_version.clone().unwrap_or_default(),
            downgrade: contents
                .downgrade
                .clone()
                .filter(|d| d.enabled)
                .map(|d| d.target_version),
            ..ClusterMeta::default()
        },
        auth: StoredAuth {
            enabled: contents.auth.enabled,
            revision: contents.auth.revision,
            users: contents.auth.users.clone(),
            roles: contents.auth.roles.clone(),
        },
    }
}

/// Raises the last revision and makes it the compacted one. As in etcd it is a version of no key at all, which no
/// request can name.
fn bump(load: &mut Load, by: u64) -> Result<i64, ArchiveError> {
    let main = i64::try_from(by)
        .ok()
        .and_then(|by| load.revision().checked_add(by))
        .ok_or_else(|| refused(format!("revision {} cannot be raised by {by}", load.revision())))?;
    let version = Version {
        rev: Rev::new(main, 0),
        tombstone: false,
    };
    load.add(version, KeyValue::default())?;
    Ok(main)
}
