//! Gives all watches of one node their bookmarks at the same moment, so that these leave in one write to its connection.

use keelson_auth::node::USER_PREFIX;
use keelson_net::time_grid;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;
use tokio::time::Instant;

/// The number of moments in a tick over which the nodes are spread. The nodes of one share a wake-up of the server.
const SLOTS_PER_TICK: u8 = 60;

/// The moment of each tick at which a node gets its bookmarks.
#[derive(Clone, Copy, Debug)]
pub(super) struct BookmarkSlot(u8);

impl BookmarkSlot {
    /// Returns the slot of a node. Any other tenant has none, because it may have thousands of watches.
    pub(super) fn of_tenant(tenant: &str) -> Option<BookmarkSlot> {
        let node = tenant.strip_prefix(USER_PREFIX)?;
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(node);
        Some(BookmarkSlot((hash % u64::from(SLOTS_PER_TICK)) as u8))
    }

    /// Returns when a watch gets its next bookmark. The pause is rounded up to whole ticks, and counts from the last slot.
    ///
    /// A pause below one tick stays as it is, because the history would forget the watch's place before the next slot.
    pub(super) fn next_bookmark_at(self, now: Instant, pause: Duration, tick: Duration) -> Instant {
        if pause < tick {
            return now + pause;
        }
        let offset = tick * u32::from(self.0) / u32::from(SLOTS_PER_TICK);
        let last_slot_at = time_grid::round_down(now + offset, tick) - offset;
        last_slot_at + tick * pause.div_duration_f64(tick).ceil() as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    const TICK: Duration = Duration::from_secs(60);

    fn slot_of(number: usize) -> BookmarkSlot {
        BookmarkSlot::of_tenant(&format!("system:node:node-{number}")).unwrap()
    }

    #[test]
    fn a_pause_keeps_its_length_from_one_slot_to_the_next() {
        let slot = slot_of(0);
        let slot_at = slot.next_bookmark_at(Instant::now(), TICK, TICK);
        let lateness = Duration::from_millis(3);
        for (pause_seconds, expected_seconds) in [(60, 60), (100, 120), (240, 240)] {
            let next = slot.next_bookmark_at(slot_at + lateness, Duration::from_secs(pause_seconds), TICK);
            assert_eq!(next - slot_at, Duration::from_secs(expected_seconds));
        }
        let now = slot_at + lateness;
        assert_eq!(slot.next_bookmark_at(now, TICK / 6, TICK), now + TICK / 6);
    }

    #[test]
    fn nodes_are_spread_over_the_whole_tick_and_other_tenants_have_no_slot() {
        let now = Instant::now();
        let times = BTreeSet::from_iter((0..5000).map(|number| slot_of(number).next_bookmark_at(now, TICK, TICK)));
        assert_eq!(times.len(), usize::from(SLOTS_PER_TICK));
        assert!(times.iter().all(|time| *time > now && *time <= now + TICK));
        assert!(BookmarkSlot::of_tenant("system:serviceaccount:shop").is_none());
    }
}
