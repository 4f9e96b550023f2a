//! What is wrong, worded as upstream does: its validator says it in one way, and the API server puts it into another.
use super::super::number::Num;
use super::super::path::Path;
use crate::go_text::{printed, quote, shown};
use crate::status::FieldError;
use serde_json::Value;

/// Bytes of messages; the errors after them are not told. One is enough to refuse an object.
const TOLD_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Errors {
    list: Vec<FieldError>,
    bytes: usize,
    /// Nothing is written down.
    pub quiet: bool,
}

impl Errors {
    pub fn len(&self) -> usize {
        self.list.len()
    }
    pub fn truncate(&mut self, length: usize) {
        let gone = self.list.drain(length..).map(|e| e.field.len() + e.message.len());
        self.bytes -= gone.sum::<usize>();
    }
    pub fn take(self) -> Vec<FieldError> {
        self.list
    }
    fn add(&mut self, path: &Path, reason: &'static str, message: impl FnOnce() -> String) {
        self.push(|| FieldError::new(field(path), reason, message()));
    }
    fn push(&mut self, error: impl FnOnce() -> FieldError) {
        if self.quiet || self.bytes > TOLD_BYTES_MAX {
            return;
        }
        let error = error();
        self.bytes += error.field.len() + error.message.len();
        self.list.push(error);
    }

    /// `what` comes behind the path: `should be at least 3 chars long`.
    pub fn invalid(&mut self, path: &Path, value: impl FnOnce() -> String, what: impl FnOnce() -> String) {
        self.add(path, "FieldValueInvalid", || {
            format!("Invalid value: {}: {path} in body {}", value(), what())
        });
    }
    /// About several schemas at once: upstream then names the place in the text only.
    pub fn of_schemas(&mut self, path: &Path, what: impl FnOnce() -> String) {
        self.push(|| FieldError {
            field: "<nil>".into(),
            reason: "FieldValueInvalid",
            message: format!("Invalid value: \"\": {} {}", quoted(path), what()),
        });
    }
    pub fn out_of_range(&mut self, path: &Path, type_name: &str, format: &str) {
        self.push(|| {
            let format = match format {
                "" => "(default format)".to_owned(),
                name => format!("with format {name}"),
            };
            let message = format!("Invalid value: \"\": Checked value must be of type {type_name} {format} in {path}");
            FieldError::new("<nil>", "FieldValueInvalid", message)
        });
    }
    pub fn wrong_type(&mut self, path: &Path, wanted: &str, found: &str) {
        self.add(path, "FieldValueTypeInvalid", || {
            format!("Invalid value: {found:?}: {path} in body must be of type {wanted}: {found:?}")
        });
    }
    pub fn wrong_format(&mut self, path: &Path, format: &str, text: &str) {
        self.add(path, "FieldValueTypeInvalid", || {
            let text = quote(text);
            format!("Invalid value: {text}: {path} in body must be of type {format}: {text}")
        });
    }
    pub fn not_allowed(&mut self, path: &Path, name: &str) {
        self.add(path, "FieldValueInvalid", || {
            format!(
                "Invalid value: {}: {path}.{name} in body is a forbidden property",
                quote(name)
            )
        });
    }
    pub fn required(&mut self, path: &Path) {
        self.push(|| FieldError::required(field(path), ""));
    }
    pub fn not_supported(&mut self, path: &Path, value: &Value, supported: &[Value]) {
        self.add(path, "FieldValueNotSupported", || {
            let list: Vec<String> = supported.iter().map(|v| quote(&printed(v))).collect();
            format!(
                "Unsupported value: {}: supported values: {}",
                shown(value),
                list.join(", ")
            )
        });
    }
    pub fn too_long(&mut self, path: &Path, most: i64) {
        self.add(path, "FieldValueTooLong", || {
            let unit = if most == 1 { "byte" } else { "bytes" };
            format!("Too long: may not be more than {most} {unit}")
        });
    }
    pub fn too_many(&mut self, path: &Path, count: usize, most: i64) {
        self.add(path, "FieldValueTooMany", || {
            let unit = if most == 1 { "item" } else { "items" };
            format!("Too many: {count}: must have at most {most} {unit}")
        });
    }
    pub fn factor(&mut self, path: &Path, factor: Num) {
        self.add(path, "FieldValueInvalid", || {
            format!("Invalid value: {factor}: factor MultipleOf declared for {path} must be positive: {factor}")
        });
    }
}

fn field(path: &Path) -> String {
    match path.field() {
        field if field.starts_with('.') => field.trim_start_matches('.').to_owned(),
        field => field,
    }
}

fn quoted(path: &Path) -> String {
    quote(&path.to_string())
}
