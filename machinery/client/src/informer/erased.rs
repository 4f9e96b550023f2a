//! Objects without their type. Stores, sinks and handlers work on these, so they are compiled once for all kinds.
//!
//! One informer holds objects of one type, so the conversions back to that type never fail.

use super::Event;
use super::meta::HasMeta;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use std::any::Any;
use std::sync::Arc;

/// [`HasMeta`] without `Debug`, which its vtable would keep in the program for every kind.
pub(crate) trait AnyObject: Any + Send + Sync {
    fn object_meta(&self) -> &ObjectMeta;
    fn object_meta_mut(&mut self) -> &mut ObjectMeta;
}

impl<K: HasMeta> AnyObject for K {
    fn object_meta(&self) -> &ObjectMeta {
        self.meta()
    }
    fn object_meta_mut(&mut self) -> &mut ObjectMeta {
        self.meta_mut()
    }
}

/// An object that a store shares with its readers.
pub(crate) type Stored = Arc<dyn AnyObject>;

/// Reads the JSON of one kind.
pub(crate) type Decode = fn(&[u8]) -> serde_json::Result<Box<dyn AnyObject>>;

/// The plain [`Decode`] of `K`.
pub(crate) fn decode<K: HasMeta + serde::de::DeserializeOwned>(json: &[u8]) -> serde_json::Result<Box<dyn AnyObject>> {
    Ok(Box::new(crate::json::from_slice::<K>(json)?))
}

pub(super) fn downcast<K: HasMeta>(object: Stored) -> Option<Arc<K>> {
    (object as Arc<dyn Any + Send + Sync>).downcast().ok()
}

pub(crate) fn unbox<K: HasMeta>(object: Box<dyn AnyObject>) -> Option<K> {
    Some(*(object as Box<dyn Any>).downcast().ok()?)
}

/// Takes an object before and after a change. It has no old state if it was added, and no new one if it was deleted.
pub(super) type Handler = Arc<dyn Fn(Option<&Stored>, Option<&Stored>) + Send + Sync>;

pub(super) fn handler<K: HasMeta>(typed: impl Fn(&Event<K>) + Send + Sync + 'static) -> Handler {
    Arc::new(move |old, new| with_event(old, new, &typed))
}

#[inline(never)]
fn with_event<K: HasMeta>(old: Option<&Stored>, new: Option<&Stored>, handler: &dyn Fn(&Event<K>)) {
    handler(
        &match (old.cloned().and_then(downcast), new.cloned().and_then(downcast)) {
            (None, Some(new)) => Event::Added(new),
            (Some(old), Some(new)) => Event::Updated(old, new),
            (Some(old), None) => Event::Deleted(old),
            (None, None) => return,
        },
    );
}
