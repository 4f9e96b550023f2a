//! An object in a store: decoded for good, or kept as compressed JSON and decoded while it is in use.

use super::erased::{Decode, Stored};
use bytes::Bytes;
use keelson_machinery::packed::{Packed, Packer};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};

#[derive(Clone)]
pub(super) enum Entry {
    Decoded(Stored),
    Compact(Arc<Compact>),
}

pub(super) struct Compact {
    recent: Arc<Recent>,
    json: Packed,
    decoded: Mutex<Option<Stored>>,
}

/// The compact entries of one store that hold their decoded objects.
pub(super) struct Recent {
    pub decode: Decode,
    queue: Mutex<Queue>,
    packer: Mutex<Packer>,
}

struct Queue {
    /// The oldest first.
    entries: VecDeque<Weak<Compact>>,
    capacity: usize,
}

impl Recent {
    pub fn new(decode: Decode, capacity: usize) -> Arc<Recent> {
        let queue = Mutex::new(Queue {
            entries: VecDeque::new(),
            capacity,
        });
        Arc::new(Recent {
            decode,
            queue,
            packer: Mutex::default(),
        })
    }

    fn compact(self: &Arc<Self>, object: Stored, json: &str, pack: fn(&mut Packer, &mut Packed)) -> Arc<Compact> {
        let mut json = Bytes::copy_from_slice(json.as_bytes()).into();
        pack(&mut self.packer.lock(), &mut json);
        Arc::new(Compact {
            recent: self.clone(),
            json,
            decoded: Mutex::new(Some(object)),
        })
    }

    /// The entry of an object that `decode` has made of `json`.
    pub fn entry(self: &Arc<Self>, object: Stored, json: &str) -> Entry {
        let compact = self.compact(object, json, Packer::pack);
        self.push(&compact, 1);
        Entry::Compact(compact)
    }

    /// Whether a store of this size has more objects than stay decoded.
    pub fn is_exceeded_by(&self, objects: usize) -> bool {
        objects >= self.queue.lock().capacity
    }

    /// Lends the entry of a list's next object, which is decoded only meanwhile.
    pub fn with_brief_entry(self: &Arc<Self>, object: Stored, json: &str, insert: impl FnOnce(Entry)) {
        let compact = self.compact(object, json, Packer::pack_next_of_list);
        insert(Entry::Compact(compact.clone()));
        *compact.decoded.lock() = None;
    }

    fn push(&self, entry: &Arc<Compact>, read_together: usize) {
        let queue = &mut *self.queue.lock();
        // Otherwise each reconcile of a very large owner would decode all its pods.
        queue.capacity = queue.capacity.max(read_together + read_together / 2);
        queue.entries.push_back(Arc::downgrade(entry));
        if queue.entries.len() > queue.capacity
            && let Some(oldest) = queue.entries.pop_front().and_then(|entry| entry.upgrade())
        {
            *oldest.decoded.lock() = None;
        }
    }
}

impl Entry {
    /// The object, for a reader that will not come back to it. Its text was decoded before, so it is always `Some`.
    pub fn peek(&self) -> Option<Stored> {
        match self {
            Entry::Decoded(object) => Some(object.clone()),
            Entry::Compact(compact) => {
                let decoded = compact.decoded.lock().clone();
                decoded.or_else(|| (compact.recent.decode)(&compact.json.unpack()).ok().map(Arc::from))
            }
        }
    }

    /// As [`Entry::peek`], and it stays decoded for a while, as do the others that are read with it.
    pub fn read(&self, together: usize) -> Option<Stored> {
        let object = self.peek()?;
        if let Entry::Compact(compact) = self {
            let is_new = compact.decoded.lock().replace(object.clone()).is_none();
            if is_new {
                compact.recent.push(compact, together);
            }
        }
        Some(object)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::informer::{Slim, erased::decode};

    #[test]
    fn the_text_of_a_decoded_object_is_compressed_too() {
        let recent = Recent::new(decode::<Slim>, usize::MAX);
        let json = format!(r#"{{"metadata": {{"name": "{}"}}}}"#, "a".repeat(4000));
        let held_bytes = || {
            let entry = recent.entry(decode::<Slim>(json.as_bytes()).unwrap().into(), &json);
            let Entry::Compact(compact) = entry else { unreachable!() };
            compact.json.held_bytes()
        };
        // The packer learns from the first megabyte.
        assert!(std::iter::repeat_with(held_bytes).take(1000).any(|bytes| bytes < 400));
    }

    #[test]
    fn the_objects_of_a_list_share_what_they_have_in_common_with_their_neighbours() {
        const OBJECTS_PER_OWNER: u128 = 10;
        let recent = Recent::new(decode::<Slim>, 0);
        let mut entries = Vec::new();
        for number in 0..1000 {
            let owner = (number / OBJECTS_PER_OWNER + 3).wrapping_pow(101);
            let name = format!("{}-{number}", owner.to_string().repeat(100));
            let json = format!(r#"{{"metadata": {{"name": "{name}"}}}}"#);
            let object = decode::<Slim>(json.as_bytes()).unwrap().into();
            recent.with_brief_entry(object, &json, |entry| entries.push((name, entry)));
        }
        for (name, entry) in &entries {
            assert_eq!(entry.peek().unwrap().object_meta().name.as_ref(), Some(name));
        }
        let Some((_, Entry::Compact(last))) = entries.last() else {
            unreachable!()
        };
        assert!(last.json.held_bytes() < 20, "{}", last.json.held_bytes());
    }

    #[test]
    fn only_recent_objects_stay_decoded() {
        let recent = Recent::new(decode::<Slim>, 2);
        let texts = (0..10).map(|n| format!(r#"{{"metadata": {{"name": "{n}"}}}}"#));
        let entries =
            Vec::from_iter(texts.map(|json| recent.entry(decode::<Slim>(json.as_bytes()).unwrap().into(), &json)));
        let number = |object: Stored| object.object_meta().name.as_ref().unwrap().parse::<u32>().unwrap();
        let held = || {
            Vec::from_iter(
                entries
                    .iter()
                    .filter_map(Entry::peek)
                    .filter(|n| Arc::strong_count(n) > 1)
                    .map(number),
            )
        };
        assert_eq!(held(), [8, 9]);
        assert_eq!(entries[3].read(1).map(number), Some(3));
        assert_eq!(held(), [3, 9]);
        assert!(entries.iter().filter_map(|entry| entry.read(10)).map(number).eq(0..10));
        assert_eq!(held().len(), 10);
    }
}
