//! Decides who loses entries when the queue or a ring of the journal is full: the owners that hold the most.

use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::hash::Hash;

/// An owner's limit is never below one part in so many of the room. Otherwise thousands of namespaces, which may be long
/// gone, would leave no room for the newest entries of any.
const OWNERS_PROTECTED: usize = 64;

/// Whose share of the journal an entry takes, as a hash.
pub type Owner = u64;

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

/// Returns the highest limit for each owner under which all fit into the room.
fn fair_limit(mut usages: Vec<usize>, mut room: usize) -> usize {
    usages.sort_unstable();
    for (index, usage) in usages.iter().enumerate() {
        let equal_share = room / (usages.len() - index);
        if *usage > equal_share {
            return equal_share;
        }
        room -= usage;
    }
    usize::MAX
}

/// Returns, for each item, the owners who lose their part of it, so that the rest fits into `room`.
///
/// `items` has the bytes of each owner in each item, the oldest item first. An owner loses its oldest parts.
pub fn losers<K: Copy + Eq + Hash>(items: &[impl AsRef<[(K, usize)]>], room: usize) -> Vec<Vec<K>> {
    let mut usages = HashMap::<K, usize>::new();
    for (owner, bytes) in items.iter().flat_map(AsRef::as_ref) {
        *usages.entry(*owner).or_default() += bytes;
    }
    let limit = fair_limit(usages.values().copied().collect(), room).max(room / OWNERS_PROTECTED);
    let mut losers = vec![Vec::new(); items.len()];
    for (parts, losers) in items.iter().map(AsRef::as_ref).zip(&mut losers) {
        if parts.iter().all(|(owner, _)| usages[owner] <= limit) {
            continue;
        }
        // Owners near the limit go too. Otherwise a block would be written again for each of them in turn.
        for (owner, bytes) in parts {
            if let Some(usage) = usages.get_mut(owner).filter(|usage| **usage > limit / 4 * 3) {
                *usage -= bytes;
                losers.push(*owner);
            }
        }
    }
    let mut total: usize = usages.values().sum();
    for (parts, losers) in items.iter().map(AsRef::as_ref).zip(&mut losers) {
        if total <= room {
            break;
        }
        let kept = parts.iter().filter(|(owner, _)| !losers.contains(owner));
        total -= kept.map(|(_, bytes)| bytes).sum::<usize>();
        *losers = parts.iter().map(|(owner, _)| *owner).collect();
    }
    losers
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{Rng, SeedableRng};

    #[test]
    fn the_rest_fits_and_a_small_owner_loses_nothing() {
        const ROOM: usize = 100_000;
        const SMALL: u32 = u32::MAX;
        let mut random = rand::rngs::StdRng::seed_from_u64(1);
        for owners in [1, 2, 10, 60, 5000] {
            let mut items = Vec::new();
            for index in 0..3000 {
                let mut parts = vec![(random.random_range(0..owners), random.random_range(1..2000))];
                if index % 300 == 0 {
                    parts.push((SMALL, 100));
                }
                items.push(parts);
            }
            let losers = losers(&items, ROOM);
            let kept_bytes = |(parts, losers): (&Vec<(u32, usize)>, &Vec<u32>)| -> usize {
                let kept = parts.iter().filter(|(owner, _)| !losers.contains(owner));
                kept.map(|(_, bytes)| bytes).sum()
            };
            let kept: usize = items.iter().zip(&losers).map(kept_bytes).sum();
            assert!((ROOM / 2..=ROOM).contains(&kept), "{owners} owners keep {kept}");
            let is_protected = (owners as usize) < OWNERS_PROTECTED;
            assert_eq!(losers.iter().all(|losers| !losers.contains(&SMALL)), is_protected);
        }
    }
}
