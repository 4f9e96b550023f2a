//! What a version serves beside its objects: scale, columns and selectable fields.
use crate::field::{Errors, Field};
use keelson_machinery::status::FieldError;
use keelson_machinery::structural::{Schema, Type, field_path};

const COLUMN_TYPES: [&str; 5] = ["boolean", "date", "integer", "number", "string"];
const COLUMN_FORMATS: [&str; 8] = [
    "byte",
    "date",
    "date-time",
    "double",
    "float",
    "int32",
    "int64",
    "password",
];
const SELECTABLE_MAX: usize = 8;

/// Whether the path is one; says so where it is not.
fn is_path(path: &Field, errors: &mut Errors) -> bool {
    let ok = path.text().starts_with('.');
    if !ok {
        path.invalid("must be a simple json path starting with .", errors);
    }
    ok
}

pub fn scale(scale: &Field, errors: &mut Errors) {
    if !scale.is_set() {
        return;
    }
    for (key, root) in [("specReplicasPath", ".spec"), ("statusReplicasPath", ".status")] {
        let path = scale.at(key);
        if path.text().is_empty() {
            path.required("", errors);
        } else if is_path(&path, errors) && !path.text().starts_with(&format!("{root}.")) {
            path.invalid(&format!("should be a json path under {root}"), errors);
        }
    }
    let path = scale.at("labelSelectorPath");
    let is_inside = [".spec.", ".status."].iter().any(|root| path.text().starts_with(root));
    if !path.text().is_empty() && is_path(&path, errors) && !is_inside {
        path.invalid("should be a json path under either .spec or .status", errors);
    }
}

pub fn column(column: &Field, errors: &mut Errors) {
    column.at("name").not_empty(errors);
    let (kind, format) = (column.at("type"), column.at("format"));
    let why = format!("must be one of {}", COLUMN_TYPES.join(","));
    if kind.text().is_empty() {
        kind.required(&why, errors);
    } else if !COLUMN_TYPES.contains(&kind.text()) {
        kind.invalid(&why, errors);
    }
    if !format.text().is_empty() && !COLUMN_FORMATS.contains(&format.text()) {
        format.invalid(&format!("must be one of {}", COLUMN_FORMATS.join(",")), errors);
    }
    let path = column.at("JSONPath").with(&column.value["jsonPath"]);
    if path.not_empty(errors) {
        is_path(&path, errors);
    }
}

/// `may_be_many`: there were too many before, and they are the same.
pub fn selectable_fields(fields: &Field, schema: &Schema, may_be_many: bool, errors: &mut Errors) {
    let mut seen = std::collections::HashSet::new();
    for field in fields.items() {
        let path = field.at("jsonPath");
        if path.text().is_empty() {
            path.required("", errors);
            continue;
        }
        let (found_path, found) = match field_path(path.text(), schema, false) {
            Ok(found) => found,
            Err(why) => {
                path.invalid(&format!("is an invalid path: {why}"), errors);
                continue;
            }
        };
        if found_path.steps.first().is_some_and(|(name, _)| name == "metadata") {
            path.invalid("must not point to fields in metadata", errors);
        }
        if !matches!(found.kind, Some(Type::String | Type::Boolean | Type::Integer)) {
            let why = "must point to a field of type string, boolean or integer. Enum string fields and strings with formats are allowed.";
            path.invalid(why, errors);
        }
        if !seen.insert(found_path) {
            path.duplicate(errors);
        }
    }
    if seen.len() > SELECTABLE_MAX && !may_be_many {
        let message = format!("Too many: {}: must have at most {SELECTABLE_MAX} items", seen.len());
        errors.push(FieldError::new(fields.to_string(), "FieldValueTooMany", message));
    }
}
