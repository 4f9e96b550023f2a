//! The devices of a ResourceClaim also count as the extended resources that their classes provide. Otherwise a claim
//! would get around a limit on `requests.example.com/gpu`.
use crate::names::{DEVICES_OF_CLASS, is_extended};
use crate::{Amounts, Footprint};
use keelson_machinery::meta;
use keelson_machinery::tree::{items, text};
use keelson_pods::device_resources::{CLAIM_ANNOTATION, CLASS_PREFIX};
use serde_json::Value;

/// Returns whether a name of a quota limits an extended resource.
pub fn limits_extended_resource(name: &str) -> bool {
    name.strip_prefix("requests.").is_some_and(is_extended)
}

/// A reference to the pod for whose extended resources a claim was created.
#[derive(PartialEq)]
pub struct ClaimOwner<'a> {
    pub name: &'a str,
    pub uid: &'a str,
}

impl<'a> ClaimOwner<'a> {
    /// Returns the pod that a claim names as such an owner.
    pub fn from_claim(claim: &'a Value) -> Option<Self> {
        meta::annotation(claim, CLAIM_ANNOTATION).filter(|value| *value == "true")?;
        let owner = items(&claim["metadata"]["ownerReferences"])
            .iter()
            .find(|owner| owner["controller"] == true)?;
        Some(ClaimOwner {
            name: text(&owner["name"]),
            uid: text(&owner["uid"]),
        })
    }
}

impl Footprint {
    /// Adds the extended resources to the footprint of a claim. `resource_of_class` returns the `extendedResourceName`
    /// of a class. `prepaid` is the usage of the claim's [`ClaimOwner`], which must count for only one of its claims.
    pub fn add_extended_resources(&mut self, resource_of_class: impl Fn(&str) -> Option<String>, prepaid: &Amounts) {
        let mut extended = Amounts::default();
        for (name, amount) in self.usage.iter() {
            let Some(class) = name.strip_suffix(DEVICES_OF_CLASS) else {
                continue;
            };
            extended.add(&format!("requests.{CLASS_PREFIX}{class}"), amount);
            if let Some(resource) = resource_of_class(class) {
                extended.add(&format!("requests.{resource}"), amount);
            }
        }
        self.usage.add_all(&extended.excess_over(prepaid));
    }
}
