#![allow(clippy::unwrap_used)]
use super::super::{custom_v3, v2_with};
use super::*;

fn kind() -> CustomKind {
    CustomKind {
        group: "example.com".into(),
        version: "v1".into(),
        plural: "foos".into(),
        kind: "Foo".into(),
        list_kind: "FooList".into(),
        namespaced: true,
        has_status: true,
        scale: Some(Default::default()),
        selectable_fields: vec!["spec.a".into()],
        schema: json!({"type": "object", "required": ["spec", "n"], "properties": {
            "spec": {"type": "object", "description": "d", "properties": {
                "a": {"type": "string", "default": "x", "\0default": "\"x\"", "example": 1},
                "i": {"x-kubernetes-int-or-string": true},
                "open": {"type": "object", "x-kubernetes-preserve-unknown-fields": true, "properties": {"b": {"type": "string"}}},
                "t": {"type": "object", "x-kubernetes-embedded-resource": true, "properties": {"spec": {"type": "object"}}},
            }, "anyOf": [{"required": ["a"]}]},
            "n": {"type": "array", "nullable": true, "items": {"type": "string"}},
        }}),
        ..CustomKind::default()
    }
}

#[test]
fn v3_has_the_whole_schema_and_all_paths() {
    let kind = kind();
    let document: Value = serde_json::from_slice(&custom_v3(&Default::default(), &[&kind])).unwrap();
    let model = &document["components"]["schemas"]["com.example.v1.Foo"];
    assert_eq!(
        model["x-kubernetes-group-version-kind"],
        json!([{"group": "example.com", "version": "v1", "kind": "Foo"}])
    );
    assert_eq!(
        model["x-kubernetes-selectable-fields"],
        json!([{"fieldPath": "spec.a"}])
    );
    let meta = "#/components/schemas/io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta";
    assert_eq!(model["properties"]["metadata"]["allOf"], json!([{"$ref": meta}]));
    let spec = &model["properties"]["spec"];
    assert_eq!(spec["anyOf"], json!([{"required": ["a"]}]));
    assert_eq!(spec["properties"]["a"], json!({"type": "string", "default": "x"}));
    assert_eq!(
        spec["properties"]["i"],
        json!({"x-kubernetes-int-or-string": true, "anyOf": [{"type": "integer"}, {"type": "string"}]})
    );
    assert_eq!(spec["properties"]["t"]["required"], json!(["kind", "apiVersion"]));
    assert!(spec["properties"]["t"]["properties"]["metadata"].is_object());
    let list = &document["components"]["schemas"]["com.example.v1.FooList"];
    assert_eq!(
        list["properties"]["items"]["items"],
        json!({"$ref": "#/components/schemas/com.example.v1.Foo"})
    );
    let paths: Vec<&String> = document["paths"].as_object().unwrap().keys().collect();
    let root = "/apis/example.com/v1";
    let one = format!("{root}/namespaces/{{namespace}}/foos");
    assert_eq!(
        paths,
        [
            &format!("{root}/foos"),
            &one,
            &format!("{one}/{{name}}"),
            &format!("{one}/{{name}}/scale"),
            &format!("{one}/{{name}}/status"),
        ]
    );
    let patch = &document["paths"][&format!("{one}/{{name}}")]["patch"]["requestBody"]["content"];
    let media: Vec<&String> = patch.as_object().unwrap().keys().collect();
    assert_eq!(
        media,
        [
            "application/apply-patch+yaml",
            "application/json-patch+json",
            "application/merge-patch+json"
        ]
    );
}

#[test]
fn v2_has_what_its_readers_understand() {
    let mut kind = kind();
    let document: Value = serde_json::from_slice(&v2_with(&Default::default(), &[&kind], &[])).unwrap();
    let model = &document["definitions"]["com.example.v1.Foo"];
    assert_eq!(model["required"], json!(["spec"]));
    assert_eq!(model["properties"]["n"], json!({}));
    let spec = &model["properties"]["spec"];
    assert!(spec.get("anyOf").is_none());
    assert_eq!(
        spec["properties"]["open"],
        json!({"x-kubernetes-preserve-unknown-fields": true})
    );
    assert!(document["definitions"]["io.k8s.api.core.v1.Pod"].is_object());
    kind.schema[PRESERVE] = json!(true);
    let [(_, open), _] = models(&kind, Dialect::V2);
    assert_eq!(
        open.as_object().unwrap().keys().collect::<Vec<_>>(),
        [
            "type",
            "x-kubernetes-group-version-kind",
            "x-kubernetes-selectable-fields"
        ]
    );
}
