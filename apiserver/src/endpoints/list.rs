//! Lists: from cached bytes to an answer, item by item, without trees where the form allows.

use super::list_stream::{self, Pieces};
use super::negotiate::{Accept, Encoding, Form};
use super::{respond, tree_list};
use crate::cacher::{ListOptions, Page};
use crate::heavy;
use http::Response;
use keelson_api_common::RequestInfo;
use keelson_api_common::limits::{LIGHT_BYTES_MAX, SELECTOR_TERMS_MAX};
use keelson_client::Body;
use keelson_kinds::Kind;
use keelson_kinds::stored::Object;
use keelson_machinery::codec::{self, ListMeta};
use keelson_machinery::labels::{FieldSelector, Selector};
use keelson_machinery::schema::TypeId;
use keelson_machinery::status::ApiError;
use keelson_machinery::work;
use serde_json::{Value, json};
use std::sync::Arc;

pub fn selectors(info: &RequestInfo) -> Result<(Selector, FieldSelector), ApiError> {
    let bad = |what: &str, text: &str, e: String| ApiError::bad_request(format!("invalid {what} {text:?}: {e}"));
    let (l, f) = (info.query.text("labelSelector"), info.query.text("fieldSelector"));
    let labels = Selector::parse(l).map_err(|e| bad("label selector", l, e))?;
    let fields = FieldSelector::parse(f).map_err(|e| bad("field selector", f, e))?;
    if labels.requirements.len().max(fields.terms.len()) > SELECTOR_TERMS_MAX {
        return Err(ApiError::bad_request(format!(
            "invalid selector: limit is {SELECTOR_TERMS_MAX} terms; put the values of one label into one term, as in \"key notin (a,b)\""
        )));
    }
    Ok((labels, fields))
}

/// Refuses selectors on fields that the kind does not offer, in upstream's words.
pub fn check_fields(r: &Kind, fields: &FieldSelector) -> Result<(), ApiError> {
    for (path, _, _) in &fields.terms {
        let generic = path == "metadata.name" || path == "metadata.namespace";
        if !generic && !r.strategy().is_selectable(path) {
            let known = r.strategy().selectable_fields();
            if known.is_empty() && r.custom().is_none() {
                return Err(unknown_field(path));
            }
            return Err(ApiError::bad_request(if r.group == "batch" {
                format!("field label {path:?} not supported for {}", r.kind)
            } else {
                format!("field label not supported: {path}")
            }));
        }
    }
    Ok(())
}

/// The refusal of a field selector by a resource that offers only name and namespace.
pub fn unknown_field(path: &str) -> ApiError {
    ApiError::bad_request(format!(
        "{path:?} is not a known field selector: only \"metadata.name\", \"metadata.namespace\""
    ))
}

/// Whether damaged objects appear as placeholders: on request, and in a table or metadata of a whole collection. A
/// client that expects whole objects might act on the fields that a placeholder lacks.
pub fn includes_damaged(info: &RequestInfo, wanted: Accept) -> bool {
    let is_whole = info.query.text("labelSelector").is_empty() && info.query.text("fieldSelector").is_empty();
    info.query.flag(keelson_machinery::meta::INCLUDE_DAMAGED_PARAMETER) || is_whole && wanted.form != Form::Object
}

pub fn options(r: &Kind, info: &RequestInfo) -> Result<ListOptions, ApiError> {
    let (labels, fields) = selectors(info)?;
    check_fields(r, &fields)?;
    let limit = match info.query.text("limit") {
        "" => 0,
        text => text
            .parse::<i64>()
            .map_err(|e| ApiError::bad_request(format!("invalid limit {text:?}: {e}")))?
            .max(0) as u64,
    };
    Ok(ListOptions {
        namespace: info.namespace.clone(),
        labels,
        fields,
        limit,
        continue_token: info.query.text("continue").to_owned(),
        resource_version: info.query.text("resourceVersion").to_owned(),
        resource_version_match: info.query.text("resourceVersionMatch").to_owned(),
        include_damaged: false,
    })
}

/// Decodes each object only when it is needed: a tree can be a hundred times as large as its bytes.
fn trees(r: &Kind, items: &[Arc<Object>]) -> impl Iterator<Item = Result<Value, ApiError>> {
    items.iter().map(move |o| {
        work::step(o.value.len());
        o.tree(r)
    })
}

fn meta(page: &Page) -> ListMeta {
    ListMeta {
        resource_version: page.revision.to_string(),
        continue_token: page.continue_token.clone(),
        remaining_item_count: page.remaining.and_then(|n| i64::try_from(n).ok()),
    }
}

fn meta_json(page: &Page) -> Value {
    let mut m = json!({"resourceVersion": page.revision.to_string()});
    if !page.continue_token.is_empty() {
        m["continue"] = page.continue_token.as_str().into();
    }
    if let Some(n) = page.remaining {
        m["remainingItemCount"] = n.into();
    }
    m
}

pub async fn respond(r: &Arc<Kind>, page: Page, wanted: Accept) -> Result<Response<Body>, ApiError> {
    let is_streamed = wanted.form == Form::Object
        && wanted.encoding != Encoding::Yaml
        && (r.served_as_stored().is_some() || r.custom().is_some());
    if !is_streamed && page.items.iter().map(|o| o.value.len()).sum::<usize>() > LIGHT_BYTES_MAX {
        heavy::move_off().await;
        // Fails while the tenant leaves earlier responses unread.
        heavy::hold(LIGHT_BYTES_MAX + 1)?;
    }
    encode(r, page, wanted)
}

fn encode(r: &Kind, page: Page, wanted: Accept) -> Result<Response<Body>, ApiError> {
    match (wanted.form, wanted.encoding, r.served_as_stored(), r.custom()) {
        (Form::Object, Encoding::Protobuf, Some(_), _) => proto(r, page)?.respond(wanted.encoding),
        (Form::Object, Encoding::Json, Some(id), _) => plain(r, id, page).respond(wanted.encoding),
        (Form::Object, Encoding::Yaml, None, Some(_)) => of_trees(r, trees(r, &page.items), custom_meta(&page), wanted),
        (Form::Object, _, None, Some(_)) => custom(r, page).respond(Encoding::Json),
        _ => of_trees(r, trees(r, &page.items), meta_json(&page), wanted),
    }
}

/// A list of decoded objects, in any form.
pub fn of_trees(
    r: &Kind,
    items: impl IntoIterator<Item = Result<Value, ApiError>>,
    metadata: Value,
    wanted: Accept,
) -> Result<Response<Body>, ApiError> {
    let items = items.into_iter();
    match wanted.form {
        Form::Table => {
            let head = respond::table(r, &[], &metadata, wanted.include, true);
            let rows = items.map(|item| item.map(|item| respond::row(r, &item, wanted.include)));
            tree_list::respond(head, "rows", rows, wanted.encoding)
        }
        Form::PartialMetadata => {
            let head =
                json!({"kind": "PartialObjectMetadataList", "apiVersion": "meta.k8s.io/v1", "metadata": metadata});
            let partial = items.map(|item| item.map(|item| respond::partial(&item)));
            tree_list::respond(head, "items", partial, wanted.encoding)
        }
        Form::Object => {
            let bare = |mut item: Value| {
                // Custom objects say their kind within a list too.
                if let Some(members) = item.as_object_mut().filter(|_| r.custom().is_none()) {
                    members.remove("apiVersion");
                    members.remove("kind");
                }
                item
            };
            let head = json!({"kind": &r.list_kind, "apiVersion": r.api_version(), "metadata": metadata});
            tree_list::respond(head, "items", items.map(|item| item.map(bare)), wanted.encoding)
        }
    }
}

fn proto(r: &Kind, page: Page) -> Result<Pieces, ApiError> {
    let mut len = 0;
    for o in &page.items {
        len += codec::list_proto_item_len(o.raw(), o.revision).map_err(list_stream::damaged)?;
    }
    let mut head = Vec::new();
    codec::list_proto_begin(&r.api_version(), &r.list_kind, &meta(&page), len, &mut head);
    Ok(Pieces::new(list_stream::Form::Protobuf, head, page.items))
}

fn plain(r: &Kind, type_id: TypeId, page: Page) -> Pieces {
    let mut head = Vec::new();
    codec::list_json_begin(&r.api_version(), &r.list_kind, &meta(&page), &mut head);
    Pieces::new(list_stream::Form::Json(type_id), head, page.items)
}

fn custom_meta(page: &Page) -> Value {
    let mut metadata = meta_json(page);
    if page.continue_token.is_empty() {
        metadata["continue"] = "".into();
    }
    metadata
}

/// Custom objects go out as they are held. Their list is a map too, with its keys in order.
fn custom(r: &Kind, page: Page) -> Pieces {
    let head = format!("{{\"apiVersion\":{},\"items\":[", json!(r.api_version()));
    let metadata = custom_meta(&page);
    let end = format!("],\"kind\":{},\"metadata\":{metadata}}}", json!(r.list_kind));
    Pieces::new(list_stream::Form::Custom(end), head.into(), page.items)
}
