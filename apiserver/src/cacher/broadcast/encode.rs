//! From the cache's objects and changes to the records of a batch.

use crate::cacher::Object;
use crate::cacher::history::Change;
use crate::cacher::select::Selection;
use keelson_kinds::{Kind, stored};
use keelson_machinery::batch::Writer;
use keelson_machinery::codec::{self, Projection, View};
use keelson_machinery::schema::TypeId;
use keelson_machinery::status::ApiError;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::task::coop::consume_budget;

pub(super) struct Encoder {
    pub kind: Arc<Kind>,
    pub type_id: TypeId,
    /// The length of the prefix of the kind's keys.
    pub prefix_len: usize,
    pub selection: Selection,
    pub fields: Arc<Projection>,
}

impl Encoder {
    /// A batch that adds `objects`.
    pub async fn list(&self, objects: Vec<Arc<Object>>) -> Result<Writer, ApiError> {
        let mut batch = Writer::default();
        for object in objects {
            batch.change(
                self.key(&object),
                object.revision,
                None,
                self.text(Some(&object))?.as_deref(),
            );
            consume_budget().await;
        }
        Ok(batch)
    }

    /// A batch with the outcome of `changes` for each object, in the order of their last changes.
    pub async fn changes(&self, changes: Vec<Change>) -> Result<Writer, ApiError> {
        let mut by_key = HashMap::<_, Change>::new();
        for mut change in changes {
            let key = change.sides().next().map(|object| &object.key);
            if let Some(key) = key.filter(|key| key.starts_with(&self.selection.prefix)).cloned() {
                change.before = by_key.remove(&key).map_or(change.before, |earlier| earlier.before);
                by_key.insert(key, change);
            }
        }
        let (mut outcomes, mut batch) = (Vec::from_iter(by_key.into_values()), Writer::default());
        outcomes.sort_by_key(|change| change.revision);
        outcomes.retain(|change| change.after.is_some() || !seeded!(BatchDropsDeletion));
        for change in outcomes {
            let Some(first) = change.sides().next() else { continue };
            let (key, mut before) = (self.key(first), self.text(change.before.as_deref())?);
            if change.sides().any(|object| object.meta.uid != first.meta.uid) {
                batch.change(key, change.revision, before.take().as_deref(), None);
            }
            batch.change(
                key,
                change.revision,
                before.as_deref(),
                self.text(change.after.as_deref())?.as_deref(),
            );
            consume_budget().await;
        }
        Ok(batch)
    }

    fn key<'a>(&self, object: &'a Object) -> &'a [u8] {
        object.key.get(self.prefix_len..).unwrap_or_default()
    }

    /// What a member has of an object.
    fn text(&self, object: Option<&Object>) -> Result<Option<Vec<u8>>, ApiError> {
        let Some(object) = object.filter(|object| self.selection.may_match(object)) else {
            return Ok(None);
        };
        let (api_version, mut text) = (self.kind.api_version(), Vec::with_capacity(object.value.len()));
        let view = View {
            gvk: Some((&api_version, &self.kind.kind)),
            resource_version: None,
            fields: (!object.is_damaged).then_some(&self.fields),
        };
        codec::project_to_json(self.type_id, &object.raw(), view, &mut text)
            .map_err(|e| stored::damaged(&self.kind, &e))?;
        Ok(Some(text))
    }
}
