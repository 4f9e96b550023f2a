//! What is asked of a definition. Rules that came later are not asked of an update whose old object breaks them.
use super::schema::{self, LIST_TYPE, MAP_TYPE, TYPES};
use super::{conversion, defaults, lists, structural};
use crate::crd::is_true;
use crate::field::{Errors, Field};
use keelson_machinery::structural as read;
use keelson_machinery::tree::{items, text};
use serde_json::Value;

pub struct Asked {
    /// Each version has a schema.
    pub schemas: bool,
    pub valid_types: bool,
    pub structural: bool,
    /// Defaults hold nothing that the schema does not know.
    pub pruned_defaults: bool,
    /// Items of sets are atomic.
    pub atomic_sets: bool,
    pub map_keys: bool,
    /// The webhook can be asked in a version that servers know.
    pub review_version: bool,
    pub certificates: bool,
}

fn schemas(definition: &Value) -> impl Iterator<Item = &Value> {
    let versions = items(&definition["spec"]["versions"]).iter();
    versions.map(|v| &v["schema"]["openAPIV3Schema"])
}

fn is_non_structural(schema: &Value) -> bool {
    !schema.is_null() && (read::unsupported(schema).is_some() || !structural::validate(&Field::root(schema)).is_empty())
}

fn has_wrong_set(schema: &Value) -> bool {
    let item = &schema["items"];
    schema[LIST_TYPE] == "set"
        && match text(&item["type"]) {
            "array" => !matches!(text(&item[LIST_TYPE]), "" | "atomic"),
            "object" => item[MAP_TYPE] != "atomic",
            _ => false,
        }
}

fn has_wrong_keys(schema: &Value) -> bool {
    let mut errors = Errors::new();
    lists::keys_and_items(&Field::root(schema), &mut errors);
    !errors.is_empty()
}

impl Asked {
    pub fn of_new() -> Self {
        Asked {
            schemas: true,
            valid_types: true,
            structural: true,
            pruned_defaults: true,
            atomic_sets: true,
            map_keys: true,
            review_version: true,
            // It is not established yet.
            certificates: false,
        }
    }

    pub fn of_update(new: &Value, old: &Value) -> Self {
        let none = |is_such: &dyn Fn(&Value) -> bool| !schemas(old).any(|s| schema::any(s, is_such));
        let webhook = &old["spec"]["conversion"]["webhook"];
        let reviews = items(&webhook["conversionReviewVersions"]);
        let ca = text(&webhook["clientConfig"]["caBundle"]);
        let has_extensions = |s: &Value| {
            let used = |(key, v): (&String, &Value)| key.starts_with("x-kubernetes-") && !v.is_null() && *v != false;
            s.as_object().into_iter().flatten().any(used) || !s["default"].is_null()
        };
        Asked {
            schemas: schemas(old).all(|s| !s.is_null()),
            valid_types: none(&|s| !matches!(text(&s["type"]), "") && !TYPES.contains(&text(&s["type"]))),
            structural: new["spec"]["preserveUnknownFields"] != true
                || schemas(new).any(|s| schema::any(s, &has_extensions))
                || !schemas(old).any(is_non_structural),
            pruned_defaults: !schemas(old).any(defaults::has_unknown_fields),
            atomic_sets: none(&has_wrong_set),
            map_keys: none(&has_wrong_keys),
            review_version: reviews.is_empty() || reviews.iter().any(|v| matches!(text(v), "v1" | "v1beta1")),
            certificates: is_true(old, "Established") && (ca.is_empty() || conversion::certificates(ca).is_ok()),
        }
    }
}
