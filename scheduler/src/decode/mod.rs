//! Reads pods and nodes from JSON into their compact forms, without building the whole objects.
mod node;
mod pod;
mod wire;

use ahash::AHashMap;
pub use node::NodeDecoder;
pub use pod::{DecodedPod, PodDecoder};
use std::sync::{Arc, Weak};
pub use wire::Header;
pub use wire::POD_FIELDS;

/// Shares equal values, by their digests, for as long as anybody holds them.
struct Interner<T: ?Sized> {
    values: AHashMap<u64, Weak<T>>,
    /// The size at which dead entries are dropped next.
    sweep_at: usize,
}

impl<T: ?Sized> Default for Interner<T> {
    fn default() -> Self {
        Interner {
            values: AHashMap::default(),
            sweep_at: 0,
        }
    }
}

impl<T: ?Sized> Interner<T> {
    fn get(&self, digest: u64) -> Option<Arc<T>> {
        self.values.get(&digest)?.upgrade()
    }

    fn insert(&mut self, digest: u64, value: Arc<T>) -> Arc<T> {
        if self.values.len() >= self.sweep_at {
            self.values.retain(|_, value| value.strong_count() > 0);
            self.sweep_at = 2 * self.values.len() + 16;
        }
        self.values.insert(digest, Arc::downgrade(&value));
        value
    }
}

impl Interner<str> {
    fn text(&mut self, text: &str) -> Arc<str> {
        let digest = crate::framework::digest_of(text);
        self.get(digest).unwrap_or_else(|| self.insert(digest, text.into()))
    }

    fn labels(&mut self, json: wire::Raw) -> serde_json::Result<crate::framework::Labels> {
        let labels: std::collections::BTreeMap<String, String> = serde_json::from_str(json.map_or("{}", |j| j.get()))?;
        Ok(labels
            .iter()
            .map(|(key, value)| (self.text(key), self.text(value)))
            .collect())
    }
}
