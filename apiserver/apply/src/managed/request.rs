//! The options of a request that say who writes (upstream: apimachinery, `pkg/apis/meta/v1/validation`; apiserver,
//! `pkg/endpoints/handlers/create.go`).
use keelson_machinery::status::{ApiError, FieldError};
use regex::Regex;
use serde_json::Value;
use std::borrow::Cow;
use std::sync::LazyLock;

/// How long a manager's name may be, bytes.
const MANAGER_LENGTH_MAX: usize = 128;

/// Go's `unicode.IsPrint`.
fn is_printable(c: char) -> bool {
    static PRINTABLE: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(r"^[\p{L}\p{M}\p{N}\p{P}\p{S}]$").ok());
    if c.is_ascii() {
        return !c.is_ascii_control();
    }
    let mut utf8 = [0; 4];
    PRINTABLE.as_ref().is_some_and(|p| p.is_match(c.encode_utf8(&mut utf8)))
}

/// The manager's name: the option `fieldManager`, or else how the client calls itself.
pub fn manager<'a>(field_manager: &'a str, user_agent: &'a str) -> Cow<'a, str> {
    const UNKNOWN: &str = "unknown";
    if !field_manager.is_empty() {
        return field_manager.into();
    }
    let program = user_agent.split('/').next().unwrap_or_default();
    if !program.is_empty() && program.len() <= MANAGER_LENGTH_MAX && program.bytes().all(|b| (b' '..=b'~').contains(&b))
    {
        return program.into();
    }
    let mut name = String::new();
    for c in program.chars().filter(|c| is_printable(*c)) {
        if name.len() + c.len_utf8() > MANAGER_LENGTH_MAX {
            break;
        }
        name.push(c);
    }
    if name.is_empty() { UNKNOWN.into() } else { name.into() }
}

/// What is wrong with `fieldManager`, in any write.
pub fn check_manager(field_manager: &str) -> Vec<FieldError> {
    const FIELD: &str = "fieldManager";
    let mut errors = Vec::new();
    if field_manager.len() > MANAGER_LENGTH_MAX {
        let message = format!("Too long: may not be more than {MANAGER_LENGTH_MAX} bytes");
        errors.push(FieldError::new(FIELD, "FieldValueTooLong", message));
    }
    for (at, c) in field_manager.char_indices().filter(|(_, c)| !is_printable(*c)) {
        let detail = format!("invalid character U+{:04X} (at position {at})", u32::from(c));
        errors.push(FieldError::invalid(FIELD, &Value::from(field_manager), &detail));
    }
    errors
}

/// Checks the options of a patch: an apply needs a manager, and nothing else can be forced. `force` is the option's
/// value if it is given.
pub fn check_patch(is_apply: bool, field_manager: &str, force: Option<bool>) -> Result<(), ApiError> {
    let mut errors = Vec::new();
    if is_apply && field_manager.is_empty() {
        errors.push(FieldError::required("fieldManager", "is required for apply patch"));
    }
    if !is_apply && force.is_some() {
        errors.push(FieldError::forbidden(
            "force",
            "may not be specified for non-apply patch",
        ));
    }
    errors.extend(check_manager(field_manager));
    match errors.is_empty() {
        true => Ok(()),
        false => Err(ApiError::invalid("meta.k8s.io", "PatchOptions", "", &errors)),
    }
}
