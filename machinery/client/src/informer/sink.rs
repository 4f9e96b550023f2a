//! Decodes what a reflector delivers, and hands a list on only when it is whole.
use super::meta::HasMeta;
use super::store::key_of;
use crate::reflector::{Sink, Unreadable};
use std::collections::BTreeMap;
use std::sync::Arc;

/// An object as the server sent it.
pub(crate) type Decoded<K> = Result<Box<K>, Arc<Unreadable>>;

/// Takes decoded objects.
pub(crate) trait Consumer<K>: Send + Sync {
    /// Changes an object as it arrives, so that a list in progress holds no more than is kept.
    fn prepare(&self, _object: &mut K) {}
    /// Ends a first list whose objects were put one by one.
    fn end_streamed_list(&self) {}
    fn put(&self, key: String, object: Decoded<K>);
    fn delete(&self, key: &str, object: Decoded<K>);
    /// All objects that exist, by key.
    fn replace(&self, objects: BTreeMap<String, Decoded<K>>);
}

pub(crate) struct Decoder<K> {
    decode: fn(&[u8]) -> serde_json::Result<K>,
    consumer: Arc<dyn Consumer<K>>,
    /// The list in progress.
    listed: Option<BTreeMap<String, Decoded<K>>>,
    /// The objects of the next list are handed on as they come.
    pub streams_next_list: bool,
}

impl<K: HasMeta> Decoder<K> {
    pub fn new(decode: fn(&[u8]) -> serde_json::Result<K>, consumer: Arc<dyn Consumer<K>>) -> Self {
        Decoder {
            decode,
            consumer,
            listed: None,
            streams_next_list: false,
        }
    }

    fn pass(&mut self, key: String, object: Decoded<K>, deleted: bool) {
        match (&mut self.listed, deleted) {
            (Some(listed), false) => drop(listed.insert(key, object)),
            (Some(listed), true) => drop(listed.remove(&key)),
            (None, false) => self.consumer.put(key, object),
            (None, true) => self.consumer.delete(&key, object),
        }
    }
}

impl<K: HasMeta> Sink for Decoder<K> {
    fn begin_list(&mut self) {
        self.listed = (!std::mem::take(&mut self.streams_next_list)).then(BTreeMap::new);
    }

    fn take(&mut self, json: &str, deleted: bool) -> serde_json::Result<String> {
        let mut object = Box::new((self.decode)(json.as_bytes())?);
        let version = object.meta().resource_version.clone().unwrap_or_default();
        let key = key_of(&*object);
        self.consumer.prepare(&mut object);
        self.pass(key, Ok(object), deleted);
        Ok(version)
    }

    fn take_unreadable(&mut self, object: &Arc<Unreadable>, deleted: bool) {
        self.pass(object.key(), Err(object.clone()), deleted);
    }

    fn end_list(&mut self) {
        match self.listed.take() {
            Some(all) => self.consumer.replace(all),
            None => self.consumer.end_streamed_list(),
        }
    }
}

/// Keeps the readable objects of a list.
impl<K: HasMeta> Consumer<K> for parking_lot::Mutex<Vec<K>> {
    fn put(&self, _: String, object: Decoded<K>) {
        self.lock().extend(object.map(|object| *object));
    }

    fn delete(&self, key: &str, _: Decoded<K>) {
        self.lock().retain(|object| key_of(object) != key);
    }

    fn replace(&self, objects: BTreeMap<String, Decoded<K>>) {
        *self.lock() = objects.into_values().flatten().map(|object| *object).collect();
    }
}
