use super::*;
use crate::find;

fn definition(property: Value) -> Value {
    json!({
        "metadata": {"name": "foos.example.com", "resourceVersion": "1"},
        "spec": {
            "group": "example.com", "scope": "Namespaced", "conversion": {"strategy": "None"},
            "names": {"plural": "foos", "singular": "foo", "kind": "Foo", "listKind": "FooList"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {
                "type": "object", "properties": {"p": property},
            }}}],
        },
        "status": {"storedVersions": ["v1"]},
    })
}

/// Fields of the errors of an update.
fn update(old: &Value, new: &Value) -> Vec<String> {
    let resource = find("apiextensions.k8s.io", "v1", "customresourcedefinitions").unwrap();
    let c = Context {
        features: Default::default(),
        resource,
        subresource: "",
        dry_run: false,
        warnings: Default::default(),
    };
    let mut errors = Errors::new();
    CustomResourceDefinition.validate_update(&c, &Field::root(new), old, &mut errors);
    let short = |field: String| field.replace("spec.validation.openAPIV3Schema.properties[p]", "p");
    errors.into_iter().map(|e| short(e.field)).collect()
}

/// Rules that came later are not asked of a definition that broke them before.
#[test]
fn old_definitions_keep_what_was_allowed() {
    let list = |kind: &str, items: Value| json!({"type": "array", "x-kubernetes-list-type": kind, "items": items});
    let keys = |mut list: Value| {
        list["x-kubernetes-list-map-keys"] = json!(["k"]);
        list
    };
    for (property, refused) in [
        (list("set", json!({"type": "object"})), "p.items.x-kubernetes-map-type"),
        (
            list("set", json!({"type": "string", "nullable": true})),
            "p.items.nullable",
        ),
        (
            keys(list(
                "map",
                json!({"type": "object", "properties": {"k": {"type": "string"}}}),
            )),
            "p.items.properties[k].default",
        ),
        (
            json!({"type": "object", "default": {"a": 1}, "properties": {"b": {"type": "string"}}}),
            "p.default",
        ),
    ] {
        let (good, wrong) = (definition(json!({"type": "string"})), definition(property));
        assert_eq!(update(&good, &wrong), [refused]);
        assert_eq!(update(&wrong, &wrong), Vec::<String>::new(), "{refused}");
    }
}

#[test]
fn the_only_default_or_rule_of_a_schema_is_checked_at_any_depth() {
    let valid = definition(json!({"type": "string"}));
    let wrong_default = json!({"type": "string", "default": 1});
    let wrong_rule = json!({"type": "string", "x-kubernetes-validations": [{"rule": "self.missing"}]});
    for (leaf, keyword) in [
        (&wrong_default, "default"),
        (&wrong_rule, "x-kubernetes-validations[0].rule"),
    ] {
        let list = json!({"type": "array", "items": leaf});
        let object = json!({"type": "object", "properties": {"q": list}});
        for (property, path) in [(leaf, "p"), (&list, "p.items"), (&object, "p.properties[q].items")] {
            let errors = update(&valid, &definition(property.clone()));
            assert_eq!(errors, [format!("{path}.{keyword}")]);
        }
    }
    let map = definition(json!({"type": "object", "additionalProperties": wrong_rule}));
    assert_eq!(
        update(&valid, &map),
        ["p.additionalProperties.x-kubernetes-validations[0].rule"]
    );
}

#[test]
fn what_is_established_keeps_its_kind() {
    let mut old = definition(json!({"type": "string"}));
    let mut new = old.clone();
    new["spec"]["scope"] = json!("Cluster");
    new["spec"]["names"]["kind"] = json!("Bar");
    assert_eq!(update(&old, &new), Vec::<String>::new());
    old["status"]["conditions"] = json!([{"type": "Established", "status": "True"}]);
    assert_eq!(update(&old, &new), ["spec.scope", "spec.names.kind"]);
    new = old.clone();
    new["spec"]["group"] = json!("other.com");
    new["spec"]["names"]["plural"] = json!("bars");
    assert_eq!(update(&old, &new), ["spec.group", "spec.names.plural"]);
}

/// Only a working webhook may not lose its certificates.
#[test]
fn certificates_must_stay_readable() {
    let with = |bundle: &str| {
        let mut d = definition(json!({"type": "string"}));
        d["status"]["conditions"] = json!([{"type": "Established", "status": "True"}]);
        d["spec"]["conversion"] = json!({"strategy": "Webhook", "webhook": {"conversionReviewVersions": ["v1"],
            "clientConfig": {"url": "https://a.b/c", "caBundle": bundle}}});
        d
    };
    assert_eq!(
        update(&with(""), &with("YQ==")),
        ["spec.conversion.webhookClientConfig.caBundle"]
    );
    assert_eq!(update(&with("YQ=="), &with("YWI=")), Vec::<String>::new());
}

#[test]
fn old_schemas_that_are_not_structural_are_told() {
    let mut d = definition(json!({}));
    d["spec"]["preserveUnknownFields"] = json!(true);
    let told: Vec<String> = violations(&d).into_iter().map(|e| e.field).collect();
    let schema = "spec.versions[0].schema.openAPIV3Schema";
    assert_eq!(
        told,
        [
            "spec.preserveUnknownFields".to_owned(),
            format!("{schema}.properties[p].type")
        ]
    );
    assert!(violations(&definition(json!({"type": "string"}))).is_empty());
}
