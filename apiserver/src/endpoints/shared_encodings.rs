//! Limits the encoded events that are kept for watchers which have not sent them yet.
//!
//! All watchers of an event share its encodings. Without a limit, one that has stalled would keep alive whatever the others
//! encode, which is several times the size of the objects.

use keelson_api_common::limits::SHARED_ENCODINGS_BYTES_MAX;
use keelson_kinds::stored::object::Encodings;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};

/// `SharedEncodings` remembers the events that were encoded last, and clears the encodings of earlier ones.
#[derive(Clone, Default)]
pub struct SharedEncodings(Arc<Mutex<Recent>>);

#[derive(Default)]
struct Recent {
    /// The events with the sizes of their encodings, the oldest first.
    events: VecDeque<(Weak<Encodings>, usize)>,
    bytes: usize,
}

impl SharedEncodings {
    /// Counts a new encoding of an event. The caller must not be encoding one.
    pub fn count(&self, encodings: &Arc<Encodings>, bytes: usize) {
        // No other watcher has this event, so the encoding ends with the caller's reference.
        if Arc::strong_count(encodings) == 1 {
            return;
        }
        let mut evicted = Vec::new();
        let mut recent = self.0.lock();
        recent.bytes += bytes;
        while let Some((oldest, oldest_bytes)) = recent.events.front()
            && (recent.bytes > SHARED_ENCODINGS_BYTES_MAX || oldest.strong_count() == 0)
        {
            evicted.extend(oldest.upgrade());
            recent.bytes -= *oldest_bytes;
            recent.events.pop_front();
        }
        recent.events.push_back((Arc::downgrade(encodings), bytes));
        // Clearing may wait for a watcher that is encoding.
        drop(recent);
        for encodings in evicted {
            encodings.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    #[test]
    fn a_stalled_watcher_keeps_only_the_last_encodings() {
        let shared = SharedEncodings::default();
        let mut stalled_queue = Vec::new();
        for _ in 0..5 {
            let encodings = Arc::<Encodings>::default();
            stalled_queue.push(encodings.clone());
            assert!(encodings.get_or_encode((0, 0), || Ok::<_, ()>(Bytes::new())).is_ok());
            shared.count(&encodings, SHARED_ENCODINGS_BYTES_MAX / 2);
        }
        let is_kept = |encodings: &Arc<Encodings>| encodings.get_or_encode((0, 0), || Err(())).is_ok();
        let kept: Vec<bool> = stalled_queue.iter().map(is_kept).collect();
        assert_eq!(kept, [false, false, false, true, true]);
    }
}
