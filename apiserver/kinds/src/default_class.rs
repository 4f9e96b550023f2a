//! Which StorageClass a claim gets that names none.
use keelson_machinery::meta;
use keelson_machinery::tree::text;
use keelson_machinery::well_known::DEFAULT_STORAGE_CLASS;
use serde_json::Value;
use std::cmp::Reverse;

/// Returns whether a class is annotated as a default one.
pub fn is_marked(class: &Value) -> bool {
    DEFAULT_STORAGE_CLASS
        .iter()
        .any(|key| meta::annotation(class, key) == Some("true"))
}

/// Returns the newest of the marked classes. Among equally old ones, the first name wins.
pub fn effective(classes: &[Value]) -> Option<&Value> {
    let marked = classes.iter().filter(|class| is_marked(class));
    marked.max_by_key(|class| {
        (
            text(&class["metadata"]["creationTimestamp"]),
            Reverse(meta::name(class)),
        )
    })
}
