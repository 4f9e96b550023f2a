//! The leases as the log knows them: their TTL, and which keys hang on each. Time is not here but with the leader.

mod key_set;

use crate::revision::Rev;
use ahash::AHashMap;
use bytes::{Buf, BufMut};
use key_set::KeySet;

/// Shortest TTL that the log carries, seconds. What a server grants follows its election timeout and is no shorter.
pub const TTL_MIN_SECONDS: i64 = 1;
/// Longest TTL granted, seconds.
pub const TTL_MAX_SECONDS: i64 = 9_000_000_000;

const META_PREFIX: &[u8] = b"lease/";

/// Told to whoever keeps the leases' time, in the order of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseChange {
    Granted { id: i64, ttl_seconds: i64 },
    Revoked { id: i64 },
}

#[derive(Debug, Default)]
pub struct Lease {
    /// As granted, seconds.
    pub ttl: i64,
    /// As checkpointed, seconds; 0 when never.
    pub remaining_ttl: i64,
    pub keys: KeySet,
}

impl Lease {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(16);
        out.put_i64_le(self.ttl);
        out.put_i64_le(self.remaining_ttl);
        out
    }

    fn decode(mut value: &[u8]) -> Option<Lease> {
        (value.len() == 16).then(|| Lease {
            ttl: value.get_i64_le(),
            remaining_ttl: value.get_i64_le(),
            keys: KeySet::default(),
        })
    }
}

#[derive(Default)]
pub struct Leases {
    by_id: AHashMap<i64, Lease>,
    /// The lease of each attached key, found by the revision of the key's newest version, which is shorter than the key.
    of_newest_version: AHashMap<Rev, i64>,
}

pub fn meta_key(id: i64) -> Vec<u8> {
    [META_PREFIX, &id.to_be_bytes()].concat()
}

impl Leases {
    /// Takes a row of `meta` if it is a lease; false: it is something else.
    pub fn load(&mut self, key: &[u8], value: &[u8]) -> bool {
        let Some(id) = key.strip_prefix(META_PREFIX).and_then(|id| id.try_into().ok()) else {
            return false;
        };
        let Some(lease) = Lease::decode(value) else {
            return false;
        };
        self.by_id.insert(i64::from_be_bytes(id), lease);
        true
    }

    pub fn get(&self, id: i64) -> Option<&Lease> {
        self.by_id.get(&id)
    }

    pub fn get_mut(&mut self, id: i64) -> Option<&mut Lease> {
        self.by_id.get_mut(&id)
    }

    pub fn insert(&mut self, id: i64, ttl: i64) -> &Lease {
        self.by_id.entry(id).or_insert(Lease {
            ttl,
            ..Lease::default()
        })
    }

    /// The keys must have been detached before.
    pub fn remove(&mut self, id: i64) {
        self.by_id.remove(&id);
    }

    pub fn iter(&self) -> impl Iterator<Item = (i64, &Lease)> {
        self.by_id.iter().map(|(id, lease)| (*id, lease))
    }

    /// Records that the version `rev` of a key is attached to the lease `id`, or with 0 to none. It replaces `previous`.
    pub fn attach(&mut self, key: &[u8], previous: Option<Rev>, rev: Rev, id: i64) {
        let previous_id = previous.and_then(|previous| self.of_newest_version.remove(&previous));
        if id != 0 {
            self.of_newest_version.insert(rev, id);
        }
        if previous_id.unwrap_or(0) == id {
            return;
        }
        if let Some(lease) = previous_id.and_then(|previous_id| self.by_id.get_mut(&previous_id)) {
            lease.keys.remove(key);
        }
        if let Some(lease) = self.by_id.get_mut(&id) {
            lease.keys.insert(key);
        }
    }

    /// Records that a key, whose newest version was `deleted`, is gone.
    pub fn detach(&mut self, key: &[u8], deleted: Rev) {
        let id = self.of_newest_version.remove(&deleted);
        if let Some(lease) = id.and_then(|id| self.by_id.get_mut(&id)) {
            lease.keys.remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_follows_the_lease_of_its_newest_version_and_leaves_nothing_behind() {
        let mut leases = Leases::default();
        leases.insert(7, 60);
        leases.insert(8, 60);
        let key_counts = |leases: &Leases| [7, 8].map(|id| leases.get(id).unwrap().keys.len());
        let mut newest = None;
        for (main, (id, expected)) in (1..).zip([(7, [1, 0]), (7, [1, 0]), (8, [0, 1]), (0, [0, 0]), (7, [1, 0])]) {
            let rev = Rev::new(main, 0);
            leases.attach(b"key", newest.replace(rev), rev, id);
            assert_eq!(key_counts(&leases), expected);
        }
        leases.detach(b"key", newest.unwrap());
        assert_eq!(key_counts(&leases), [0, 0]);
        assert!(leases.of_newest_version.is_empty());
    }
}
