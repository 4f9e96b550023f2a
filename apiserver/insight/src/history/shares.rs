//! Decides who loses entries when the queue or a ring of the journal is full: the owners that hold the most.
//!
//! What a node writes counts twice: for its namespace, so that a tenant gains no room through its kubelets, and for the
//! node, so that a worker gains none through many namespaces. Within a namespace, the writer that holds the most loses.

use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::hash::Hash;

/// An owner's limit is never below one part in so many of the room. Otherwise thousands of namespaces, which may be long
/// gone, would leave no room for the newest entries of any.
const OWNERS_PROTECTED: usize = 64;

/// Whose share of the journal an entry takes, as a hash.
pub type Owner = u64;

/// The accounts that an entry is charged to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Share<K = Owner> {
    pub owner: K,
    /// The node that has written the entry, if a node has.
    pub node: Option<K>,
}

/// Returns the name of the owner of a write. That is its namespace, so that what controllers write for a tenant counts as
/// the tenant's. Outside namespaces it is the writer.
pub fn owner_name<'a>(namespace: &'a str, tenant: &'a str) -> (bool, &'a str) {
    if namespace.is_empty() {
        (false, tenant)
    } else {
        (true, namespace)
    }
}

/// Returns the owner of a write.
pub fn owner(namespace: &str, tenant: &str) -> Owner {
    let (is_namespace, name) = owner_name(namespace, tenant);
    let hash = Sha256::new()
        .chain_update([u8::from(is_namespace)])
        .chain_update(name)
        .finalize();
    hash.iter()
        .take(size_of::<Owner>())
        .fold(0, |owner, byte| owner << 8 | Owner::from(*byte))
}

/// Returns whether a tenant is a node.
pub fn is_node(tenant: &str) -> bool {
    tenant.starts_with("system:node:")
}

/// Returns the highest limit for each account under which all fit into the room, or the floor if that is higher.
fn fair_limit(usages: impl Iterator<Item = usize>, room: usize) -> usize {
    let mut usages = Vec::from_iter(usages);
    usages.sort_unstable();
    let mut room_left = room;
    for (index, usage) in usages.iter().enumerate() {
        let equal_share = room_left / (usages.len() - index);
        if *usage > equal_share {
            return equal_share.max(room / OWNERS_PROTECTED);
        }
        room_left -= usage;
    }
    room
}

/// A selection of the parts that must go. An item is a block or a queued write, and has one part for each share in it.
struct Trim<K> {
    /// The parts that are still kept, the oldest item first.
    kept: Vec<Vec<(Share<K>, usize)>>,
    losers: Vec<Vec<Share<K>>>,
}

impl<K: Copy + Eq + Hash> Trim<K> {
    fn usages<A: Eq + Hash>(&self, account_of: impl Fn(Share<K>) -> Option<A>) -> HashMap<A, usize> {
        let mut usages = HashMap::new();
        for (share, bytes) in self.kept.iter().flatten() {
            if let Some(account) = account_of(*share) {
                *usages.entry(account).or_default() += bytes;
            }
        }
        usages
    }

    /// Drops the oldest parts of each account until it is within its limit.
    fn drop_oldest<A: Eq + Hash>(&mut self, account_of: impl Fn(Share<K>) -> Option<A>, limit: impl Fn(&A) -> usize) {
        let mut usages = self.usages(&account_of);
        if usages.iter().all(|(account, usage)| *usage <= limit(account)) {
            return;
        }
        for (parts, losers) in self.kept.iter_mut().zip(&mut self.losers) {
            let mut accounts = parts.iter().filter_map(|(share, _)| account_of(*share));
            if accounts.all(|account| usages[&account] <= limit(&account)) {
                continue;
            }
            // Accounts near their limit lose too. Otherwise a block would be written again for each of them in turn.
            parts.retain(|(share, bytes)| {
                let Some(account) = account_of(*share) else {
                    return true;
                };
                let near_limit = limit(&account) / 4 * 3;
                let Some(usage) = usages.get_mut(&account).filter(|usage| **usage > near_limit) else {
                    return true;
                };
                *usage -= bytes;
                losers.push(*share);
                false
            });
        }
    }

    /// Brings each group of shares within `limit`, at the cost of the shares that hold the most of their group.
    fn limit_groups(&mut self, group_of: impl Fn(Share<K>) -> Option<K>, limit: usize) {
        let with_group = |share| Some((group_of(share)?, share));
        let mut usages_by_group = HashMap::<K, Vec<usize>>::new();
        for ((group, _), usage) in self.usages(with_group) {
            usages_by_group.entry(group).or_default().push(usage);
        }
        let share_limits: HashMap<K, usize> = usages_by_group
            .into_iter()
            .map(|(group, usages)| (group, fair_limit(usages.into_iter(), limit)))
            .collect();
        self.drop_oldest(with_group, |(group, _)| share_limits[group]);
        // Because of the floor, a group of very many shares may still be too large.
        self.drop_oldest(&group_of, |_| limit);
    }
}

/// Returns, for each item, the shares that lose their part of it, so that the rest fits into `room`.
///
/// `items` has the bytes of each share in each item, the oldest item first. A share loses its oldest parts.
pub fn losers<K: Copy + Eq + Hash>(items: &[impl AsRef<[(Share<K>, usize)]>], room: usize) -> Vec<Vec<Share<K>>> {
    let mut trim = Trim {
        kept: items.iter().map(|parts| parts.as_ref().to_vec()).collect(),
        losers: vec![Vec::new(); items.len()],
    };
    let by_writer = trim.usages(|share| Some(share.node.unwrap_or(share.owner)));
    trim.limit_groups(|share| share.node, fair_limit(by_writer.into_values(), room));
    let by_owner = trim.usages(|share| Some(share.owner));
    trim.limit_groups(|share| Some(share.owner), fair_limit(by_owner.into_values(), room));
    trim.drop_oldest(|_| Some(()), |()| room);
    trim.losers
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{Rng, SeedableRng};

    const ROOM: usize = 100_000;
    const SMALL_NAMESPACE: u32 = 1_000_000;
    const HONEST_NODE: u32 = 2_000_000;
    const NOISY_NODE: u32 = 3_000_000;

    fn share(owner: u32, node: Option<u32>) -> Share<u32> {
        Share { owner, node }
    }

    /// Trims a flood of 3,000 parts among which `small` has a few. Returns whether `small` has kept all of them.
    fn survives(small: Share<u32>, flood: impl Fn(u32) -> Share<u32>) -> bool {
        let mut random = rand::rngs::StdRng::seed_from_u64(1);
        let mut items = Vec::new();
        for index in 0..3000 {
            let mut parts = vec![(flood(random.random()), random.random_range(1..2000))];
            if index % 300 == 0 {
                parts.push((small, 50));
            }
            items.push(parts);
        }
        let losers = losers(&items, ROOM);
        let mut kept_bytes = 0;
        for (parts, losers) in items.iter().zip(&losers) {
            let kept = parts.iter().filter(|(share, _)| !losers.contains(share));
            kept_bytes += kept.map(|(_, bytes)| bytes).sum::<usize>();
        }
        assert!((ROOM / 2..=ROOM).contains(&kept_bytes), "{kept_bytes} bytes are kept");
        losers.iter().all(|losers| !losers.contains(&small))
    }

    #[test]
    fn the_rest_fits_and_a_small_owner_loses_nothing() {
        for owners in [1, 2, 10, 60, 5000] {
            let is_protected = (owners as usize) < OWNERS_PROTECTED;
            let has_survived = survives(share(SMALL_NAMESPACE, None), |random| share(random % owners, None));
            assert_eq!(has_survived, is_protected, "{owners} owners");
        }
    }

    #[test]
    fn a_node_pushes_out_only_its_own_entries() {
        for small in [share(0, None), share(0, Some(HONEST_NODE))] {
            for namespaces in [1, 10, 5000] {
                let flood = |random| share(random % namespaces, Some(NOISY_NODE));
                assert!(survives(small, flood), "{small:?}, {namespaces} namespaces");
            }
            // The namespaces are at their limits without the node.
            let flood = |random: u32| match random % 2 {
                0 => share(0, Some(NOISY_NODE)),
                _ => share(1 + random / 2 % 10, None),
            };
            assert!(survives(small, flood), "{small:?}");
        }
    }

    #[test]
    fn a_namespace_gains_no_room_through_its_nodes() {
        for small in [share(SMALL_NAMESPACE, None), share(SMALL_NAMESPACE, Some(HONEST_NODE))] {
            for nodes in [1, 10, 5000] {
                let flood = |random| share(0, Some(HONEST_NODE + random % nodes));
                assert!(survives(small, flood), "{small:?}, {nodes} nodes");
            }
        }
    }
}
