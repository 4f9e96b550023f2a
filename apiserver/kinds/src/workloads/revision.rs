//! ControllerRevisions: what a StatefulSet or a DaemonSet once was.
use super::super::field::{Errors, Field};
use super::super::{Context, Strategy};
use serde_json::Value;

pub struct ControllerRevision;

impl Strategy for ControllerRevision {
    fn validate(&self, _c: &Context<'_>, root: &Field, errors: &mut Errors) {
        root.at("revision").not_negative(errors);
        let data = root.at("data");
        match data.value {
            Value::Object(_) => {}
            Value::Null => data.required("data is mandatory", errors),
            _ => data.required("data must be a valid JSON object", errors),
        }
    }

    fn validate_update(&self, _c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        root.at("revision").not_negative(errors);
        root.at("data").immutable(&old["data"], errors);
    }
}
