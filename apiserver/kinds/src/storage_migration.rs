//! The rules of StorageVersionMigrations, which request that all objects of a resource be stored anew (KEP-4192).

use crate::field::{Errors, Field, TextRule};
use crate::{Context, Strategy, conditions, names};
use keelson_machinery::tree::{items, text};
use serde_json::Value;

/// The strategy of one migration.
pub struct StorageVersionMigration;

impl Strategy for StorageVersionMigration {
    fn validate(&self, _context: &Context<'_>, root: &Field, errors: &mut Errors) {
        let spec = root.at("spec");
        let resource = spec.at("resource");
        if resource.at("resource").text().is_empty() {
            resource
                .at("resource")
                .required("resource is required to be set", errors);
        }
        let rules: [(&str, TextRule); 2] = [("resource", names::dns_1035_label), ("group", names::dns_subdomain)];
        for (key, rule) in rules {
            let name = resource.at(key);
            let problems = rule(name.text());
            if !name.text().is_empty() && !problems.is_empty() {
                name.invalid(&problems.join(","), errors);
            }
        }
    }

    fn validate_update(&self, context: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        if context.subresource == "status" {
            return validate_status(&root.at("status"), &old["status"], errors);
        }
        self.validate(context, root, errors);
        root.at("spec")
            .immutable_type("storagemigration.v1.StorageVersionMigrationSpec", &old["spec"], errors);
    }

    fn allow_unconditional_update(&self) -> bool {
        false
    }
}

fn validate_status(status: &Field, old: &Value, errors: &mut Errors) {
    let version = status.at("resourceVersion");
    if version.text().starts_with('0') || !version.text().bytes().all(|byte| byte.is_ascii_digit()) {
        version.invalid(
            &format!("resource version is not well formed: {}", version.text()),
            errors,
        );
    }
    let list = status.at("conditions");
    conditions::validate(&list, errors);
    if !text(&old["resourceVersion"]).is_empty() {
        version.immutable_text(&old["resourceVersion"], errors);
    }
    let holds = |list: &Value, kind: &str| {
        items(list)
            .iter()
            .any(|condition| condition["type"] == kind && condition["status"] == "True")
    };
    if holds(list.value, "Succeeded") && holds(list.value, "Failed") {
        list.invalid(
            "Both success and failed conditions cannot be true at the same time",
            errors,
        );
    }
    for (kind, shown) in [("Succeeded", "Success"), ("Failed", "Failed")] {
        if holds(&old["conditions"], kind) && !holds(list.value, kind) {
            list.invalid(
                &format!("{shown} condition cannot be set to false once it is true"),
                errors,
            );
        }
    }
}
