//! Models of custom kinds (upstream: apiextensions-apiserver, pkg/controller/openapi).
//!
//! v3 has the schema as the definition says it. v2 has less: what kubectl's reader of v2 cannot cope with goes, and a
//! kind that keeps unknown fields is a bare object, so that clients do not refuse what the server takes.
use super::Dialect;
use super::paths::{Sub, Target};
use crate::crd::CustomKind;
use keelson_machinery::schema::{self, API_VERSION_DOC, KIND_DOC};
use keelson_machinery::structural::DEPTH_MAX;
use serde_json::{Map, Value, json};

const META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.";
const PRESERVE: &str = "x-kubernetes-preserve-unknown-fields";
const EMBEDDED: &str = "x-kubernetes-embedded-resource";
const CONVENTIONS: &str = "https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md";
/// What upstream says of the kind of an embedded resource.
const EMBEDDED_DOCS: [&str; 2] = [
    "apiVersion defines the versioned schema of this representation of an object. More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#resources",
    "kind is a string value representing the type of this object. In CamelCase. More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#types-kinds",
];
/// What a model says of a value, beside what is in it.
const PLAIN: [&str; 27] = [
    "type",
    "description",
    "title",
    "default",
    "nullable",
    "format",
    "maximum",
    "exclusiveMaximum",
    "minimum",
    "exclusiveMinimum",
    "maxLength",
    "minLength",
    "pattern",
    "maxItems",
    "minItems",
    "multipleOf",
    "maxProperties",
    "minProperties",
    "enum",
    "required",
    "x-kubernetes-list-map-keys",
    "x-kubernetes-list-type",
    "x-kubernetes-map-type",
    "x-kubernetes-validations",
    "x-kubernetes-int-or-string",
    PRESERVE,
    EMBEDDED,
];
const JUNCTORS: [&str; 3] = ["allOf", "anyOf", "oneOf"];

/// The models of a kind and of its list, by name.
pub(super) fn models(kind: &CustomKind, dialect: Dialect) -> [(String, Value); 2] {
    let mut own = model(kind, dialect);
    let mut list = list(kind, dialect);
    for (model, name) in [(&mut own, &kind.kind), (&mut list, &kind.list_kind)] {
        let gvk = json!([{"group": kind.group, "version": kind.version, "kind": name}]);
        model.insert("x-kubernetes-group-version-kind".into(), gvk);
        if !kind.selectable_fields.is_empty() {
            let fields = kind.selectable_fields.iter().map(|path| json!({"fieldPath": path}));
            model.insert("x-kubernetes-selectable-fields".into(), fields.collect());
        }
    }
    [
        (kind.model_name(&kind.kind), Value::Object(own)),
        (kind.model_name(&kind.list_kind), Value::Object(list)),
    ]
}

fn model(kind: &CustomKind, dialect: Dialect) -> Map<String, Value> {
    let is_open = dialect == Dialect::V2 && kind.schema[PRESERVE] == true;
    let mut out = match (&kind.schema, dialect) {
        (Value::Object(_), _) if !is_open => node(&kind.schema, dialect, 0),
        _ => return Map::from_iter([("type".into(), "object".into())]),
    };
    add_resource(&mut out, dialect, [API_VERSION_DOC, KIND_DOC]);
    out
}

/// The properties that every resource has.
fn add_resource(node: &mut Map<String, Value>, dialect: Dialect, [api_version, kind]: [&str; 2]) {
    let mut properties = match node.remove("properties") {
        Some(Value::Object(properties)) => properties,
        _ => Map::new(),
    };
    properties.insert("apiVersion".into(), text(api_version));
    properties.insert("kind".into(), text(kind));
    properties.insert("metadata".into(), metadata(dialect, "ObjectMeta", "Pod"));
    node.insert("properties".into(), Value::Object(properties));
}

fn list(kind: &CustomKind, dialect: Dialect) -> Map<String, Value> {
    let items = dialect.reference(&kind.model_name(&kind.kind));
    let about_items = format!("List of {}. More info: {CONVENTIONS}", kind.plural);
    let list = json!({
        "description": format!("{} is a list of {}", kind.list_kind, kind.kind),
        "type": "object",
        "required": ["items"],
        "properties": {
            "apiVersion": text(API_VERSION_DOC),
            "kind": text(KIND_DOC),
            "items": {"description": about_items, "type": "array", "items": items},
            "metadata": metadata(dialect, "ListMeta", "PodList"),
        },
    });
    match list {
        Value::Object(list) => list,
        _ => Map::new(),
    }
}

fn text(doc: &str) -> Value {
    json!({"description": doc, "type": "string"})
}

/// A reference to `ObjectMeta` or `ListMeta`, with what a built-in kind says of it.
fn metadata(dialect: Dialect, name: &str, like: &str) -> Value {
    let mut out = dialect.reference(&format!("{META}{name}"));
    if dialect == Dialect::V3 {
        out = json!({"allOf": [out]});
    }
    let like = schema::by_name(&format!("io.k8s.api.core.v1.{like}"));
    let field = like.and_then(|id| schema::get(id).field("metadata"));
    out["description"] = field.map_or("", |f| f.doc).into();
    out
}

/// One node of a schema, and what is in it.
fn node(schema: &Value, dialect: Dialect, depth: usize) -> Map<String, Value> {
    let mut out = Map::new();
    if depth > DEPTH_MAX {
        return out;
    }
    for key in PLAIN {
        if let Some(value) = schema.get(key).filter(|v| !v.is_null()) {
            out.insert(key.into(), value.clone());
        }
    }
    let below = |schema: &Value| Value::Object(node(schema, dialect, depth + 1));
    if let Some(all) = schema["properties"].as_object() {
        let all = all.iter().map(|(name, schema)| (name.clone(), below(schema)));
        out.insert("properties".into(), Value::Object(all.collect()));
    }
    if schema["items"].is_object() {
        out.insert("items".into(), below(&schema["items"]));
    }
    match &schema["additionalProperties"] {
        Value::Null => {}
        Value::Object(_) => drop(out.insert("additionalProperties".into(), below(&schema["additionalProperties"]))),
        allowed => drop(out.insert("additionalProperties".into(), allowed.clone())),
    }
    if dialect == Dialect::V2 {
        weaken(schema, &mut out);
    } else {
        for key in JUNCTORS {
            if let Some(all) = schema[key].as_array() {
                out.insert(key.into(), all.iter().map(below).collect());
            }
        }
        if schema["not"].is_object() {
            out.insert("not".into(), below(&schema["not"]));
        }
        unfold(&mut out);
    }
    if out.get(EMBEDDED) == Some(&Value::Bool(true)) && !(dialect == Dialect::V2 && out.contains_key(PRESERVE)) {
        add_resource(&mut out, dialect, EMBEDDED_DOCS);
        let mut required = out
            .get("required")
            .and_then(Value::as_array)
            .cloned()
            .unwrap_or_default();
        for name in ["kind", "apiVersion"] {
            if !required.iter().any(|r| r == name) {
                required.push(name.into());
            }
        }
        out.insert("required".into(), Value::Array(required));
    }
    out
}

/// What int-or-string means for readers that do not know it.
fn unfold(node: &mut Map<String, Value>) {
    if node.get("x-kubernetes-int-or-string") != Some(&Value::Bool(true)) {
        return;
    }
    let both = json!([{"type": "integer"}, {"type": "string"}]);
    let is_said = node.get("anyOf") == Some(&both) || node.get("allOf").is_some_and(|all| all[0]["anyOf"] == both);
    if is_said {
        return;
    }
    if node.contains_key("anyOf") {
        let mut all = vec![json!({"anyOf": both})];
        if let Some(Value::Array(others)) = node.remove("allOf") {
            all.extend(others);
        }
        node.insert("allOf".into(), Value::Array(all));
    } else {
        node.insert("anyOf".into(), both);
    }
}

/// For v2, whose readers take a value without a type for anything, and stumble over items and properties there.
fn weaken(schema: &Value, node: &mut Map<String, Value>) {
    let (is_nullable, is_open) = (schema["nullable"] == true, schema[PRESERVE] == true);
    if is_nullable || is_open {
        node.remove("items");
        node.remove("properties");
    }
    let kind = schema["type"].as_str().unwrap_or_default();
    if is_nullable || (kind == "array" && !node.contains_key("items")) || (is_open && kind == "object") {
        node.remove("type");
    }
    node.remove("nullable");
    node.remove("default");
    let can_be_null = |name: &str| node.contains_key("properties") && schema["properties"][name]["nullable"] == true;
    let required = schema["required"].as_array().into_iter().flatten();
    let required: Vec<Value> = required
        .filter(|name| !can_be_null(name.as_str().unwrap_or_default()))
        .cloned()
        .collect();
    if required.is_empty() || schema["additionalProperties"]["nullable"] == true {
        node.remove("required");
    } else {
        node.insert("required".into(), Value::Array(required));
    }
}

/// The paths of a kind: those of a built-in one.
pub(super) fn target(kind: &CustomKind) -> Target<'_> {
    const CHANGES: [&str; 3] = ["get", "patch", "update"];
    let own = kind.model_name(&kind.kind);
    let mut subresources = Vec::new();
    if kind.has_status {
        subresources.push(Sub {
            name: "status",
            kind: (&kind.group, &kind.version, &kind.kind),
            schema: own.clone(),
            verbs: CHANGES.to_vec(),
        });
    }
    if kind.scale.is_some() {
        subresources.push(Sub {
            name: "scale",
            // Upstream names the scaled kind here, not Scale.
            kind: (&kind.group, &kind.version, &kind.kind),
            schema: "io.k8s.api.autoscaling.v1.Scale".into(),
            verbs: CHANGES.to_vec(),
        });
    }
    Target {
        group: &kind.group,
        version: &kind.version,
        plural: &kind.plural,
        kind: &kind.kind,
        namespaced: kind.namespaced,
        verbs: kind.verbs().to_vec(),
        schema: own,
        list_schema: kind.model_name(&kind.list_kind),
        subresources,
        protobuf: false,
    }
}

#[cfg(test)]
mod tests;
