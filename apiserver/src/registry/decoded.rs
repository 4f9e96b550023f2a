//! Keeps the trees of the cached objects that admission reads for every write: Namespaces, accounts and classes.
//!
//! A tree belongs to one version in the watch cache, which never changes. The cache alone decides which version a request
//! sees, so nothing here has to be invalidated.

use keelson_kinds::Kind;
use keelson_kinds::stored::Object;
use keelson_machinery::status::ApiError;
use parking_lot::Mutex;
use serde_json::Value;
use std::sync::{Arc, Weak};

/// A version's revision chooses its slot, and displaces the version that was there.
const SLOTS: usize = 251;
/// A larger object is decoded each time. A tree can take many times its stored size.
const KEPT_OBJECT_BYTES_MAX: usize = 4 << 10;

struct DecodedObject {
    /// While this exists, no other object can get the same address.
    source: Weak<Object>,
    tree: Arc<Value>,
}

/// The trees that were decoded last.
pub(super) struct DecodedObjects {
    slots: Box<[Mutex<Option<DecodedObject>>]>,
}

impl Default for DecodedObjects {
    fn default() -> Self {
        DecodedObjects {
            slots: (0..SLOTS).map(|_| Mutex::default()).collect(),
        }
    }
}

impl DecodedObjects {
    /// Returns the tree of an object. All callers must name the same version of its kind.
    pub(super) fn tree(&self, kind: &Kind, object: &Arc<Object>) -> Result<Arc<Value>, ApiError> {
        if seeded!(AdmissionFactsStale) {
            let mut trees = self
                .slots
                .iter()
                .filter_map(|slot| Some(slot.lock().as_ref()?.tree.clone()));
            if let Some(tree) = trees.find(|tree| tree["metadata"]["uid"] == *object.meta.uid) {
                return Ok(tree);
            }
        }
        let slot = &self.slots[object.revision as usize % SLOTS];
        if let Some(decoded) = &*slot.lock()
            && decoded.source.as_ptr() == Arc::as_ptr(object)
        {
            return Ok(decoded.tree.clone());
        }
        let tree = Arc::new(object.tree(kind)?);
        if object.value.len() <= KEPT_OBJECT_BYTES_MAX {
            *slot.lock() = Some(DecodedObject {
                source: Arc::downgrade(object),
                tree: tree.clone(),
            });
        }
        Ok(tree)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_storage::KeyValue;
    use serde_json::json;

    async fn namespace(kind: &Kind, revision: u64, note: &str) -> Arc<Object> {
        let tree =
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "n", "annotations": {"note": note}}});
        let stored = KeyValue {
            key: "/registry/namespaces/n".into(),
            value: keelson_kinds::stored::encode(kind, tree).await.unwrap().into(),
            mod_revision: revision,
            create_revision: 1,
            is_stale: false,
        };
        Arc::new(Object::load(kind, &stored, ""))
    }

    #[tokio::test]
    async fn a_small_version_is_decoded_once_and_never_mistaken_for_another() {
        let kind = keelson_kinds::require("", "v1", "namespaces").unwrap();
        let decoded = DecodedObjects::default();
        let large = "x".repeat(KEPT_OBJECT_BYTES_MAX);
        // They all have the same slot. A revision comes twice if the datastore is restored.
        for (revision, note) in [(1, "first"), (1 + SLOTS as u64, "second"), (1, "restored"), (1, &large)] {
            let object = namespace(kind, revision, note).await;
            let tree = decoded.tree(kind, &object).unwrap();
            assert_eq!(tree["metadata"]["annotations"]["note"], note);
            assert_eq!(Arc::ptr_eq(&tree, &decoded.tree(kind, &object).unwrap()), note != large);
        }
    }
}
