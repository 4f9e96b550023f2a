//! The sink of a compact informer. It stores the objects of a list as they come, so they are never all decoded at once.

use super::entry::Recent;
use super::erased::{Decode, Stored};
use super::shared::Shared;
use super::sink::Consumer;
use super::store::key_of_metadata;
use crate::reflector::{Sink, Unreadable};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) struct CompactSink {
    pub shared: Arc<Shared>,
    pub recent: Arc<Recent>,
    /// For objects that do not stay decoded.
    pub decode_briefly: Decode,
    /// The keys from before the list in progress that it has not had yet.
    pub unlisted: BTreeSet<Arc<str>>,
}

impl CompactSink {
    /// An object of another uid under the same name is a delete and an add.
    fn note_listed(&mut self, key: &str, uid: &Option<String>) {
        if self.unlisted.remove(key)
            && uid.is_some()
            && self
                .shared
                .store
                .get(key)
                .is_some_and(|old| old.object_meta().uid != *uid)
        {
            self.shared.remove(key, None);
        }
    }
}

impl Sink for CompactSink {
    fn begin_list(&mut self) {
        let unreadable = self
            .shared
            .store
            .unreadable()
            .into_iter()
            .map(|object| object.key().into());
        self.unlisted = unreadable.chain(self.shared.store.keys()).collect();
    }

    fn take(&mut self, json: &str, deleted: bool) -> serde_json::Result<String> {
        let is_brief = !*self.shared.synced.borrow() && self.recent.is_exceeded_by(self.shared.store.len());
        let decode = if is_brief {
            self.decode_briefly
        } else {
            self.recent.decode
        };
        let object = Stored::from(decode(json.as_bytes())?);
        let (key, version) = (
            key_of_metadata(object.object_meta()),
            object.object_meta().resource_version.clone(),
        );
        self.note_listed(&key, &object.object_meta().uid);
        match deleted {
            true => self.shared.remove(&key, Some(object)),
            false if is_brief => self
                .recent
                .with_brief_entry(object, json, |entry| self.shared.insert(&key, entry)),
            false => self.shared.insert(&key, self.recent.entry(object, json)),
        }
        Ok(version.unwrap_or_default())
    }

    fn take_unreadable(&mut self, object: &Arc<Unreadable>, deleted: bool) {
        self.note_listed(&object.key(), &object.metadata.uid);
        match deleted {
            true => self.shared.remove(&object.key(), None),
            false => self.shared.put(object.key(), Err(object.clone())),
        }
    }

    fn end_list(&mut self) {
        std::mem::take(&mut self.unlisted)
            .iter()
            .for_each(|key| self.shared.remove(key, None));
        self.shared.synced.send_replace(true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::informer::{Store, erased};
    use crate::{Event, ObjectExt};
    use k8s_openapi::api::core::v1::ConfigMap;
    use parking_lot::Mutex;

    #[test]
    fn a_second_list_reports_its_differences_from_objects_that_are_no_longer_decoded() {
        let (shared, seen) = (Arc::new(Shared::new()), Arc::new(Mutex::new(Vec::new())));
        let mut sink = CompactSink {
            shared: shared.clone(),
            decode_briefly: erased::decode::<ConfigMap>,
            recent: Recent::new(erased::decode::<ConfigMap>, 1),
            unlisted: BTreeSet::new(),
        };
        let mut list = |objects: &[[&str; 3]]| {
            sink.begin_list();
            for [name, uid, version] in objects {
                let object = serde_json::json!({"metadata": {"name": name, "uid": uid, "resourceVersion": version}});
                sink.take(&object.to_string(), false).unwrap();
            }
            sink.end_list();
        };
        list(&[["a", "A", "1"], ["b", "B", "1"], ["c", "C", "1"], ["d", "D", "1"]]);
        let store = Store::<ConfigMap>::new(shared.store.clone());
        store.add_index("version", |map| {
            map.metadata.resource_version.clone().into_iter().collect()
        });
        let log = seen.clone();
        let note = move |event: &Event<ConfigMap>| {
            let sign = match event {
                Event::Added(_) => '+',
                Event::Updated(..) => '~',
                Event::Deleted(_) => '-',
            };
            log.lock().push(format!("{sign}{}", event.object().uid()));
        };
        shared.add_handler(erased::handler(note), crate::informer::shared::Since::Start, None);
        list(&[["a", "A", "1"], ["b", "B", "2"], ["c", "E", "2"]]);
        assert_eq!(seen.lock().join(" "), "+A +B +C +D ~B -C +E -D");
        assert_eq!(
            ["1", "2"].map(|version| store.by_index("version", version).len()),
            [1, 2]
        );
    }
}
