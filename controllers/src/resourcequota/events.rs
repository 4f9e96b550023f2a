//! Turns changes of quotas and of the objects that they count into work.
use super::{read, resources};
use crate::common::key;
use crate::common::untyped::field;
use keelson_client::informer::HasMeta;
use keelson_client::{DynamicObject, Event, Store, WorkQueue};
use keelson_quota::{Amounts, Footprint};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::Duration;

/// A burst of deletions leads to one recount.
const RELEASE_DELAY: Duration = Duration::from_millis(100);
/// Admission has charged new objects already, so counting them is not urgent.
const RECOUNT_DELAY: Duration = Duration::from_secs(1);

pub struct Events {
    pub quotas: Store<DynamicObject>,
    pub queue: WorkQueue<String>,
    /// By key of the quota: what objects gave up and its status does not show yet.
    pub freed: Mutex<HashMap<String, Amounts>>,
}

impl Events {
    pub fn on_quota(&self, event: &Event<DynamicObject>) {
        let key = key(&event.object().metadata);
        match event {
            Event::Updated(old, new) if field(old, "spec") == field(new, "spec") => {
                self.queue.add_after(key, RECOUNT_DELAY)
            }
            _ => self.queue.add(key),
        }
    }

    pub fn on_object<K: HasMeta>(&self, resource: &str, event: &Event<K>, footprint: impl Fn(&K) -> Footprint) {
        let mut quotas = self
            .quotas
            .list_namespace(event.object().meta().namespace.as_deref().unwrap_or_default());
        quotas.retain(|quota| resources(quota).contains(resource));
        if quotas.is_empty() {
            return;
        }
        let (old, new) = match event {
            Event::Added(new) => (None, Some(footprint(new))),
            Event::Updated(old, new) => (Some(footprint(old)), Some(footprint(new))),
            Event::Deleted(old) => (Some(footprint(old)), None),
        };
        if old == new {
            return;
        }
        for quota in quotas {
            let key = key(&quota.metadata);
            let freed = old
                .as_ref()
                .map(|old| read(&quota).growth(new.as_ref(), old))
                .unwrap_or_default();
            self.add_freed(&key, &freed);
            self.queue
                .add_after(key, if freed.is_empty() { RECOUNT_DELAY } else { RELEASE_DELAY });
        }
    }

    pub fn add_freed(&self, key: &str, freed: &Amounts) {
        if !freed.is_empty() {
            self.freed.lock().entry(key.to_owned()).or_default().add_all(freed);
        }
    }
}
