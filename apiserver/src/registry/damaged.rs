//! Stored values that cannot be read: what stands in their place, and how they are deleted.

use super::delete::{DeleteOptions, Deleted, check_preconditions};
use super::{Ask, Current, Registry, storage_error, stored};
use crate::admission::Operation;
use crate::kinds::Kind;
use crate::storage::{KeyValue, encryption, keys};
use keelson_machinery::status::ApiError;
use keelson_machinery::{codec, meta};
use serde_json::{Value, json};

/// The tree that stands for a damaged value: the name in its key, its uid and owners if they can be read, and `why` in
/// the annotation [`meta::DAMAGED_ANNOTATION`].
pub fn placeholder(kind: &Kind, kv: &KeyValue, why: &str) -> Value {
    let (namespace, name) = keys::split(&kv.key, &keys::prefix(kind), kind.namespaced).unwrap_or_default();
    let mut tree = json!({"metadata": {"name": name, "resourceVersion": kv.mod_revision.to_string()}});
    if kind.namespaced {
        meta::set(&mut tree, "namespace", namespace);
    }
    let envelope = codec::unwrap_envelope(&kv.value).ok();
    let salvaged = envelope
        .and_then(|e| codec::metadata_to_value(e.raw))
        .unwrap_or_default();
    for field in ["uid", "ownerReferences"] {
        if let Some(value) = salvaged.get(field) {
            meta::set(&mut tree, field, value.clone());
        }
    }
    meta::set_annotation(&mut tree, meta::DAMAGED_ANNOTATION, why);
    stored::set_gvk(kind, &mut tree);
    tree
}

impl Registry {
    /// Deletes an object that could not be read with `error`, which is returned unless the stored value is damaged. It
    /// goes at once: neither its finalizers nor its grace period are known. `None` when the race was lost.
    pub(super) async fn delete_damaged(
        &self,
        ask: &Ask,
        options: &DeleteOptions,
        error: ApiError,
    ) -> Result<Option<Deleted>, ApiError> {
        let (kv, _) = self.storage.get(&ask.key()).await.map_err(storage_error)?;
        let kv = kv.ok_or_else(|| ask.not_found())?;
        // A missing key of encryption is no damage: the value is read again once the key is back.
        encryption::require_plain(&kv)?;
        let Err(why) = stored::check(&ask.resource, &kv.value) else {
            return Err(error);
        };
        let current = Current {
            value: placeholder(&ask.resource, &kv, &why.to_string()),
            revision: kv.mod_revision,
            bytes: kv.value,
            is_stale: false,
        };
        // A client may know the uid of the last readable version, which nothing here can confirm.
        let mut options = options.clone();
        options.uid.take_if(|_| meta::uid(&current.value).is_empty());
        check_preconditions(ask, &current, &options)?;
        self.admit_whole(ask, Operation::Delete, &mut Value::Null, Some(&current.value))
            .await?;
        Ok(self.remove(ask, &current).await?.map(|()| Deleted::Gone(current.value)))
    }
}
