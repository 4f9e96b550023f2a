//! From `kubectl apply` on the client's side to that on the server's (upstream: apimachinery,
//! `managedfields/internal/lastappliedmanager.go` and `lastappliedupdater.go`).
//!
//! The client keeps what it applied in an annotation. Whatever an object still has as the annotation says belongs to
//! kubectl, whoever is noted as its owner.
use super::Write;
use super::compare::{Reading, compare};
use super::conflict::Conflict;
use super::contents::fields_of;
use super::validate::{Duplicates, validate};
use keelson_machinery::codec::raw_json;
use keelson_machinery::meta;
use serde_json::Value;

/// The manager for which this is done.
pub(super) const KUBECTL: &str = "kubectl";
const ANNOTATION: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// How large all annotations of an object may be, bytes of names and values (upstream: `TotalAnnotationSizeLimitB`).
const ANNOTATIONS_SIZE_MAX: usize = 256 << 10;

fn annotation(object: &Value) -> Option<&str> {
    meta::annotation(object, ANNOTATION).filter(|text| !text.is_empty())
}

/// Without the conflicts about fields that are as kubectl last applied them; `None` when that cannot be known.
pub(super) fn without_own(write: &Write, live: &Value, conflicts: &mut Vec<Conflict>) -> Option<()> {
    let applied: Value = serde_json::from_str(annotation(live)?).ok()?;
    if applied["apiVersion"] != write.api_version || applied["kind"] != write.kind {
        return None;
    }
    validate(write.node, live, Duplicates::Refused).ok()?;
    validate(write.node, &applied, Duplicates::Refused).ok()?;
    let changes = compare(write.node, &applied, live, Reading::Exact, None).ok()?;
    let mut own = fields_of(write.node, &applied);
    for set in [&changes.modified, &changes.added, &changes.removed] {
        own.remove(set);
    }
    for c in conflicts.iter_mut() {
        c.fields.remove(&own);
    }
    conflicts.retain(|c| !c.fields.is_empty());
    Some(())
}

/// Keeps the annotation true for clients that still go by it. An object without one gets none.
pub(super) fn note(object: &mut Value, body: &Value) {
    if annotation(object).is_none() {
        return;
    }
    let mut body = body.clone();
    if let Some(annotations) = body.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut) {
        annotations.remove(ANNOTATION);
    }
    let mut text = Vec::new();
    raw_json::put_canonical(&body, &mut text);
    text.push(b'\n');
    let Some(annotations) = meta::metadata_mut(object).and_then(|m| meta::child_mut(m, "annotations")) else {
        return;
    };
    let size = |(name, value): (&String, &Value)| name.len() + value.as_str().map_or(0, str::len);
    let others = annotations.iter().filter(|(name, _)| *name != ANNOTATION).map(size);
    if others.sum::<usize>() + ANNOTATION.len() + text.len() > ANNOTATIONS_SIZE_MAX {
        annotations.remove(ANNOTATION);
    } else {
        let text = String::from_utf8(text).unwrap_or_default();
        annotations.insert(ANNOTATION.to_owned(), text.into());
    }
}
