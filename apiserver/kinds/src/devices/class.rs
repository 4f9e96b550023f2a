//! DeviceClasses.
use super::{ITEMS_MAX, configuration, list, selectors};
use crate::field::{Errors, Field};
use crate::{Context, Strategy};
use serde_json::Value;

pub struct DeviceClass;

impl Strategy for DeviceClass {
    fn disabled_fields(&self) -> &'static [&'static str] {
        &["spec.extendedResourceName"]
    }
    fn validate(&self, _c: &Context<'_>, object: &Value) -> Errors {
        let mut errors = Errors::new();
        let root = Field::root(object);
        let spec = root.at("spec");
        selectors(&spec.at("selectors"), &mut errors);
        list(&spec.at("config"), ITEMS_MAX, &mut errors, &configuration);
        errors
    }
    fn returns_deleted(&self) -> bool {
        true
    }
}
