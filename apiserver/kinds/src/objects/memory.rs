//! Objects in a map, for the tests of what stands on [`Objects`].
#![allow(clippy::unwrap_used)]

use super::*;
use parking_lot::Mutex;
use std::collections::BTreeMap;

type Key = (String, String, String, String);

#[derive(Default)]
pub struct Memory {
    objects: Mutex<BTreeMap<Key, Value>>,
    watchers: Mutex<Vec<(String, String, mpsc::Sender<Change>)>>,
}

fn key(group: &str, plural: &str, namespace: &str, name: &str) -> Key {
    (group.into(), plural.into(), namespace.into(), name.into())
}

impl Memory {
    pub fn put(&self, group: &str, plural: &str, object: Value) {
        let of = |k: &str| object["metadata"][k].as_str().unwrap_or_default().to_owned();
        let k = key(group, plural, &of("namespace"), &of("name"));
        self.objects.lock().insert(k, object.clone());
        self.tell(group, plural, Change::Put(object));
    }
    pub fn delete(&self, group: &str, plural: &str, namespace: &str, name: &str) {
        if let Some(o) = self.objects.lock().remove(&key(group, plural, namespace, name)) {
            self.tell(group, plural, Change::Deleted(o));
        }
    }
    pub fn find(&self, group: &str, plural: &str, namespace: &str, name: &str) -> Option<Value> {
        self.objects.lock().get(&key(group, plural, namespace, name)).cloned()
    }
    pub fn count(&self) -> usize {
        self.objects.lock().len()
    }
    fn tell(&self, group: &str, plural: &str, change: Change) {
        for (g, p, w) in self.watchers.lock().iter() {
            if g == group && p == plural {
                w.try_send(change.clone()).unwrap();
            }
        }
    }
}

#[async_trait::async_trait]
impl Objects for Memory {
    async fn get(&self, r: &Arc<Kind>, namespace: &str, name: &str) -> Result<Option<Value>, ApiError> {
        Ok(self.find(&r.group, &r.plural, namespace, name))
    }
    async fn list(&self, r: &Arc<Kind>, namespace: &str) -> Result<Vec<Value>, ApiError> {
        let objects = self.objects.lock();
        Ok(objects
            .iter()
            .filter(|(k, _)| r.group == k.0 && r.plural == k.1 && (namespace.is_empty() || k.2 == namespace))
            .map(|(_, v)| v.clone())
            .collect())
    }
    async fn create(&self, r: &Arc<Kind>, namespace: &str, mut object: Value) -> Result<Value, ApiError> {
        let name = object["metadata"]["name"].as_str().unwrap().to_owned();
        if self.find(&r.group, &r.plural, namespace, &name).is_some() {
            return Err(ApiError::already_exists(&r.group, &r.plural, &name));
        }
        if r.namespaced {
            object["metadata"]["namespace"] = namespace.into();
        }
        object["metadata"]["uid"] = uuid::Uuid::new_v4().to_string().into();
        self.put(&r.group, &r.plural, object.clone());
        Ok(object)
    }
    async fn update(&self, r: &Arc<Kind>, namespace: &str, name: &str, object: Value) -> Result<Value, ApiError> {
        if self.find(&r.group, &r.plural, namespace, name).is_none() {
            return Err(ApiError::not_found(&r.group, &r.plural, name));
        }
        self.put(&r.group, &r.plural, object.clone());
        Ok(object)
    }
    async fn watch(&self, r: &Arc<Kind>) -> Result<mpsc::Receiver<Change>, ApiError> {
        let (tx, rx) = mpsc::channel(1000);
        tx.try_send(Change::Reset(self.list(r, "").await?)).unwrap();
        self.watchers
            .lock()
            .push((r.group.to_string(), r.plural.to_string(), tx));
        Ok(rx)
    }
}
