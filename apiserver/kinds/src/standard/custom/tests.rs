use super::*;
use crate::crd::Scale;
use serde_json::json;

fn kind() -> (CustomKind, Schema) {
    let path = |root: &str| vec![root.to_owned(), "replicas".to_owned()];
    let kind = CustomKind {
        group: "a.b".into(),
        version: "v1".into(),
        kind: "C".into(),
        namespaced: true,
        schema: json!({"type": "object", "properties": {
            "spec": {"type": "object", "x-kubernetes-preserve-unknown-fields": true, "properties": {
                "set": {"type": "array", "x-kubernetes-list-type": "set", "items": {"type": "string"}},
                "t": {"type": "object", "x-kubernetes-embedded-resource": true,
                    "x-kubernetes-preserve-unknown-fields": true},
            }},
            "status": {"type": "object", "x-kubernetes-preserve-unknown-fields": true,
                "properties": {"s": {"type": "string"}}},
        }}),
        has_status: true,
        scale: Some(Scale {
            spec_replicas: path("spec"),
            status_replicas: path("status"),
            label_selector: Some(vec!["status".into(), "selector".into()]),
        }),
        ..CustomKind::default()
    };
    let schema = kind.structural().unwrap();
    (kind, schema)
}

fn object(spec: Value) -> Value {
    json!({"apiVersion": "a.b/v1", "kind": "C", "metadata": {"name": "n", "namespace": "x", "generation": 1,
        "resourceVersion": "1"}, "spec": spec})
}

fn told(errors: &Errors) -> Vec<String> {
    errors.iter().map(ToString::to_string).collect()
}

#[test]
fn generations_and_status() {
    let (kind, _) = kind();
    let mut old = object(json!({"a": 1}));
    old["status"] = json!({"s": "x"});
    prepare_for_create(&kind, &mut old);
    assert_eq!(old, object(json!({"a": 1})));
    old["status"] = json!({"s": "x"});
    for (spec, generation) in [(json!({"a": 1}), 1), (json!({"a": 2}), 2)] {
        let mut new = object(spec);
        new["metadata"]["labels"] = json!({"a": "b"});
        prepare_for_update(&kind, &mut new, &old);
        assert_eq!(
            (&new["status"], &new["metadata"]["generation"]),
            (&old["status"], &json!(generation))
        );
    }
    let mut new = object(json!({"a": 2}));
    new["status"] = json!({"s": "y"});
    new["metadata"]["labels"] = json!({"a": "b"});
    new["metadata"]["managedFields"] = json!([]);
    prepare_for_status_update(&mut new, &old);
    let mut expected = old;
    expected["status"] = json!({"s": "y"});
    expected["metadata"]["managedFields"] = json!([]);
    assert_eq!(new, expected);
}

#[test]
fn what_the_schema_does_not_see() {
    let (kind, schema) = kind();
    let mut o =
        object(json!({"replicas": -1, "set": ["a", "a"], "t": {"apiVersion": "v1", "metadata": {"namespace": "A"}}}));
    o["status"] = json!({"replicas": "x", "selector": 1});
    assert_eq!(
        told(&validate(&kind, &schema, Formats::Known, &o)),
        [
            ".spec.replicas: Invalid value: -1: should be a non-negative integer",
            ".status.replicas: Invalid value: 0: .status.replicas accessor error: x is of the type string, expected int64",
            ".status.selector: Invalid value: \"\": .status.selector accessor error: 1 is of the type int64, expected string",
            "spec.t.kind: Required value",
            "spec.t.metadata.namespace: Invalid value: \"A\": a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and end with an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')",
            "spec.set[1]: Duplicate value: \"a\"",
        ]
    );
    o["kind"] = json!("D");
    assert_eq!(
        told(&validate(&kind, &schema, Formats::Known, &o)),
        ["kind: Invalid value: \"D\": must be C"]
    );
}

#[test]
fn updates_forgive_what_was_there() {
    let (kind, schema) = kind();
    let old = object(json!({"set": ["a", "a"]}));
    assert!(
        validate_update(
            &kind,
            &schema,
            Formats::Known,
            &object(json!({"set": ["a", "a", "b", "b"]})),
            &old
        )
        .is_empty()
    );
    let new = object(json!({"set": ["b", "b"]}));
    assert_eq!(
        told(&validate_update(
            &kind,
            &schema,
            Formats::Known,
            &new,
            &object(json!({}))
        )),
        ["spec.set[1]: Duplicate value: \"b\""]
    );
    let mut new = object(json!({}));
    new["status"] = json!({"s": 1});
    assert_eq!(
        told(&validate_status_update(&kind, &schema, Formats::Known, &new, &old)),
        ["status.s: Invalid value: \"integer\": s in body must be of type string: \"integer\""]
    );
}

#[test]
fn finalizers_without_a_domain_are_warned_of() {
    let with = |names: Value| json!({"metadata": {"finalizers": names}});
    let end = "to avoid accidental conflicts with other finalizer writers";
    assert_eq!(
        warnings(
            &with(json!(["orphan", "a.b/c", "x", "a.b", "old"])),
            Some(&with(json!(["old"])))
        ),
        [
            format!(
                "metadata.finalizers: \"a.b\": prefer a domain-qualified finalizer name including a path (/) {end}"
            ),
            format!("metadata.finalizers: \"x\": prefer a domain-qualified finalizer name {end}"),
        ]
    );
}
