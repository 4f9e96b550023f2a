//! ControllerRevisions: what a StatefulSet or a DaemonSet once was.
use super::super::field::{Errors, Field};
use super::super::{Context, Strategy};
use serde_json::Value;

pub struct ControllerRevision;

impl Strategy for ControllerRevision {
    fn validate(&self, _c: &Context<'_>, object: &Value) -> Errors {
        let mut errors = Errors::new();
        let root = Field::root(object);
        root.at("revision").not_negative(&mut errors);
        let data = root.at("data");
        match data.value {
            Value::Object(_) => {}
            Value::Null => data.required("data is mandatory", &mut errors),
            _ => data.required("data must be a valid JSON object", &mut errors),
        }
        errors
    }

    fn validate_update(&self, _c: &Context<'_>, object: &Value, old: &Value) -> Errors {
        let mut errors = Errors::new();
        let root = Field::root(object);
        root.at("revision").not_negative(&mut errors);
        root.at("data").immutable(&old["data"], &mut errors);
        errors
    }
}
