//! What a definition serves.
use super::{Scale, is_true};
use keelson_machinery::structural::Schema;
use keelson_machinery::tree::{items, strings, text};
use serde_json::Value;

/// What can be done with objects of custom kinds, in the order in which discovery has it.
pub const VERBS: &[&str] = &[
    "delete",
    "deletecollection",
    "get",
    "list",
    "patch",
    "create",
    "update",
    "watch",
];

/// One served version of a custom kind, under its accepted names.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CustomKind {
    pub group: String,
    pub version: String,
    pub plural: String,
    pub singular: String,
    pub kind: String,
    pub list_kind: String,
    pub short_names: Vec<String>,
    pub categories: Vec<String>,
    pub namespaced: bool,
    /// `openAPIV3Schema` as the definition holds it.
    pub schema: Value,
    /// `/status` is served, and status belongs to it alone.
    pub has_status: bool,
    pub scale: Option<Scale>,
    /// Paths without the leading dot, as field selectors name them: `spec.color`.
    pub selectable_fields: Vec<String>,
    /// What a client is warned of that uses this version.
    pub deprecation: Option<String>,
    /// Nothing new may be made.
    pub is_terminating: bool,
    /// The server computes the objects, so they can only be read. No definition has such a kind.
    pub is_read_only: bool,
}

impl CustomKind {
    /// Every served version of a definition, in the definition's order. None before its names are accepted.
    pub fn served_by(definition: &Value) -> Vec<CustomKind> {
        if !is_true(definition, "NamesAccepted") && !is_true(definition, "Established") {
            return Vec::new();
        }
        let (spec, names) = (&definition["spec"], &definition["status"]["acceptedNames"]);
        let versions = items(&spec["versions"]).iter().filter(|v| v["served"] == true);
        versions
            .map(|version| {
                let (sub, name) = (&version["subresources"], text(&version["name"]));
                CustomKind {
                    group: text(&spec["group"]).to_owned(),
                    version: name.to_owned(),
                    plural: text(&names["plural"]).to_owned(),
                    singular: text(&names["singular"]).to_owned(),
                    kind: text(&names["kind"]).to_owned(),
                    list_kind: text(&names["listKind"]).to_owned(),
                    short_names: strings(&names["shortNames"]),
                    categories: strings(&names["categories"]),
                    namespaced: text(&spec["scope"]) == "Namespaced",
                    schema: version["schema"]["openAPIV3Schema"].clone(),
                    has_status: sub["status"].is_object(),
                    scale: Scale::of(&sub["scale"]),
                    selectable_fields: items(&version["selectableFields"])
                        .iter()
                        .map(|f| text(&f["jsonPath"]).trim_start_matches('.').to_owned())
                        .collect(),
                    deprecation: deprecation(definition, version),
                    is_terminating: is_true(definition, "Terminating"),
                    is_read_only: false,
                }
            })
            .collect()
    }

    /// The schema by which objects are pruned, defaulted and validated.
    pub fn structural(&self) -> Result<Schema, String> {
        let mut schema = Schema::from_json(&self.schema)?;
        keelson_machinery::structural::prune_defaults(&mut schema);
        Ok(schema)
    }

    /// What can be done with objects: less once the definition goes.
    pub fn verbs(&self) -> &'static [&'static str] {
        if self.is_read_only {
            return &["get", "list"];
        }
        if self.is_terminating {
            return &["delete", "deletecollection", "get", "list", "watch"];
        }
        VERBS
    }

    /// OpenAPI's name of a kind of this group version: `com.example.v1.Foo`.
    pub fn model_name(&self, kind: &str) -> String {
        let group: Vec<&str> = self.group.rsplit('.').collect();
        format!("{}.{}.{kind}", group.join("."), self.version)
    }
}

/// The warning of a deprecated version: its own text, or one that names the newest version that is not.
fn deprecation(definition: &Value, version: &Value) -> Option<String> {
    if version["deprecated"] != true {
        return None;
    }
    let (spec, kind) = (&definition["spec"], text(&definition["spec"]["names"]["kind"]));
    if let Some(own) = version["deprecationWarning"].as_str() {
        return Some(own.to_owned());
    }
    let (group, this) = (text(&spec["group"]), text(&version["name"]));
    let good = items(&spec["versions"]).iter();
    let good = good
        .filter(|v| v["served"] == true && v["deprecated"] != true)
        .map(|v| text(&v["name"]));
    let newest = good.min_by(|a, b| super::by_priority(a, b));
    let newest = newest.filter(|newest| super::by_priority(newest, this).is_lt());
    Some(match newest {
        Some(newest) => format!("{group}/{this} {kind} is deprecated; use {group}/{newest} {kind}"),
        None => format!("{group}/{this} {kind} is deprecated"),
    })
}
