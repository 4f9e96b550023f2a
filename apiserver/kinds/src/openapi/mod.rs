//! OpenAPI v3 (one document a group version) and v2, generated from the field table and the resources,
//! with patch keys, list types, defaults and `x-kubernetes-group-version-kind`.
//!
//! Documents are written piece by piece: a tree exists only of one definition or one path at a time,
//! so that a document costs its text and no more. Nothing is kept; callers cache the text they serve.
mod custom;
mod gnostic;
mod part;
mod paths;
mod schemas;

pub use part::Part;
pub use paths::{Target, paths};

use crate::crd::CustomKind;
use keelson_machinery::resources::{self, Resource};
use keelson_machinery::schema::{self, TypeId};
use keelson_upstream::Features;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Which edition of OpenAPI a piece is written in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    V2,
    V3,
}

impl Dialect {
    fn reference(self, name: &str) -> Value {
        match self {
            Dialect::V2 => json!({"$ref": format!("#/definitions/{name}")}),
            Dialect::V3 => json!({"$ref": format!("#/components/schemas/{name}")}),
        }
    }
}

const TITLE: &str = "Kubernetes";

/// The v3 document of one group version (`api/v1`, `apis/apps/v1`), JSON bytes.
pub fn v3(features: &Features, group: &str, version: &str) -> Option<Vec<u8>> {
    let served: Vec<&Resource> = resources::served(features)
        .filter(|resource| resource.group == group && resource.version == version)
        .collect();
    if served.is_empty() {
        return None;
    }
    let mut types = BTreeSet::new();
    let mut out = Vec::with_capacity(1 << 20);
    put_head(features, &mut out, "openapi", "3.0.0");
    out.extend_from_slice(b",\"paths\":");
    let each = served
        .iter()
        .flat_map(|r| paths(&Target::from(*r), Dialect::V3, &mut types));
    // The closure above borrows `types`, so the paths are collected before the schemas are written.
    let all: Vec<(String, Value)> = each.collect();
    put_object(&mut out, all.into_iter());
    for r in &served {
        types.insert(r.type_id);
    }
    out.extend_from_slice(b",\"components\":{\"schemas\":");
    put_object(
        &mut out,
        schemas::closure(features, types)
            .into_iter()
            .map(|id| schemas::definition(features, id, Dialect::V3)),
    );
    out.extend_from_slice(b",\"securitySchemes\":");
    put_value(&mut out, &json!({"BearerToken": bearer_token()}));
    out.extend_from_slice(b"}}");
    Some(out)
}

/// The v3 document of the custom kinds of one group version, JSON bytes.
pub fn custom_v3(features: &Features, kinds: &[&CustomKind]) -> Vec<u8> {
    let mut types = BTreeSet::new();
    let mut out = Vec::new();
    put_head(features, &mut out, "openapi", "3.0.0");
    out.extend_from_slice(b",\"paths\":");
    let each = kinds
        .iter()
        .flat_map(|k| paths(&custom::target(k), Dialect::V3, &mut types));
    let all: Vec<(String, Value)> = each.collect();
    put_object(&mut out, all.into_iter());
    types.extend(["ObjectMeta", "ListMeta"].iter().filter_map(|name| {
        let name = format!("io.k8s.apimachinery.pkg.apis.meta.v1.{name}");
        schema::by_name(&name)
    }));
    out.extend_from_slice(b",\"components\":{\"schemas\":");
    let own = kinds.iter().flat_map(|k| custom::models(k, Dialect::V3));
    let others = schemas::closure(features, types).into_iter();
    put_object(
        &mut out,
        own.chain(others.map(|id| schemas::definition(features, id, Dialect::V3))),
    );
    out.extend_from_slice(b",\"securitySchemes\":");
    put_value(&mut out, &json!({"BearerToken": bearer_token()}));
    out.extend_from_slice(b"}}");
    out
}

/// The v2 document of the built-in and the custom kinds, with what other servers say of theirs, as JSON bytes.
pub fn v2_with(features: &Features, custom: &[&CustomKind], others: &[&Part]) -> Vec<u8> {
    let others = merged(features, custom, others);
    let mut out = Vec::with_capacity(4 << 20);
    put_head(features, &mut out, "swagger", "2.0");
    out.extend_from_slice(b",\"paths\":");
    let mut types = all_kinds(features);
    put_object(
        &mut out,
        targets(features, custom)
            .flat_map(|t| paths(&t, Dialect::V2, &mut types))
            .chain(others.paths),
    );
    out.extend_from_slice(b",\"definitions\":");
    let own = custom.iter().flat_map(|k| custom::models(k, Dialect::V2));
    let built_in = schemas::closure(features, types).into_iter();
    let own = own.chain(built_in.map(|id| schemas::definition(features, id, Dialect::V2)));
    put_object(&mut out, own.chain(others.definitions));
    out.extend_from_slice(b",\"securityDefinitions\":");
    put_value(&mut out, &json!({"BearerToken": bearer_token()}));
    out.extend_from_slice(b",\"security\":[{\"BearerToken\":[]}]}");
    out
}

/// The v2 document as gnostic's `openapi.v2.Document` protobuf, which kubectl and client-go ask for.
pub fn v2_proto_with(features: &Features, custom: &[&CustomKind], others: &[&Part]) -> Vec<u8> {
    let others = merged(features, custom, others);
    let mut types = all_kinds(features);
    let mut document = gnostic::Document::new(TITLE, features.version().release());
    for (path, item) in targets(features, custom).flat_map(|t| paths(&t, Dialect::V2, &mut types)) {
        document.path(&path, &item);
    }
    for (name, definition) in custom.iter().flat_map(|k| custom::models(k, Dialect::V2)) {
        document.definition(&name, &definition);
    }
    for id in schemas::closure(features, types) {
        let (name, definition) = schemas::definition(features, id, Dialect::V2);
        document.definition(&name, &definition);
    }
    for (path, item) in &others.paths {
        document.path(path, item);
    }
    for (name, definition) in &others.definitions {
        document.definition(name, definition);
    }
    document.finish(&bearer_token())
}

fn merged(features: &Features, custom: &[&CustomKind], others: &[&Part]) -> Part {
    if others.is_empty() {
        return Part::default();
    }
    let models = custom
        .iter()
        .flat_map(|k| [&k.kind, &k.list_kind].map(|name| k.model_name(name)));
    Part::merge(features, others, &models.collect())
}

/// Built-in and custom kinds.
fn targets<'a>(features: &Features, custom: &'a [&CustomKind]) -> impl Iterator<Item = Target<'a>> {
    let built_in = resources::served(features).map(|r| -> Target<'a> { Target::from(r) });
    built_in.chain(custom.iter().map(|k| custom::target(k)))
}

fn all_kinds(features: &Features) -> BTreeSet<TypeId> {
    resources::served(features).map(|r| r.type_id).collect()
}

fn bearer_token() -> Value {
    json!({"description": "Bearer Token authentication", "type": "apiKey", "name": "authorization", "in": "header"})
}

fn put_head(features: &Features, out: &mut Vec<u8>, name: &str, edition: &str) {
    out.push(b'{');
    put_value(out, &Value::String(name.to_owned()));
    out.push(b':');
    put_value(out, &Value::String(edition.to_owned()));
    out.extend_from_slice(b",\"info\":");
    put_value(out, &json!({"title": TITLE, "version": features.version().release()}));
}
fn put_value(out: &mut Vec<u8>, value: &Value) {
    // A tree of values always has a text, and a Vec always takes it.
    let _ = serde_json::to_writer(out, value);
}
fn put_object(out: &mut Vec<u8>, entries: impl Iterator<Item = (String, Value)>) {
    out.push(b'{');
    for (i, (name, value)) in entries.enumerate() {
        if i > 0 {
            out.push(b',');
        }
        put_value(out, &Value::String(name));
        out.push(b':');
        put_value(out, &value);
    }
    out.push(b'}');
}

#[cfg(test)]
mod tests {
    use super::*;

    fn references(value: &Value, found: &mut BTreeSet<String>) {
        match value {
            Value::Object(map) => {
                for (key, value) in map {
                    if let (true, Some(name)) = (key == "$ref", value.as_str()) {
                        found.insert(name.rsplit('/').next().unwrap().to_owned());
                    }
                    references(value, found);
                }
            }
            Value::Array(items) => items.iter().for_each(|i| references(i, found)),
            _ => {}
        }
    }

    #[test]
    fn every_reference_is_defined() {
        for features in keelson_upstream::KubernetesVersion::all().map(Features::new) {
            for (group, version) in resources::served(&features)
                .map(|r| (r.group, r.version))
                .collect::<BTreeSet<_>>()
            {
                let document: Value = serde_json::from_slice(&v3(&features, group, version).unwrap()).unwrap();
                let mut found = BTreeSet::new();
                references(&document, &mut found);
                for name in found {
                    assert!(
                        document["components"]["schemas"].get(&name).is_some(),
                        "{group}/{version}: {name}"
                    );
                }
            }
        }
        let document: Value = serde_json::from_slice(&v2_with(&Features::default(), &[], &[])).unwrap();
        let mut found = BTreeSet::new();
        references(&document, &mut found);
        for name in found {
            assert!(document["definitions"].get(&name).is_some(), "v2: {name}");
        }
        assert!(v3(&Features::default(), "nope", "v1").is_none());
    }

    #[test]
    fn what_clients_look_for() {
        let document: Value = serde_json::from_slice(&v3(&Features::default(), "apps", "v1").unwrap()).unwrap();
        let patch = &document["paths"]["/apis/apps/v1/namespaces/{namespace}/deployments/{name}"]["patch"];
        assert_eq!(patch["x-kubernetes-action"], "patch");
        assert_eq!(
            patch["x-kubernetes-group-version-kind"],
            json!({"group": "apps", "version": "v1", "kind": "Deployment"})
        );
        let names: Vec<_> = patch["parameters"]
            .as_array()
            .unwrap()
            .iter()
            .map(|p| p["name"].clone())
            .collect();
        for name in ["dryRun", "fieldManager", "fieldValidation", "force"] {
            assert!(names.contains(&json!(name)), "{name}");
        }
        let schemas = &document["components"]["schemas"];
        let pod_spec = &schemas["io.k8s.api.core.v1.PodSpec"]["properties"];
        let containers = &pod_spec["containers"];
        assert_eq!(containers["x-kubernetes-patch-merge-key"], "name");
        assert_eq!(containers["x-kubernetes-patch-strategy"], "merge");
        assert_eq!(containers["x-kubernetes-list-type"], "map");
        assert_eq!(containers["x-kubernetes-list-map-keys"], json!(["name"]));
        assert_eq!(pod_spec["volumes"]["x-kubernetes-patch-strategy"], "merge,retainKeys");
        let deployment = &schemas["io.k8s.api.apps.v1.Deployment"];
        assert_eq!(
            deployment["x-kubernetes-group-version-kind"],
            json!([{"group": "apps", "version": "v1", "kind": "Deployment"}])
        );
        assert_eq!(deployment["properties"]["metadata"]["default"], json!({}));
        assert!(
            deployment["description"]
                .as_str()
                .unwrap()
                .starts_with("Deployment enables")
        );
        let probe = &schemas["io.k8s.api.core.v1.Probe"]["properties"];
        assert!(probe.get("httpGet").is_some(), "inlined fields are the parent's");
        assert_eq!(
            schemas["io.k8s.api.core.v1.ContainerPort"]["required"],
            json!(["containerPort"])
        );
        assert_eq!(
            schemas["io.k8s.api.core.v1.ContainerPort"]["properties"]["protocol"]["default"],
            "TCP"
        );
    }

    #[test]
    fn the_protobuf_document_holds_what_the_text_holds() {
        let text: Value = serde_json::from_slice(&v2_with(&Features::default(), &[], &[])).unwrap();
        let (paths, definitions) = gnostic::count(&v2_proto_with(&Features::default(), &[], &[])).unwrap();
        assert_eq!(paths, text["paths"].as_object().unwrap().len());
        assert_eq!(definitions, text["definitions"].as_object().unwrap().len());
    }
}
