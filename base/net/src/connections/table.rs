//! Who holds a server's connections, and which one is closed to make room. It does no I/O.

use crate::http::Activity;
use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// Connections that hold a large head of a client that is not authenticated yet. Each may take 1 MiB and more.
pub(super) const LARGE_HEADS_MAX: usize = 64;
/// Unauthenticated connections keep one in this many places, because every client begins as one.
const UNAUTHENTICATED_DIVISOR: usize = 4;
/// Loopback keeps one in this many places, however many other addresses connect.
const LOOPBACK_DIVISOR: usize = 8;
/// How many of an owner's oldest connections are searched for one without a request in flight.
const IDLE_SEARCH_MAX: usize = 64;

/// Returns what identifies a client that has no name: its IPv4 address, or the /64 of its IPv6 address, because one host
/// often has all of that.
pub fn host_prefix(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        ipv4 => ipv4,
    }
}

/// Whom a connection counts for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Owner {
    Loopback,
    /// The [`host_prefix`] of a client.
    Address(IpAddr),
    User(Arc<str>),
    Administrator,
}

impl Owner {
    fn from_address(ip: IpAddr) -> Owner {
        if ip.is_loopback() {
            Owner::Loopback
        } else {
            Owner::Address(host_prefix(ip))
        }
    }

    fn is_unauthenticated(&self) -> bool {
        matches!(self, Owner::Loopback | Owner::Address(_))
    }
}

struct Entry {
    owner: Owner,
    evicted: CancellationToken,
    activity: Arc<Activity>,
}

pub(super) struct Table {
    capacity: usize,
    /// Ids rise, so the lowest is the oldest.
    next_id: u64,
    entries: HashMap<u64, Entry>,
    /// No set is empty.
    by_owner: HashMap<Owner, BTreeSet<u64>>,
    unauthenticated: usize,
    large_heads: BTreeSet<u64>,
}

impl Table {
    pub fn new(capacity: usize) -> Table {
        Table {
            capacity,
            next_id: 0,
            entries: HashMap::new(),
            by_owner: HashMap::new(),
            unauthenticated: 0,
            large_heads: BTreeSet::new(),
        }
    }

    pub fn set_capacity(&mut self, capacity: usize) {
        self.capacity = capacity;
    }

    pub fn count(&self) -> usize {
        self.entries.len()
    }

    pub fn capacity(&self) -> usize {
        self.capacity
    }

    pub fn is_full(&self) -> bool {
        self.entries.len() >= self.capacity
    }

    /// Adds a connection, after making room for it. Only administrators can fill the table beyond its capacity.
    pub fn insert(&mut self, from: IpAddr, evicted: CancellationToken, activity: Arc<Activity>) -> u64 {
        if self.is_full()
            && let Some(victim) = self.victim()
        {
            self.evict(victim);
        }
        let (id, owner) = (self.next_id, Owner::from_address(from));
        self.next_id += 1;
        let entry = Entry {
            owner,
            evicted,
            activity,
        };
        self.link(id, entry);
        id
    }

    pub fn remove(&mut self, id: u64) {
        self.unlink(id);
        self.large_heads.remove(&id);
    }

    pub fn set_owner(&mut self, id: u64, owner: Owner) {
        if let Some(entry) = self.unlink(id) {
            self.link(id, Entry { owner, ..entry });
        }
    }

    /// Past the limit, the oldest connection of the owner with the most large heads is closed.
    pub fn count_large_head(&mut self, id: u64) {
        if self.entries.get(&id).is_none_or(|e| e.owner == Owner::Administrator) {
            return;
        }
        self.large_heads.insert(id);
        if self.large_heads.len() <= LARGE_HEADS_MAX {
            return;
        }
        let owner = |id: &u64| self.entries.get(id).map(|entry| &entry.owner);
        let held = |id: &&u64| self.large_heads.iter().filter(|o| owner(o) == owner(id)).count();
        // Of equal maxima the last is returned, which is the oldest in this order.
        if let Some(&victim) = self.large_heads.iter().rev().max_by_key(held) {
            self.evict(victim);
        }
    }

    pub fn forget_large_head(&mut self, id: u64) {
        self.large_heads.remove(&id);
    }

    fn link(&mut self, id: u64, entry: Entry) {
        self.unauthenticated += usize::from(entry.owner.is_unauthenticated());
        self.by_owner.entry(entry.owner.clone()).or_default().insert(id);
        self.entries.insert(id, entry);
    }

    fn unlink(&mut self, id: u64) -> Option<Entry> {
        let entry = self.entries.remove(&id)?;
        self.unauthenticated -= usize::from(entry.owner.is_unauthenticated());
        let owned = self.by_owner.get_mut(&entry.owner)?;
        owned.remove(&id);
        if owned.is_empty() {
            self.by_owner.remove(&entry.owner);
        }
        Some(entry)
    }

    fn evict(&mut self, id: u64) {
        if let Some(entry) = self.entries.get(&id) {
            tracing::debug!(owner = ?entry.owner, "close a connection to make room for another");
            entry.evicted.cancel();
        }
        self.remove(id);
    }

    /// A connection of the owner that holds the most: the oldest idle one, or else the oldest.
    fn victim(&self) -> Option<u64> {
        let are_strangers_many = self.unauthenticated > self.capacity / UNAUTHENTICATED_DIVISOR;
        let is_spared = |owner: &Owner, held: usize| match owner {
            Owner::Administrator => true,
            Owner::Loopback => !are_strangers_many || held <= self.capacity / LOOPBACK_DIVISOR,
            Owner::Address(_) => !are_strangers_many,
            Owner::User(_) => are_strangers_many,
        };
        let candidates = self.by_owner.iter().filter(|(o, ids)| !is_spared(o, ids.len()));
        let (_, ids) = candidates.max_by_key(|(_, ids)| (ids.len(), std::cmp::Reverse(ids.first())))?;
        let is_idle = |id: &&u64| self.entries.get(id).is_some_and(|entry| entry.activity.is_idle());
        ids.iter().take(IDLE_SEARCH_MAX).find(is_idle).or(ids.first()).copied()
    }
}
