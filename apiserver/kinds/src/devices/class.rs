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
        let resource = spec.at("extendedResourceName");
        if resource.is_set() && !crate::resource_names::is_extended(resource.text()) {
            resource.invalid("must be a valid extended resource name", errors);
        }
    }
    fn returns_deleted(&self) -> bool {
        true
    }
}
