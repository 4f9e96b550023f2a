//! Annotations of the audit event of the request that the current task serves.

use parking_lot::Mutex;
use std::collections::BTreeMap;

/// What the handlers of one request have reported so far.
#[derive(Default)]
pub(super) struct Notes {
    pub annotations: Mutex<BTreeMap<String, String>>,
    /// Annotations that quote a body. Only the levels Request and RequestResponse record them.
    pub body_annotations: Mutex<BTreeMap<String, String>>,
}

tokio::task_local! {
    pub(super) static NOTES: std::sync::Arc<Notes>;
}

/// Whether the current request may be audited. Ask before building a value that is expensive.
pub fn is_enabled() -> bool {
    NOTES.try_with(|_| ()).is_ok()
}

/// Adds an annotation to the audit event of the current request. The first value of a key stays.
/// Does nothing if audit is off, or in a task that the request has spawned.
pub fn annotate(key: impl Into<String>, value: impl Into<String>) {
    let _ = NOTES.try_with(|notes| {
        notes
            .annotations
            .lock()
            .entry(key.into())
            .or_insert_with(|| value.into());
    });
}

/// Like [`annotate`], for a value that reveals the request's body, such as the patch of a webhook.
pub fn annotate_with_body(key: impl Into<String>, value: impl Into<String>) {
    let _ = NOTES.try_with(|notes| {
        notes
            .body_annotations
            .lock()
            .entry(key.into())
            .or_insert_with(|| value.into());
    });
}
