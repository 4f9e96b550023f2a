//! A store's whole contents in terms that others have too, for a file that another program reads: everything at one
//! state, while the store goes on.
//!
//! It is not what members send each other: that is `snapshot`, rows as they lie here.

use crate::auth::StoredAuth;
use crate::cluster::ClusterMeta;
use crate::history::{History, Rule, Step};
use crate::index::Recorded;
use crate::record::bytes_field;
use crate::revision::{Rev, Version};
use crate::state_machine::{AppliedState, StorageError};
use crate::store::{State, Store};
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::Arc;

/// What a store holds besides the versions of keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Holdings {
    pub revision: i64,
    /// -1 before the first compaction.
    pub compacted: i64,
    pub applied: AppliedState,
    /// Id, granted TTL and checkpointed remainder (0: never), seconds; sorted by id.
    pub leases: Vec<(i64, i64, i64)>,
    /// Member and kind.
    pub alarms: Vec<(u64, i32)>,
    pub cluster: ClusterMeta,
    pub auth: StoredAuth,
}

/// The contents at one state. While it lives, no compaction takes what it has yet to give.
pub struct Dump {
    store: Arc<Store>,
    pinned: i64,
    history: History,
    ready: VecDeque<(Version, Bytes)>,
    pub holdings: Holdings,
}

impl Store {
    /// The contents as of now. It waits for apply, so it is not for an async thread.
    pub fn dump(self: &Arc<Self>) -> Dump {
        let state = self.state.upgradable_read();
        let rule = Rule {
            upto: state.revision,
            compacted: state.compacted,
            at: state.compacted,
            tombstones: true,
        };
        let pinned = state.compacted.max(0);
        self.pins.add(pinned);
        Dump {
            history: History::new(self, &state, rule),
            store: self.clone(),
            pinned,
            ready: VecDeque::new(),
            holdings: state.holdings(),
        }
    }
}

impl State {
    /// Returns everything but the versions of keys.
    pub(crate) fn holdings(&self) -> Holdings {
        let mut leases: Vec<_> = self.leases.iter().map(|(id, l)| (id, l.ttl, l.remaining_ttl)).collect();
        leases.sort_unstable();
        Holdings {
            revision: self.revision,
            compacted: self.compacted,
            applied: self.applied.clone(),
            leases,
            alarms: self.alarms.iter().copied().collect(),
            cluster: self.cluster.clone(),
            auth: self.stored_auth(),
        }
    }
}

impl Dump {
    /// What [`Dump::next_version`] will give, with lengths in place of records. It takes 32 bytes for each version,
    /// and makes that method faster.
    pub fn lengths(&mut self) -> impl Iterator<Item = (Version, usize)> + use<> {
        let (
            Holdings {
                revision, compacted, ..
            },
            mut all,
        ) = (&self.holdings, Vec::new());
        self.store.any_key(|key, entry| {
            let seen = entry
                .at(*compacted)
                .filter(|v| !v.tombstone || v.rev.main == *compacted);
            for Recorded { version, bytes } in entry.history() {
                if (compacted + 1..=*revision).contains(&version.rev.main) || seen == Some(version) {
                    let bytes = if version.tombstone {
                        bytes_field(key.len()) as u32
                    } else {
                        bytes
                    };
                    all.push((
                        version.rev.main,
                        version.rev.sub << 1 | u32::from(version.tombstone),
                        bytes,
                    ));
                }
            }
            false
        });
        all.sort_unstable();
        let revisions = all.iter().map(|(main, sub, _)| Rev::new(*main, sub >> 1));
        self.history.set_counted_revisions(revisions.collect());
        all.into_iter().map(|(main, sub, bytes)| {
            (
                Version {
                    rev: Rev::new(main, sub >> 1),
                    tombstone: sub & 1 == 1,
                },
                bytes as usize,
            )
        })
    }

    /// Where the store is by now.
    pub fn current_revision(&self) -> i64 {
        self.store.revision()
    }

    /// The next version that is not compacted away, ascending, and its record as etcd stores it: of a deletion the
    /// key alone.
    pub fn next_version(&mut self) -> Result<Option<(Version, Bytes)>, StorageError> {
        while self.ready.is_empty() {
            match self.history.step(&self.store)? {
                Step::Some(versions) => self.ready.extend(versions),
                Step::Done => return Ok(None),
                Step::Replaced => {
                    return Err(StorageError(
                        "a snapshot from another member took the state's place while it was read".to_owned(),
                    ));
                }
            }
        }
        Ok(self.ready.pop_front())
    }
}

impl Drop for Dump {
    fn drop(&mut self) {
        self.store.pins.remove(self.pinned);
    }
}
