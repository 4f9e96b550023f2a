//! Pieces of other servers' v2 documents, to stand beside our own (upstream: kube-openapi/pkg/aggregator).

use super::{Dialect, schemas};
use keelson_machinery::schema;
use keelson_upstream::Features;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

const DEFINITION: &str = "#/definitions/";
const PARAMETER: &str = "#/parameters/";
/// Of which kinds a definition is says nothing of whether two are the same.
const KINDS: &str = "x-kubernetes-group-version-kind";

/// What another server's document says of its group version.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Part {
    pub(super) paths: Map<String, Value>,
    pub(super) definitions: Map<String, Value>,
}

impl Part {
    /// The paths of a parsed document that begin so, with the definitions that they need.
    ///
    /// Recursion is as deep as the document, which the parser has limited.
    pub fn read(mut document: Value, prefix: &str) -> Part {
        let mut section = |name: &str| match document.get_mut(name).map(Value::take) {
            Some(Value::Object(section)) => section,
            _ => Map::new(),
        };
        let (mut paths, parameters, mut all) = (section("paths"), section("parameters"), section("definitions"));
        paths.retain(|path, _| path.starts_with(prefix));
        let mut wanted = Vec::new();
        for item in paths.values_mut() {
            // Ours has no parameters to refer to.
            replace(item, &|r| parameters.get(r.strip_prefix(PARAMETER)?).cloned());
            references(item, &mut wanted);
        }
        let mut definitions = Map::new();
        while let Some(name) = wanted.pop() {
            if let Some(definition) = all.remove(&name) {
                references(&definition, &mut wanted);
                definitions.insert(name, definition);
            }
        }
        Part { paths, definitions }
    }

    /// All of them as one, beside our own document, which has also the definitions `taken`. A definition that others have
    /// under the same name gets another, unless it is the same.
    pub(super) fn merge(features: &Features, parts: &[&Part], taken: &BTreeSet<String>) -> Part {
        let mut merged = Part::default();
        for part in parts {
            let mut names: BTreeMap<&str, String> = BTreeMap::new();
            for (name, definition) in &part.definitions {
                let is_free = |candidate: &str| {
                    !merged.has(features, candidate, taken) && !part.definitions.contains_key(candidate)
                };
                if !merged.has(features, name, taken) || merged.is_same(features, name, definition) {
                    continue;
                }
                let mut edition = 2;
                let mut new = format!("{name}_v{edition}");
                while !merged.is_same(features, &new, definition) && !is_free(&new) {
                    edition += 1;
                    new = format!("{name}_v{edition}");
                }
                names.insert(name, new);
            }
            let renamed = |value: &Value| {
                let mut value = value.clone();
                replace(&mut value, &|r| {
                    let new = names.get(r.strip_prefix(DEFINITION)?)?;
                    Some(serde_json::json!({"$ref": format!("{DEFINITION}{new}")}))
                });
                value
            };
            let mut definitions = Vec::new();
            for (name, definition) in &part.definitions {
                let name = names.get(name.as_str()).unwrap_or(name);
                if !merged.has(features, name, taken) {
                    definitions.push((name.clone(), renamed(definition)));
                }
            }
            merged.definitions.extend(definitions);
            for (path, item) in &part.paths {
                merged.paths.entry(path.clone()).or_insert_with(|| renamed(item));
            }
        }
        merged
    }

    fn has(&self, features: &Features, name: &str, taken: &BTreeSet<String>) -> bool {
        self.definitions.contains_key(name)
            || taken.contains(name)
            || schema::by_name(name).is_some_and(|id| schema::get(id).exists_in(features.version()))
    }

    /// Whether there is this very definition under the name.
    fn is_same(&self, features: &Features, name: &str, definition: &Value) -> bool {
        let plain = |value: &Value| {
            let mut value = value.clone();
            value.as_object_mut().and_then(|v| v.remove(KINDS));
            value
        };
        let own = || schema::by_name(name).map(|id| schemas::definition(features, id, Dialect::V2).1);
        let there = self.definitions.get(name).cloned().or_else(own);
        there.is_some_and(|there| plain(&there) == plain(definition))
    }
}

/// The names of the definitions that are referred to.
fn references(value: &Value, names: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            if let Some(Value::String(to)) = fields.get("$ref") {
                names.extend(to.strip_prefix(DEFINITION).map(str::to_owned));
            }
            fields.values().for_each(|v| references(v, names));
        }
        Value::Array(items) => items.iter().for_each(|v| references(v, names)),
        _ => {}
    }
}

/// Puts what `by` gives for a reference in its place.
fn replace(value: &mut Value, by: &dyn Fn(&str) -> Option<Value>) {
    match value {
        Value::Object(fields) => {
            if let Some(new) = fields.get("$ref").and_then(Value::as_str).and_then(by) {
                *value = new;
                return;
            }
            fields.values_mut().for_each(|v| replace(v, by));
        }
        Value::Array(items) => items.iter_mut().for_each(|v| replace(v, by)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.ListMeta";

    fn part(group: &str, meta: Value) -> Part {
        let document = json!({
            "paths": {
                format!("/apis/{group}/v1/things"): {"parameters": [{"$ref": "#/parameters/pretty"}],
                    "get": {"schema": {"$ref": "#/definitions/Thing"}}},
                "/version": {"get": {"schema": {"$ref": "#/definitions/Unused"}}},
            },
            "parameters": {"pretty": {"name": "pretty", "in": "query"}},
            "definitions": {
                "Thing": {"properties": {"meta": {"$ref": format!("#/definitions/{META}")}}},
                META: meta, "Unused": {},
            },
        });
        Part::read(document, &format!("/apis/{group}/v1/"))
    }

    #[test]
    fn definitions_that_clash_get_other_names() {
        let own = schemas::definition(&Features::default(), schema::by_name(META).unwrap(), Dialect::V2).1;
        let (same, other) = (part("a", own), part("b", json!({"description": "older"})));
        assert_eq!(same.paths["/apis/a/v1/things"]["parameters"][0]["name"], "pretty");
        let merged = Part::merge(&Features::default(), &[&same, &other], &BTreeSet::new());
        let names: Vec<&str> = merged.definitions.keys().map(String::as_str).collect();
        let renamed = format!("{META}_v2");
        // The second Thing says the same as the first.
        assert_eq!(names, ["Thing", &renamed]);
        assert_eq!(merged.paths.len(), 2);
        let taken = BTreeSet::from(["Thing".to_owned()]);
        let merged = Part::merge(&Features::default(), &[&other], &taken);
        assert_eq!(
            merged.definitions["Thing_v2"]["properties"]["meta"]["$ref"],
            format!("#/definitions/{renamed}")
        );
        assert_eq!(
            merged.paths["/apis/b/v1/things"]["get"]["schema"]["$ref"],
            "#/definitions/Thing_v2"
        );
    }
}
