//! Storage errors as a client sees them.

use crate::{Error, Revision};
use keelson_machinery::status::ApiError;
use serde_json::json;

/// Upstream: storage.NewTooLargeResourceVersionError.
pub fn too_large(asked: Revision, current: Revision) -> ApiError {
    let text = format!("Too large resource version: {asked}, current: {current}");
    let mut e = ApiError::timeout(format!("Timeout: {text}"), 1);
    e.details = Some(json!({
        "causes": [{"reason": "ResourceVersionTooLarge", "message": "Too large resource version"}],
        "retryAfterSeconds": 1,
    }));
    e
}

impl From<Error> for ApiError {
    fn from(e: Error) -> ApiError {
        match e {
            Error::Compacted => ApiError::gone("The resourceVersion for the provided list is too old."),
            Error::Future => too_large(0, 0),
            Error::TooLarge => ApiError::new(500, "", "etcdserver: request is too large"),
            Error::Unavailable(_) => {
                let mut e = ApiError::new(503, "ServiceUnavailable", e.to_string());
                e.details = Some(json!({"retryAfterSeconds": 1}));
                e
            }
            // Without a word about trying again: clients would take their own write for another's.
            Error::Interrupted(_) | Error::Undecryptable(_) | Error::Other(_) => ApiError::internal(e),
        }
    }
}
