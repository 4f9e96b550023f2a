//! Deletes stored values that cannot be read.

use super::delete::{Deleted, check_preconditions};
use super::{Current, Registry, WriteRequest, storage_error};
use keelson_admission::Operation;
use keelson_api_common::DeleteOptions;
use keelson_kinds::stored::{self, damaged::placeholder};
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_storage::encryption;
use serde_json::Value;

fn unreadable(request: &WriteRequest, stored: keelson_storage::KeyValue, why: &str) -> Current {
    Current {
        value: placeholder(&request.resource, &stored, why),
        revision: stored.mod_revision,
        bytes: stored.value,
        is_stale: false,
        is_cached: false,
        has_partial_spec: false,
    }
}

impl Registry {
    /// Deletes an object that cannot be decoded or decrypted, without admission. A readable object is left alone.
    pub async fn delete_unreadable(&self, request: &WriteRequest) -> Result<Deleted, ApiError> {
        let conflict = |why| ApiError::conflict(&request.resource.group, &request.resource.plural, &request.name, why);
        let (stored, _) = self.storage.get(&request.key()).await.map_err(storage_error)?;
        let stored = stored.ok_or_else(|| request.not_found())?;
        if encryption::require_plain(&stored).is_ok() && stored::check(&request.resource, &stored.value).is_ok() {
            return Err(conflict(
                "unsafe deletion is not allowed because the object is decodable from storage",
            ));
        }
        let current = unreadable(request, stored, "it cannot be read");
        self.remove(request, &current)
            .await?
            .ok_or_else(|| conflict("the object has been modified"))?;
        Ok(Deleted::Gone(current.value))
    }

    /// Deletes an object that could not be read with `error`, which is returned unless the stored value is damaged. It
    /// goes at once: neither its finalizers nor its grace period are known. `None` when the race was lost.
    pub(super) async fn delete_damaged(
        &self,
        ask: &WriteRequest,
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
        let current = unreadable(ask, kv, &why.to_string());
        // A client may know the uid of the last readable version, which nothing here can confirm.
        let mut options = options.clone();
        options.uid.take_if(|_| meta::uid(&current.value).is_empty());
        check_preconditions(ask, &current, &options)?;
        self.admit_whole(ask, Operation::Delete, &mut Value::Null, Some(&current.value))
            .await?;
        Ok(self.remove(ask, &current).await?.map(|()| Deleted::Gone(current.value)))
    }
}
