//! Decodes what a reflector delivers, and hands a list on only when it is whole.
use super::erased::{AnyObject, Decode};
use super::store::key_of_metadata;
use crate::reflector::{Sink, Unreadable};
use std::collections::BTreeMap;
use std::sync::Arc;

/// An object as the server sent it.
pub(crate) type Decoded = Result<Box<dyn AnyObject>, Arc<Unreadable>>;

/// Takes decoded objects.
pub(crate) trait Consumer: Send + Sync {
    /// Changes an object as it arrives, so that a list in progress holds no more than is kept.
    fn prepare(&self, _object: &mut dyn AnyObject) {}
    /// Ends a first list whose objects were put one by one.
    fn end_streamed_list(&self) {}
    fn put(&self, key: String, object: Decoded);
    fn delete(&self, key: &str, object: Decoded);
    /// All objects that exist, by key.
    fn replace(&self, objects: BTreeMap<String, Decoded>);
}

pub(crate) struct Decoder {
    decode: Decode,
    consumer: Arc<dyn Consumer>,
    /// The list in progress.
    listed: Option<BTreeMap<String, Decoded>>,
    /// The objects of the next list are handed on as they come.
    pub streams_next_list: bool,
}

impl Decoder {
    pub fn new(decode: Decode, consumer: Arc<dyn Consumer>) -> Self {
        Decoder {
            decode,
            consumer,
            listed: None,
            streams_next_list: false,
        }
    }

    fn pass(&mut self, key: String, object: Decoded, deleted: bool) {
        match (&mut self.listed, deleted) {
            (Some(listed), false) => drop(listed.insert(key, object)),
            (Some(listed), true) => drop(listed.remove(&key)),
            (None, false) => self.consumer.put(key, object),
            (None, true) => self.consumer.delete(&key, object),
        }
    }
}

impl Sink for Decoder {
    fn begin_list(&mut self) {
        self.listed = (!std::mem::take(&mut self.streams_next_list)).then(BTreeMap::new);
    }

    fn take(&mut self, json: &str, deleted: bool) -> serde_json::Result<String> {
        let mut object = (self.decode)(json.as_bytes())?;
        let version = object.object_meta().resource_version.clone().unwrap_or_default();
        let key = key_of_metadata(object.object_meta());
        self.consumer.prepare(&mut *object);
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
impl Consumer for parking_lot::Mutex<Vec<Box<dyn AnyObject>>> {
    fn put(&self, _: String, object: Decoded) {
        self.lock().extend(object);
    }

    fn delete(&self, key: &str, _: Decoded) {
        self.lock()
            .retain(|object| key_of_metadata(object.object_meta()) != key);
    }

    fn replace(&self, objects: BTreeMap<String, Decoded>) {
        *self.lock() = objects.into_values().flatten().collect();
    }
}
