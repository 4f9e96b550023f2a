//! Annotations for the audit event of the request that the current task serves.
//! These functions do nothing if the request is not audited, or in a task that the request has spawned.

use std::any::Any;
use std::sync::Arc;

/// The event of one request.
pub trait Annotated: Any + Send + Sync {
    /// Whether the policy records anything of it.
    fn is_enabled(&self) -> bool;
    /// Adds an annotation, unless it reveals more than the policy records.
    fn annotate(&self, key: String, value: String, reveals_body: bool);
}

tokio::task_local! {
    /// The server sets it around each audited request.
    pub static CURRENT: Arc<dyn Annotated>;
}

/// Whether the current request may be audited. Check this before building a value that is expensive.
pub fn is_enabled() -> bool {
    CURRENT.try_with(|event| event.is_enabled()).unwrap_or(false)
}

/// Adds an annotation. The first value of a key stays.
pub fn annotate(key: impl Into<String>, value: impl Into<String>) {
    let _ = CURRENT.try_with(|event| event.annotate(key.into(), value.into(), false));
}

/// Like [`annotate`], for a value that reveals the request's body, such as the patch of a webhook.
pub fn annotate_with_body(key: impl Into<String>, value: impl Into<String>) {
    let _ = CURRENT.try_with(|event| event.annotate(key.into(), value.into(), true));
}
