//! DeviceClasses.
use super::{ITEMS_MAX, configuration, list, selectors};
use crate::field::{Errors, Field};
use crate::{Context, Strategy};

pub struct DeviceClass;

impl Strategy for DeviceClass {
    fn validate(&self, _c: &Context<'_>, root: &Field, errors: &mut Errors) {
        let spec = root.at("spec");
        selectors(&spec.at("selectors"), errors);
        list(&spec.at("config"), ITEMS_MAX, errors, &configuration);
    }
    fn returns_deleted(&self) -> bool {
        true
    }
}
