//! Lists: from cached bytes to an answer, item by item, without trees where the form allows.

use super::list_stream::{self, Pieces};
use super::negotiate::{Accept, Encoding, Form};
use super::respond::{self, Direct, PARTIAL};
use super::{tree_list, tree_stream};
use crate::cacher::{ListOptions, Page};
use crate::flow_control::heavy;
use http::Response;
use keelson_api_common::RequestInfo;
use keelson_api_common::limits::{LIGHT_BYTES_MAX, SELECTOR_TERMS_MAX};
use keelson_client::Body;
use keelson_kinds::Kind;
use keelson_kinds::stored::Object;
use keelson_machinery::codec::{self, ListMeta};
use keelson_machinery::labels::{FieldSelector, Selector};
use keelson_machinery::status::{ApiError, FieldError};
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
    crate::cacher::parse_revision(info.query.text("resourceVersion"))?;
    let timeout = info.query.text("timeoutSeconds");
    if !timeout.is_empty() && timeout.parse::<i64>().is_err() {
        return Err(ApiError::bad_request(format!("invalid timeoutSeconds {timeout:?}")));
    }
    if info.query.get("sendInitialEvents").is_some() {
        let error = FieldError::forbidden("sendInitialEvents", "sendInitialEvents is forbidden for list");
        return Err(ApiError::invalid("meta.k8s.io", "ListOptions", "", &[error]));
    }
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
    let is_custom = wanted.form == Form::Object && r.custom().is_some();
    match (wanted.encoding, Direct::new(r, wanted.form)) {
        (Encoding::Yaml, _) => {}
        (encoding, Some(direct)) => return built_in(r, direct, page, encoding).respond(encoding),
        (_, None) if is_custom => return custom(r, page).respond(Encoding::Json),
        (_, None) => {}
    }
    let metadata = if is_custom {
        custom_meta(&page)
    } else {
        meta_json(&page)
    };
    if page.items.iter().map(|o| o.value.len()).sum::<usize>() > LIGHT_BYTES_MAX {
        // Protobuf begins with the length of the whole.
        if wanted.encoding != Encoding::Protobuf {
            return tree_stream::respond(r.clone(), page.items, metadata, wanted).await;
        }
        heavy::move_off().await;
        // Fails while the tenant leaves earlier responses unread.
        heavy::hold(LIGHT_BYTES_MAX + 1)?;
    }
    of_trees(r, trees(r, &page.items), metadata, wanted)
}

/// A list of decoded objects, in any form.
pub fn of_trees(
    r: &Kind,
    items: impl IntoIterator<Item = Result<Value, ApiError>>,
    metadata: Value,
    wanted: Accept,
) -> Result<Response<Body>, ApiError> {
    let (head, key) = head(r, metadata, wanted);
    if wanted.form == Form::Table && keelson_kinds::printers::rows_depend_on_each_other(r, wanted.table_version) {
        let objects: Vec<Value> = items.into_iter().collect::<Result<_, _>>()?;
        return tree_list::respond(
            head,
            key,
            respond::rows_of(r, &objects, wanted).into_iter().map(Ok),
            wanted.encoding,
        );
    }
    let items = items.into_iter().map(|object| Ok(item(r, object?, wanted)));
    tree_list::respond(head, key, items, wanted.encoding)
}

/// A list without its items, and the key under which they belong.
pub(super) fn head(r: &Kind, metadata: Value, wanted: Accept) -> (Value, &'static str) {
    if wanted.form == Form::Table {
        return (respond::table(r, &[], &metadata, wanted, true), "rows");
    }
    let (api_version, kind) = list_gvk(r, wanted.form == Form::PartialMetadata);
    (
        json!({"kind": kind, "apiVersion": api_version, "metadata": metadata}),
        "items",
    )
}

fn list_gvk(r: &Kind, is_metadata: bool) -> (String, &str) {
    match is_metadata {
        true => (PARTIAL.0.to_owned(), "PartialObjectMetadataList"),
        false => (r.api_version(), &r.list_kind),
    }
}

/// What stands for an object in a list.
pub(super) fn item(r: &Kind, mut object: Value, wanted: Accept) -> Value {
    match wanted.form {
        Form::Table => respond::row(r, &object, wanted),
        Form::PartialMetadata => respond::partial(&object),
        Form::Object => {
            // Custom objects say their kind within a list too.
            if let Some(members) = object.as_object_mut().filter(|_| r.custom().is_none()) {
                members.remove("apiVersion");
                members.remove("kind");
            }
            object
        }
    }
}

fn built_in(r: &Kind, direct: Direct, page: Page, encoding: Encoding) -> Pieces {
    let ((api_version, kind), mut head) = (list_gvk(r, direct.gvk().is_some()), Vec::new());
    if encoding == Encoding::Json {
        codec::list_json_begin(&api_version, kind, &meta(&page), &mut head);
        return Pieces::new(list_stream::Form::Json(direct), head, page.items);
    }
    let len = page
        .items
        .iter()
        .map(|o| o.lengths.list_item(o.revision, direct.gvk().is_some()))
        .sum();
    codec::list_proto_begin(&api_version, kind, &meta(&page), len, &mut head);
    Pieces::new(list_stream::Form::Protobuf(direct), head, page.items)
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
