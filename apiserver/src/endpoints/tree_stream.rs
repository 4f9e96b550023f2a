//! Long lists that need trees, written while they are sent. Each piece counts against the tenant as a request does.

use super::negotiate::{Accept, Encoding, Form, Include};
use super::respond::{self, Direct};
use super::{list, list_stream, tree_list};
use crate::flow_control::heavy::Tenant;
use crate::flow_control::pacing::Backlog;
use crate::registry::size;
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::Response;
use keelson_api_common::limits::{LIGHT_BYTES_MAX, UNMEASURED_BYTES_MAX};
use keelson_client::Body;
use keelson_kinds::stored::Object;
use keelson_kinds::{Kind, printers};
use keelson_machinery::codec::{self, Projection};
use keelson_machinery::status::ApiError;
use keelson_machinery::work;
use serde_json::Value;
use std::sync::Arc;

/// What is left to write of a list.
struct Rest {
    kind: Arc<Kind>,
    wanted: Accept,
    /// For the usual table: the fields that its cells need, and how its metadata is written.
    row: Option<(Projection, Direct)>,
    items: std::vec::IntoIter<Arc<Object>>,
    end: Vec<u8>,
}

/// Responds in JSON or YAML. An error after the first piece breaks the response off.
pub async fn respond(
    kind: Arc<Kind>,
    items: Vec<Arc<Object>>,
    metadata: Value,
    wanted: Accept,
) -> Result<Response<Body>, ApiError> {
    let (head, key) = list::head(&kind, metadata, wanted);
    let (start, end) = tree_list::around_items(head, key, wanted.encoding == Encoding::Yaml)?;
    let is_usual_table =
        (wanted.form, wanted.encoding) == (Form::Table, Encoding::Json) && wanted.include != Include::Object;
    let cells = kind
        .served_as_stored()
        .filter(|_| is_usual_table)
        .map(|id| Projection::parse(id, printers::fields(&kind)));
    let row = cells
        .transpose()
        .map_err(ApiError::internal)?
        .zip(Direct::new(&kind, Form::PartialMetadata));
    let rest = Rest {
        kind,
        wanted,
        row,
        items: items.into_iter(),
        end,
    };
    let (first, rest) = rest.piece(start).await?;
    let tenant = Tenant::current();
    let others = stream::try_unfold(rest, move |rest| {
        let tenant = tenant.clone();
        async move {
            match (rest, tenant) {
                (Some(rest), Some(tenant)) => tenant.run(Box::pin(rest.piece(Vec::new()))).await.map(Some),
                (Some(rest), None) => rest.piece(Vec::new()).await.map(Some),
                (None, _) => Ok(None),
            }
        }
    });
    let mut response = respond::stream(
        wanted.encoding.content_type(),
        stream::iter([Ok(first)]).chain(others).boxed(),
    );
    response.extensions_mut().insert(Backlog(usize::MAX));
    Ok(response)
}

impl Rest {
    /// Appends as many objects to `out` as a light request may decode, and at least one.
    async fn piece(mut self, mut out: Vec<u8>) -> Result<(Bytes, Option<Rest>), ApiError> {
        let mut read = 0;
        while read < LIGHT_BYTES_MAX {
            let Some(object) = self.items.next() else {
                out.extend(self.end);
                return Ok((out.into(), None));
            };
            if object.value.len() > UNMEASURED_BYTES_MAX {
                size::before_decoding(&object.value.unpack()).await?;
            }
            read += object.value.len();
            work::step(object.value.len());
            self.put(&object, &mut out)?;
        }
        Ok((out.into(), Some(self)))
    }

    fn put(&self, object: &Object, out: &mut Vec<u8>) -> Result<(), ApiError> {
        let Some((cells, direct)) = &self.row else {
            let item = list::item(&self.kind, object.tree(&self.kind)?, self.wanted);
            return tree_list::put_item(&item, self.wanted.encoding == Encoding::Yaml, out);
        };
        let mut fields = object.project(&self.kind, cells)?;
        if self.wanted.include != Include::Metadata {
            if self.kind.namespaced {
                keelson_machinery::meta::set(&mut fields, "namespace", &*object.meta.namespace);
            }
            return tree_list::put_item(&respond::row(&self.kind, &fields, self.wanted), false, out);
        }
        let row = respond::row(
            &self.kind,
            &fields,
            Accept {
                include: Include::None,
                ..self.wanted
            },
        );
        tree_list::put_item(&row, false, out)?;
        // In place of the row's closing brace.
        out.pop();
        out.extend_from_slice(b",\"object\":");
        codec::proto_to_json(direct.type_id, &object.raw(), direct.gvk(), Some(object.revision), out)
            .map_err(list_stream::damaged)?;
        out.push(b'}');
        Ok(())
    }
}
