//! The labels of a cached object, shared with others that have the same.

use keelson_stdx::Interner;
use parking_lot::Mutex;
use std::sync::{Arc, LazyLock};

static RECENT: LazyLock<Mutex<Interner<Pairs>>> = LazyLock::new(Mutex::default);
/// Hashing more would keep other threads waiting for the lock.
const SHARED_BYTES_MAX: usize = 2048;

/// Keys and values.
#[derive(Clone, Debug)]
pub struct Labels(Arc<Pairs>);

#[derive(Debug, Default, PartialEq, Eq, Hash)]
struct Pairs {
    text: Box<str>,
    /// Where each key and its value end in the text.
    ends: Box<[[u32; 2]]>,
}

impl Labels {
    pub(super) fn new(pairs: &[(String, String)]) -> Labels {
        let mut text = String::with_capacity(pairs.iter().map(|(key, value)| key.len() + value.len()).sum());
        let mut append = |part: &String| {
            text += part;
            text.len() as u32
        };
        let ends = pairs.iter().map(|(key, value)| [key, value].map(&mut append)).collect();
        let pairs = Pairs {
            text: text.into(),
            ends,
        };
        Labels(if pairs.text.len() <= SHARED_BYTES_MAX {
            RECENT.lock().intern(pairs)
        } else {
            pairs.into()
        })
    }

    /// Each key with its value.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.ends.iter().scan(0, |start, ends| {
            let [key, value] = ends.map(|end| self.0.text.get(std::mem::replace(start, end as usize)..end as usize));
            key.zip(value)
        })
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.0.text.len() + size_of_val(&*self.0.ends)
    }
}
