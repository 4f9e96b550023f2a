//! `metav1.Status` errors, with upstream's reasons, codes and wording
//! (upstream: apimachinery/pkg/api/errors).
mod causes;

pub use causes::{FieldErrors, shorten};

use crate::limits::CAUSES_BYTES_MAX;
use serde_json::{Value, json};

/// An API error: what the server answers, and the `retryAfterSeconds` it may carry.
#[derive(Clone, Debug, PartialEq)]
pub struct ApiError {
    pub code: u16,
    pub reason: &'static str,
    pub message: String,
    pub details: Option<Value>,
    /// `metadata.continue`: with it a client may go on with an expired list, inconsistently. Empty elsewhere.
    pub continue_token: String,
}
impl std::error::Error for ApiError {}
impl std::fmt::Display for ApiError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

/// One cause of an Invalid error.
#[derive(Clone, Debug, PartialEq)]
pub struct FieldError {
    /// e.g. `spec.containers[0].image`
    pub field: String,
    /// `FieldValueRequired`, `FieldValueInvalid`, `FieldValueDuplicate`, `FieldValueNotSupported`, `FieldValueForbidden`, `FieldValueTooLong`, …
    pub reason: &'static str,
    /// e.g. `Required value`, `Invalid value: "x": must be …`
    pub message: String,
}
impl std::fmt::Display for FieldError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.field, self.message)
    }
}
impl FieldError {
    /// A cause of any reason; `message` is complete, with upstream's words for the reason in front.
    pub fn new(field: impl Into<String>, reason: &'static str, message: String) -> Self {
        let field = field.into();
        FieldError { field, reason, message }
    }
    pub fn required(field: impl Into<String>, detail: &str) -> Self {
        let message = if detail.is_empty() {
            "Required value".into()
        } else {
            format!("Required value: {detail}")
        };
        FieldError::new(field, "FieldValueRequired", message)
    }
    pub fn invalid(field: impl Into<String>, value: &Value, detail: &str) -> Self {
        let message = format!("Invalid value: {value}: {detail}");
        FieldError::new(field, "FieldValueInvalid", message)
    }
    pub fn forbidden(field: impl Into<String>, detail: &str) -> Self {
        FieldError::new(field, "FieldValueForbidden", format!("Forbidden: {detail}"))
    }
    pub fn duplicate(field: impl Into<String>, value: &Value) -> Self {
        let message = format!("Duplicate value: {value}");
        FieldError::new(field, "FieldValueDuplicate", message)
    }
    pub fn not_supported(field: impl Into<String>, value: &Value, supported: &[&str]) -> Self {
        let list = supported
            .iter()
            .map(|s| format!("{s:?}"))
            .collect::<Vec<_>>()
            .join(", ");
        let message = format!("Unsupported value: {value}: supported values: {list}");
        FieldError::new(field, "FieldValueNotSupported", message)
    }
}

/// Several errors in one text, as Go joins them; `None` where there are none.
pub fn aggregate(errors: &[String]) -> Option<String> {
    match errors {
        [] | [_] => errors.first().cloned(),
        many => Some(format!("[{}]", many.join(", "))),
    }
}

fn qualified(group: &str, name: &str) -> String {
    if group.is_empty() {
        name.to_owned()
    } else {
        format!("{name}.{group}")
    }
}

impl ApiError {
    pub fn new(code: u16, reason: &'static str, message: impl Into<String>) -> Self {
        ApiError {
            code,
            reason,
            message: message.into(),
            details: None,
            continue_token: String::new(),
        }
    }
    fn about(mut self, group: &str, kind: &str, name: &str) -> Self {
        let mut d = json!({ "kind": kind });
        if !name.is_empty() {
            d["name"] = name.into();
        }
        if !group.is_empty() {
            d["group"] = group.into();
        }
        self.details = Some(d);
        self
    }
    /// `resource` is the plural.
    pub fn not_found(group: &str, resource: &str, name: &str) -> Self {
        let message = format!("{} {name:?} not found", qualified(group, resource));
        Self::new(404, "NotFound", message).about(group, resource, name)
    }
    pub fn already_exists(group: &str, resource: &str, name: &str) -> Self {
        let message = format!("{} {name:?} already exists", qualified(group, resource));
        Self::new(409, "AlreadyExists", message).about(group, resource, name)
    }
    pub fn conflict(group: &str, resource: &str, name: &str, why: &str) -> Self {
        let resource_name = qualified(group, resource);
        let message = format!("Operation cannot be fulfilled on {resource_name} {name:?}: {why}");
        Self::new(409, "Conflict", message).about(group, resource, name)
    }
    pub fn forbidden(group: &str, resource: &str, name: &str, why: &str) -> Self {
        let m = if name.is_empty() {
            format!("{} is forbidden: {why}", qualified(group, resource))
        } else {
            format!("{} {name:?} is forbidden: {why}", qualified(group, resource))
        };
        Self::new(403, "Forbidden", m).about(group, resource, name)
    }
    pub fn unauthorized() -> Self {
        Self::new(401, "Unauthorized", "Unauthorized")
    }
    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(400, "BadRequest", message)
    }
    pub fn internal(message: impl std::fmt::Display) -> Self {
        let mut e = Self::new(500, "InternalError", format!("Internal error occurred: {message}"));
        e.details = Some(json!({"causes":[{"message": message.to_string()}]}));
        e
    }
    pub fn gone(message: impl Into<String>) -> Self {
        Self::new(410, "Expired", message)
    }
    pub fn not_acceptable(message: impl Into<String>) -> Self {
        Self::new(406, "NotAcceptable", message)
    }
    pub fn unsupported_media_type(message: impl Into<String>) -> Self {
        Self::new(415, "UnsupportedMediaType", message)
    }
    pub fn method_not_allowed(group: &str, resource: &str, verb: &str) -> Self {
        let kind = qualified(group, resource);
        let message = format!("{verb} is not supported on resources of kind {kind:?}");
        Self::new(405, "MethodNotAllowed", message).about(group, resource, "")
    }
    pub fn too_many_requests(message: impl Into<String>, retry_after_seconds: u32) -> Self {
        let mut e = Self::new(429, "TooManyRequests", message);
        e.details = Some(json!({ "retryAfterSeconds": retry_after_seconds }));
        e
    }
    pub fn timeout(message: impl Into<String>, retry_after_seconds: u32) -> Self {
        let mut e = Self::new(504, "Timeout", message);
        e.details = Some(json!({ "retryAfterSeconds": retry_after_seconds }));
        e
    }
    /// `kind` is the Kind, not the plural, as upstream's `NewInvalid`.
    pub fn invalid(group: &str, kind: &str, name: &str, errors: &[FieldError]) -> Self {
        let errors: FieldErrors = errors.iter().cloned().collect();
        // Upstream says each thing once, though it may have more causes.
        let mut seen = std::collections::HashSet::new();
        let distinct = errors.iter().filter(|e| seen.insert((&e.field, &e.message)));
        let each: Vec<String> = distinct.map(ToString::to_string).collect();
        let text = aggregate(&each).unwrap_or_else(|| "[]".into());
        let message = format!("{} {name:?} is invalid: {text}", qualified(group, kind));
        let mut s = Self::new(422, "Invalid", message).about(group, kind, name);
        if let Some(d) = &mut s.details {
            d["causes"] = errors
                .iter()
                .map(|e| json!({"reason": e.reason, "message": e.message, "field": e.field}))
                .collect();
        }
        s
    }
    pub fn too_large(message: impl Into<String>) -> Self {
        Self::new(413, "RequestEntityTooLarge", message)
    }
    /// Seconds for the `Retry-After` header, when the error carries them.
    pub fn retry_after_seconds(&self) -> Option<u64> {
        self.details.as_ref()?.get("retryAfterSeconds")?.as_u64()
    }
    /// The `Status` object, `apiVersion` and `kind` included.
    pub fn to_status(&self) -> Value {
        let mut v = json!({
            "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
            "message": shorten(&self.message, 2 * CAUSES_BYTES_MAX), "reason": self.reason, "code": self.code,
        });
        if let Some(d) = &self.details {
            v["details"] = d.clone();
        }
        if !self.continue_token.is_empty() {
            v["metadata"]["continue"] = self.continue_token.clone().into();
        }
        v
    }
}

/// Patches that cannot be applied. Upstream hides the text of a 422 behind a general sentence; ours says what is wrong.
impl From<crate::patch::Error> for ApiError {
    fn from(e: crate::patch::Error) -> Self {
        match e {
            crate::patch::Error::BadRequest(m) => Self::bad_request(m),
            crate::patch::Error::Unprocessable(m) => Self::new(422, "Invalid", m),
            crate::patch::Error::TooLarge(m) => Self::too_large(m),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wording_and_details() {
        let e = ApiError::not_found("apps", "deployments", "d");
        assert_eq!(e.message, "deployments.apps \"d\" not found");
        assert_eq!(
            e.to_status(),
            json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "code": 404,
                "reason": "NotFound", "message": e.message, "details": {"name": "d", "group": "apps", "kind": "deployments"}})
        );
        let errors = [
            FieldError::required("spec.a", ""),
            FieldError::invalid("spec.b", &json!("x"), "must be y"),
        ];
        let e = ApiError::invalid("", "Pod", "p", &errors);
        assert_eq!(
            e.message,
            "Pod \"p\" is invalid: [spec.a: Required value, spec.b: Invalid value: \"x\": must be y]"
        );
        assert_eq!(e.to_status()["details"]["causes"][1]["field"], "spec.b");
        assert_eq!(ApiError::too_many_requests("slow", 3).retry_after_seconds(), Some(3));
        assert_eq!(ApiError::from(crate::patch::Error::TooLarge("x".into())).code, 413);
    }
}
