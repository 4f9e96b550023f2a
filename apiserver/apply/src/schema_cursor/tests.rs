#![allow(clippy::unwrap_used)]
use super::*;
use keelson_machinery::resources::type_of;
use serde_json::json;
use std::collections::BTreeMap;

/// The node below a built-in kind; `[]` goes to the items of a list, `{}` to the values of a map.
fn at(group: &str, kind: &str, path: &str) -> SchemaCursor<'static> {
    let root = SchemaCursor::of_type(type_of(group, "v1", kind).unwrap());
    path.split('.').fold(root, |node, part| match part {
        "[]" => node.item().unwrap(),
        "{}" => node.value().unwrap(),
        name => node.field(name).unwrap_or_else(|| panic!("{kind}.{path}: no {name}")),
    })
}

fn list(node: SchemaCursor) -> String {
    match node.list().unwrap() {
        List::Atomic => "atomic".into(),
        List::Set => "set".into(),
        List::Map(keys) => keys.iter().collect::<Vec<_>>().join(","),
    }
}

#[test]
fn lists_of_built_in_kinds() {
    for (group, kind, path, merges) in [
        ("", "Pod", "spec.containers", "name"),
        ("", "Pod", "spec.containers.[].ports", "containerPort,protocol"),
        ("", "Pod", "spec.containers.[].env", "name"),
        ("", "Pod", "spec.containers.[].envFrom", "atomic"),
        ("", "Pod", "spec.containers.[].args", "atomic"),
        ("", "Pod", "spec.containers.[].volumeMounts", "mountPath"),
        ("", "Pod", "spec.volumes", "name"),
        ("", "Pod", "spec.hostAliases", "ip"),
        ("", "Pod", "spec.imagePullSecrets", "name"),
        ("", "Pod", "spec.tolerations", "atomic"),
        (
            "",
            "Pod",
            "spec.topologySpreadConstraints",
            "topologyKey,whenUnsatisfiable",
        ),
        ("", "Pod", "status.conditions", "type"),
        ("", "Pod", "status.podIPs", "ip"),
        ("", "Pod", "metadata.finalizers", "set"),
        ("", "Pod", "metadata.ownerReferences", "uid"),
        ("", "Pod", "metadata.managedFields", "atomic"),
        ("", "Service", "spec.ports", "port,protocol"),
        ("", "Service", "status.loadBalancer.ingress", "atomic"),
        ("", "Node", "spec.podCIDRs", "set"),
        ("", "ServiceAccount", "secrets", "name"),
        ("apps", "Deployment", "status.conditions", "type"),
        ("apps", "StatefulSet", "spec.volumeClaimTemplates", "atomic"),
    ] {
        assert_eq!(list(at(group, kind, path)), merges, "{kind}.{path}");
    }
}

#[test]
fn maps_and_structs_of_built_in_kinds() {
    for (group, kind, path, atomic) in [
        ("apps", "Deployment", "spec.selector", true),
        ("apps", "Deployment", "spec.template", false),
        ("apps", "Deployment", "spec.strategy.rollingUpdate", false),
        ("", "Service", "spec.selector", true),
        ("", "Pod", "spec.nodeSelector", true),
        ("", "Pod", "metadata.labels", false),
        ("", "Pod", "spec.volumes.[]", false),
        ("", "Pod", "spec.volumes.[].configMap", false),
        ("", "Pod", "spec.containers.[].resources.limits", false),
        ("", "Pod", "spec.containers.[].env.[].valueFrom.secretKeyRef", true),
        ("", "Pod", "metadata.ownerReferences.[]", true),
        ("", "ConfigMap", "data", false),
    ] {
        let node = at(group, kind, path);
        assert!(node.is_map(), "{kind}.{path}");
        assert_eq!(node.is_atomic(), atomic, "{kind}.{path}");
    }
}

#[test]
fn scalars_and_what_has_no_type() {
    for (path, scalar) in [
        ("kind", Some(Scalar::String)),
        ("spec.replicas", Some(Scalar::Number)),
        ("spec.paused", Some(Scalar::Bool)),
        ("spec.strategy.rollingUpdate.maxSurge", Some(Scalar::Any)),
        ("metadata.creationTimestamp", Some(Scalar::Any)),
        (
            "spec.template.spec.containers.[].resources.limits.{}",
            Some(Scalar::Any),
        ),
        ("metadata.labels.{}", Some(Scalar::String)),
        ("metadata.labels", None),
        ("spec.template.spec.containers", None),
    ] {
        assert_eq!(at("apps", "Deployment", path).scalar(), scalar, "{path}");
    }
    let deduced = SchemaCursor::deduced().child("a").unwrap();
    assert!(!deduced.is_atomic() && deduced.list() == Some(List::Atomic));
    assert!(deduced.item().unwrap().is_atomic());
    let raw = at("apps", "ControllerRevision", "data");
    assert!(raw.is_atomic());
    assert!(at("apps", "Deployment", "spec").child("nope").is_none());
}

#[test]
fn defaults_of_keys() {
    for (group, kind, path, key, default) in [
        ("", "Pod", "spec.containers.[].ports.[]", "protocol", Some(json!("TCP"))),
        (
            "",
            "Pod",
            "spec.containers.[].ports.[]",
            "containerPort",
            Some(json!(0)),
        ),
        ("", "Service", "spec.ports.[]", "protocol", Some(json!("TCP"))),
        ("", "Pod", "spec.containers.[]", "name", Some(json!(""))),
        ("", "Pod", "spec.containers.[]", "image", None),
    ] {
        let found = at(group, kind, path).default_of(key).map(|d| d.value().into_owned());
        assert_eq!(found, default, "{kind}.{path}.{key}");
    }
}

#[test]
fn custom_resources() {
    let of = |kind| Schema {
        kind: Some(kind),
        ..Schema::default()
    };
    let properties = |list: Vec<(&str, Schema)>| -> BTreeMap<String, Schema> {
        list.into_iter().map(|(n, s)| (n.to_owned(), s)).collect()
    };
    let port = Schema {
        properties: properties(vec![
            ("port", of(structural::Type::Integer)),
            (
                "protocol",
                Schema {
                    default: Some(json!("UDP")),
                    ..of(structural::Type::String)
                },
            ),
        ]),
        ..of(structural::Type::Object)
    };
    let root = Schema {
        properties: properties(vec![
            (
                "ports",
                Schema {
                    items: Some(Box::new(port)),
                    list_type: Some(ListType::Map),
                    list_keys: vec!["port".into(), "protocol".into()],
                    ..of(structural::Type::Array)
                },
            ),
            ("free", of(structural::Type::Object)),
            (
                "open",
                Schema {
                    preserve_unknown: true,
                    properties: properties(vec![(
                        "closed",
                        Schema {
                            properties: properties(vec![("a", of(structural::Type::String))]),
                            ..of(structural::Type::Object)
                        },
                    )]),
                    ..of(structural::Type::Object)
                },
            ),
            (
                "pod",
                Schema {
                    embedded: true,
                    ..of(structural::Type::Object)
                },
            ),
            (
                "map",
                Schema {
                    additional: Additional::Of(Box::new(of(structural::Type::Integer))),
                    map_atomic: true,
                    ..of(structural::Type::Object)
                },
            ),
            (
                "either",
                Schema {
                    int_or_string: true,
                    ..Schema::default()
                },
            ),
        ]),
        ..of(structural::Type::Object)
    };
    let node = SchemaCursor::of_resource(&root);
    let child = |name: &str| node.field(name).unwrap();
    assert_eq!(list(child("ports")), "port,protocol");
    let default = child("ports").item().unwrap().default_of("protocol").unwrap();
    assert_eq!(*default.value(), "UDP");
    assert_eq!(list(child("metadata").field("ownerReferences").unwrap()), "uid");
    assert_eq!(child("kind").scalar(), Some(Scalar::String));
    assert!(node.child("nope").is_none() && !node.keeps_unknown());

    assert!(child("free").child("any").is_some() && !child("free").keeps_unknown());
    assert!(child("open").keeps_unknown());
    // Upstream lets what is unknown stay owned in all that a preserving schema has below, though it is pruned.
    let closed = child("open").field("closed").unwrap();
    assert!(closed.child("b").is_some() && !closed.keeps_unknown());
    assert_eq!(
        list(child("pod").field("metadata").unwrap().field("finalizers").unwrap()),
        "set"
    );
    assert!(child("pod").child("spec").is_none());
    assert!(child("map").is_atomic());
    assert_eq!(child("map").child("k").unwrap().scalar(), Some(Scalar::Number));
    assert_eq!(child("either").scalar(), Some(Scalar::Any));
}
