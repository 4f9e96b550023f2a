//! Keeps expired entries from piling up in a cache.

use std::collections::HashMap;
use std::hash::Hash;

/// Removes the expired entries of a map, if the next insertion would make it grow. Call it before each insertion.
///
/// The map's size then follows the number of live entries, at a constant average cost for each insertion.
pub fn sweep_before_growth<K: Eq + Hash, V>(map: &mut HashMap<K, V>, is_expired: impl Fn(&V) -> bool) {
    if map.len() < map.capacity() {
        return;
    }
    map.retain(|_, value| !is_expired(value));
    let remaining = map.len();
    map.shrink_to(2 * remaining);
    map.reserve(remaining);
}
