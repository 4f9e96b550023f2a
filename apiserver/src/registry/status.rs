//! Writes the status of an object whose spec is too large to decode for that purpose.

use super::{Current, MODIFIED, Registry, WriteRequest};
use keelson_kinds::stored;
use keelson_machinery::status::ApiError;
use keelson_machinery::{codec, meta};
use serde_json::Value;

impl Registry {
    /// Replaces the status of a built-in object, and copies its spec as it is stored.
    ///
    /// `outline` is the stored object with its resourceVersion, and may lack parts of the spec. So the request must be
    /// one for `status` that runs without admission.
    pub(crate) async fn replace_status(
        &self,
        request: &WriteRequest,
        outline: &Value,
        status: &Value,
    ) -> Result<(), ApiError> {
        let kind = &*request.resource;
        let resource_version = meta::resource_version(outline);
        let is_in_served_version = |bytes: &[u8]| {
            codec::unwrap_envelope(bytes).is_ok_and(|envelope| envelope.api_version == kind.api_version())
        };
        // The cache has checked that these bytes can be read.
        let cached = self.cached(request).filter(|cached| {
            cached.mod_revision.to_string() == resource_version && is_in_served_version(&cached.value)
        });
        let Some(cached) = cached else {
            let set_status = |object: &mut Value| object["status"] = status.clone();
            return self.modify(request, resource_version, set_status).await;
        };
        let mut current = Current {
            value: outline.clone(),
            revision: cached.mod_revision,
            bytes: cached.value,
            is_stale: cached.is_stale,
            is_cached: true,
            has_partial_spec: true,
        };
        stored::set_gvk(kind, &mut current.value);
        let mut object = current.value.clone();
        object["status"] = status.clone();
        let written = self.write(request, &mut current, object, false).await?;
        written.map(drop).ok_or_else(|| request.conflict(MODIFIED))
    }
}
