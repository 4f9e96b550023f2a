//! Reads a few fields of a stored object, for the server's own checks. A token needs three fields of its pod, and a tree
//! of the whole pod would cost more than the token's signature.

use super::{Registry, WriteRequest, Written, size};
use keelson_kinds::stored;
use keelson_machinery::codec::{self, Projection};
use keelson_machinery::schema::TypeId;
use keelson_machinery::status::ApiError;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

/// The projections that have been parsed. Their texts are constants of the program, so there are few.
#[derive(Default)]
pub(super) struct ParsedProjections(Mutex<HashMap<(TypeId, &'static str), Arc<Projection>>>);

impl ParsedProjections {
    fn get(&self, type_id: TypeId, text: &'static str) -> Result<Arc<Projection>, ApiError> {
        Ok(match self.0.lock().entry((type_id, text)) {
            Entry::Occupied(entry) => entry.get().clone(),
            Entry::Vacant(entry) => {
                let projection = Projection::parse(type_id, text).map_err(ApiError::internal)?;
                entry.insert(Arc::new(projection)).clone()
            }
        })
    }
}

impl Registry {
    /// Returns at least these fields of an object, by a linearizable read. One in another stored form comes whole.
    pub(super) async fn get_fields(
        &self,
        request: &WriteRequest,
        fields: &'static str,
    ) -> Result<Option<Value>, ApiError> {
        let kind = &*request.resource;
        let Some(record) = self.stored(request).await? else {
            return Ok(None);
        };
        size::before_decoding(&record.value).await?;
        if let Some(type_id) = kind.served_as_stored()
            && let Ok(envelope) = codec::unwrap_envelope(&record.value)
            && *envelope.kind == *kind.kind
            && envelope.api_version == kind.api_version()
        {
            let projection = self.projections.get(type_id, fields)?;
            let tree = codec::project_to_value(type_id, envelope.raw, Some(&projection));
            return tree.map(Some).map_err(|error| stored::damaged(kind, &error));
        }
        let whole = Written::read(kind, record.value, record.mod_revision).await?;
        whole.into_tree(kind).map(Some)
    }
}
