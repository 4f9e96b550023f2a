use super::*;
use keelson_machinery::structural::{Schema, Type};

fn deployment() -> Story {
    Story::of("apps/v1", "Deployment")
}

fn metadata(labels: Value) -> Value {
    json!({"name": "web", "namespace": "default", "labels": labels})
}

#[test]
fn a_create_owns_what_go_writes() {
    let mut story = deployment();
    story.update("kubectl-create", |o| {
        o["metadata"] = json!({"name": "web", "annotations": {"a": "b"}});
        o["spec"] = json!({"replicas": 1, "selector": {"matchLabels": {"app": "web"}}, "template": {
            "metadata": {"labels": {"app": "web"}},
            "spec": {"containers": [{"name": "c", "image": "i", "ports": [{"containerPort": 443}, {"containerPort": 80}]}]}}});
    });
    // A struct that is always there, such as `strategy` and `resources`, counts as added where its parent is new.
    assert_eq!(
        story.owners(),
        [concat!(
            r#"kubectl-create* Update {"f:metadata":{"f:annotations":{".":{},"f:a":{}}},"f:spec":{"f:replicas":{},"f:selector":{},"#,
            r#""f:template":{"f:metadata":{"f:labels":{".":{},"f:app":{}}},"f:spec":{"f:containers":{"#,
            r#""k:{\"name\":\"c\"}":{".":{},"f:image":{},"f:name":{},"f:ports":{".":{},"#,
            r#""k:{\"containerPort\":80,\"protocol\":\"TCP\"}":{".":{},"f:containerPort":{}},"#,
            r#""k:{\"containerPort\":443,\"protocol\":\"TCP\"}":{".":{},"f:containerPort":{}}},"f:resources":{}}}}}}}"#
        )]
    );
}

#[test]
fn appliers_share_take_and_give_up() {
    let mut story = deployment();
    let with = |replicas: Value, labels: Value| json!({"metadata": metadata(labels), "spec": {"replicas": replicas}});
    story
        .apply("a", with(json!(1), json!({"x": "1", "y": "1"})), false)
        .unwrap();
    story
        .apply("b", with(json!(1), json!({"y": "1", "z": "1"})), false)
        .unwrap();
    assert_eq!(
        story.owners(),
        [
            r#"a Apply {"f:metadata":{"f:labels":{"f:x":{},"f:y":{}}},"f:spec":{"f:replicas":{}}}"#,
            r#"b* Apply {"f:metadata":{"f:labels":{"f:y":{},"f:z":{}}},"f:spec":{"f:replicas":{}}}"#,
        ]
    );

    let e = story
        .apply("b", with(json!(2), json!({"y": "2", "z": "2"})), false)
        .unwrap_err();
    assert_eq!((e.code, e.reason), (409, "Conflict"));
    assert_eq!(
        e.message,
        "Apply failed with 2 conflicts: conflicts with \"a\":\n- .metadata.labels.y\n- .spec.replicas"
    );
    assert_eq!(
        e.details.unwrap()["causes"][0],
        json!({"reason": "FieldManagerConflict", "message": "conflict with \"a\"", "field": ".metadata.labels.y"})
    );

    story.apply("b", with(json!(2), json!({"y": "1"})), true).unwrap();
    // `z` was b's alone, and `replicas` is not a's any more.
    assert_eq!(
        story.live.as_ref().unwrap()["metadata"]["labels"],
        json!({"x": "1", "y": "1"})
    );
    assert_eq!(
        story.owners(),
        [
            r#"a Apply {"f:metadata":{"f:labels":{"f:x":{},"f:y":{}}}}"#,
            r#"b* Apply {"f:metadata":{"f:labels":{"f:y":{}}},"f:spec":{"f:replicas":{}}}"#,
        ]
    );

    story.apply("a", json!({"metadata": {"name": "web"}}), false).unwrap();
    assert_eq!(story.live.as_ref().unwrap()["metadata"]["labels"], json!({"y": "1"}));
    assert_eq!(
        story.owners(),
        [r#"b Apply {"f:metadata":{"f:labels":{"f:y":{}}},"f:spec":{"f:replicas":{}}}"#]
    );
}

#[test]
fn updates_take_fields_and_never_conflict() {
    let mut story = deployment();
    let body = json!({"metadata": metadata(json!({"x": "1"})), "spec": {"replicas": 1, "paused": true}});
    story.apply("a", body.clone(), false).unwrap();
    story.update("hpa", |o| o["spec"]["replicas"] = json!(5));
    story.update("idle", |o| o["spec"]["replicas"] = json!(5));
    assert_eq!(
        story.owners(),
        [
            r#"a Apply {"f:metadata":{"f:labels":{"f:x":{}}},"f:spec":{"f:paused":{}}}"#,
            r#"hpa Update {"f:spec":{"f:replicas":{}}}"#,
        ]
    );
    let e = story.apply("a", body, false).unwrap_err();
    assert_eq!(
        e.message,
        "Apply failed with 1 conflict: conflict with \"hpa\" using apps/v1: .spec.replicas"
    );
    // What an update removes is nobody's.
    story.update("u", |o| {
        o["spec"].as_object_mut().unwrap().remove("paused");
    });
    assert_eq!(
        story.owners(),
        [
            r#"a Apply {"f:metadata":{"f:labels":{"f:x":{}}}}"#,
            r#"hpa Update {"f:spec":{"f:replicas":{}}}"#,
        ]
    );
}

#[test]
fn what_was_there_before_belongs_to_a_manager_of_its_own() {
    let mut story = Story::of("v1", "ConfigMap");
    story.update("u", |o| o["data"] = json!({"a": "1", "b": "1"}));
    // Who sends an empty list wants no entries, and there are none until somebody applies.
    story.update("u", |o| o["metadata"]["managedFields"] = json!([]));
    assert_eq!(story.owners(), [""; 0]);
    story.update("u", |o| o["data"]["c"] = json!("1"));
    assert_eq!(story.owners(), [""; 0]);
    story.apply("a", json!({"data": {"a": "1", "d": "1"}}), false).unwrap();
    assert_eq!(
        story.owners(),
        [
            r#"a* Apply {"f:data":{"f:a":{},"f:d":{}}}"#,
            r#"before-first-apply* Update {"f:data":{".":{},"f:a":{},"f:b":{},"f:c":{}}}"#,
        ]
    );
}

#[test]
fn items_of_a_list_have_the_order_of_the_body() {
    let mut story = Story::of("v1", "Pod");
    let containers = |names: &[&str]| -> Value {
        let list: Vec<Value> = names.iter().map(|n| json!({"name": n, "image": "i"})).collect();
        json!({"spec": {"containers": list}})
    };
    let names = |story: &Story| -> String {
        let list = story.live.as_ref().unwrap()["spec"]["containers"]
            .as_array()
            .unwrap()
            .clone();
        list.iter().map(|c| c["name"].as_str().unwrap()).collect()
    };
    story.apply("m", containers(&["a", "b", "c", "d"]), false).unwrap();
    for (body, wanted) in [(["d", "b"], "acdb"), (["b", "x"], "abcdx"), (["c", "a"], "bcda")] {
        // A stranger, so that nothing is given up.
        let before = story.live.clone();
        story.apply("n", containers(&body), false).unwrap();
        assert_eq!(names(&story), wanted, "{body:?}");
        story.live = before;
    }
}

#[test]
fn bodies_that_do_not_fit() {
    let mut story = deployment();
    let wrong = |fields: Value| -> (u16, String) {
        let e = deployment().apply("m", fields, false).unwrap_err();
        (e.code, e.message)
    };
    let typed = |e: &str| format!("failed to create typed patch object (default/web; apps/v1, Kind=Deployment): {e}");
    for (spec, error) in [
        (json!({"nope": 1}), ".spec.nope: field not declared in schema"),
        (
            json!({"replicas": "1"}),
            ".spec.replicas: expected numeric (int or float), got string",
        ),
        (
            json!({"paused": 1, "template": {"spec": {"containers": [{"name": 5}]}}}),
            "errors:\n  .spec.paused: expected boolean, got &{1}\n  .spec.template.spec.containers[name=5].name: expected string, got &value.valueUnstructured{Value:5}",
        ),
        (
            json!({"template": {"spec": {"containers": [{"name": "a"}, {"name": "a"}]}}}),
            r#".spec.template.spec.containers: duplicate entries for key [name="a"]"#,
        ),
        (
            json!({"template": {"spec": {"containers": {"name": "a"}}}}),
            ".spec.template.spec.containers: expected list, got &{map[name:a]}",
        ),
    ] {
        assert_eq!(
            wrong(json!({"metadata": {"name": "web", "namespace": "default"}, "spec": spec})),
            (500, typed(error))
        );
    }
    assert_eq!(
        wrong(json!({"metadata": {"managedFields": []}})),
        (400, "metadata.managedFields must be nil".into())
    );
    let write = story.write("m", "");
    let e = apply(&write, None, &json!({"apiVersion": "v1", "kind": "Pod"}), false).unwrap_err();
    assert_eq!(
        (e.code, e.message.as_str()),
        (400, "invalid object type: /v1, Kind=Pod")
    );
    story.now = 0;
}

#[test]
fn old_updates_become_one_entry() {
    let mut story = Story::of("v1", "ConfigMap");
    for i in 0..12 {
        story.update(&format!("u{i:02}"), |o| o["data"][format!("k{i:02}")] = json!("v"));
    }
    let owners = story.owners();
    assert_eq!(owners.len(), 10);
    assert_eq!(
        owners[0],
        r#"ancient-changes Update {"f:data":{".":{},"f:k00":{},"f:k01":{},"f:k02":{}}}"#
    );
    assert_eq!(owners[9], r#"u11* Update {"f:data":{"f:k11":{}}}"#);
}

#[test]
fn kubectl_keeps_what_it_applied_from_the_client() {
    let mut story = Story::of("v1", "ConfigMap");
    let annotation = "kubectl.kubernetes.io/last-applied-configuration";
    let applied = r#"{"apiVersion":"v1","kind":"ConfigMap","data":{"a":"1","b":"1"}}"#;
    story.update("kubectl-client-side-apply", |o| {
        o["data"] = json!({"a": "1", "b": "2"});
        o["metadata"] = json!({"annotations": {annotation: applied}});
    });
    // `b` is not as kubectl left it, so somebody else cares for it.
    let e = story
        .apply("kubectl", json!({"data": {"a": "3", "b": "3"}}), false)
        .unwrap_err();
    assert_eq!(
        e.message,
        "Apply failed with 1 conflict: conflict with \"kubectl-client-side-apply\" using v1: .data.b"
    );
    assert!(story.apply("other", json!({"data": {"a": "3"}}), false).is_err());
    story.apply("kubectl", json!({"data": {"a": "3"}}), false).unwrap();
    let live = story.live.as_ref().unwrap();
    assert_eq!(live["data"], json!({"a": "3", "b": "2"}));
    assert_eq!(
        live["metadata"]["annotations"][annotation],
        "{\"apiVersion\":\"v1\",\"data\":{\"a\":\"3\"},\"kind\":\"ConfigMap\"}\n"
    );
}

#[test]
fn times_alone_are_no_change() {
    let mut story = deployment();
    // A quantity in a form that the store does not keep: each apply seems to change it.
    let body = json!({"spec": {"template": {"spec": {"containers": [
        {"name": "c", "resources": {"limits": {"cpu": "1000m"}}}]}}}});
    story.apply("a", body.clone(), false).unwrap();
    let stored = story.live.as_ref().unwrap();
    let write = story.write("a", "2026-01-01T00:01:00Z");
    let again = apply(&write, Some(stored), &story.body(body), false).unwrap();
    assert_ne!(update::list_of(&again), update::list_of(stored));
    let mut same = again.clone();
    keep_times(story.node, stored, &mut same);
    assert_eq!(update::list_of(&same), update::list_of(stored));
    let mut other = again.clone();
    other["spec"]["paused"] = json!(true);
    keep_times(story.node, stored, &mut other);
    assert_eq!(update::list_of(&other), update::list_of(&again));
}

#[test]
fn scaling_takes_the_replicas() {
    let mut story = deployment();
    story
        .apply("a", json!({"spec": {"replicas": 1, "paused": true}}), false)
        .unwrap();
    let object = story.live.clone().unwrap();
    let paths = |version: &str| match version {
        "apps/v1" => Some(&["spec", "replicas"][..]),
        _ => None,
    };
    let mut scale =
        json!({"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": {"uid": "u"}, "spec": {"replicas": 1}});
    scale["metadata"]["managedFields"] = scale::to_scale(&object, &paths).unwrap().into();
    let id = type_of("autoscaling", "v1", "Scale").unwrap();
    let write = Write {
        node: SchemaCursor::of_type(id),
        api_version: "autoscaling/v1",
        kind: "Scale",
        subresource: "scale",
        ..story.write("hpa", "2026-01-01T00:00:09Z")
    };
    let mut scaled = scale.clone();
    update(&write, Some(&scale), &mut scaled);
    assert_eq!(
        scale::to_object(&object, &scaled, "apps/v1", &paths).unwrap(),
        update::list_of(&object)
    );
    scaled["spec"]["replicas"] = json!(3);
    update(&write, Some(&scale), &mut scaled);
    let entries = scale::to_object(&object, &scaled, "apps/v1", &paths).unwrap();
    let mut after = object.clone();
    after["metadata"]["managedFields"] = entries.into();
    story.live = Some(after);
    assert_eq!(
        story.owners(),
        [
            r#"a* Apply {"f:spec":{"f:paused":{}}}"#,
            r#"hpa Update {"f:spec":{"f:replicas":{}}}"#
        ]
    );
}

/// A custom kind whose second version calls a field otherwise.
struct Renamed(Schema, Schema);

impl Versions for Renamed {
    fn node(&self, api_version: &str) -> Option<SchemaCursor<'_>> {
        match api_version {
            "example.com/v1" => Some(SchemaCursor::of_resource(&self.0)),
            "example.com/v2" => Some(SchemaCursor::of_resource(&self.1)),
            _ => None,
        }
    }
    fn convert(&self, object: &Value, api_version: &str) -> Result<Value, String> {
        let names = match api_version {
            "example.com/v1" => ("size", "replicas"),
            _ => ("replicas", "size"),
        };
        let mut object = object.clone();
        let map = object.as_object_mut().unwrap();
        if let Some(value) = map.remove(names.0) {
            map.insert(names.1.to_owned(), value);
        }
        map.insert("apiVersion".into(), api_version.into());
        Ok(object)
    }
}

#[test]
fn entries_of_other_versions_follow() {
    let schema = |name: &str| {
        let of = |kind| Schema {
            kind: Some(kind),
            ..Schema::default()
        };
        let fields = [
            (name.to_owned(), of(Type::Integer)),
            ("other".to_owned(), of(Type::Integer)),
        ];
        Schema {
            properties: fields.into(),
            ..of(Type::Object)
        }
    };
    let versions = Renamed(schema("replicas"), schema("size"));
    let write = |api_version: &'static str, manager: &'static str| Write {
        node: versions.node(api_version).unwrap(),
        api_version,
        kind: "Thing",
        versions: &versions,
        subresource: "",
        manager,
        time: "2026-01-01T00:00:00Z",
        reset: Reset::Nothing,
    };
    let body = |version: &str, fields: Value| {
        let mut body = fields;
        body["apiVersion"] = version.into();
        body["kind"] = "Thing".into();
        body
    };
    let (v1, v2) = ("example.com/v1", "example.com/v2");
    let first = apply(
        &write(v1, "a"),
        None,
        &body(v1, json!({"replicas": 1, "other": 1})),
        false,
    )
    .unwrap();
    let live = versions.convert(&first, v2).unwrap();
    let e = apply(&write(v2, "b"), Some(&live), &body(v2, json!({"size": 2})), false).unwrap_err();
    assert_eq!(
        e.message,
        "Apply failed with 1 conflict: conflict with \"a\": .replicas"
    );
    // The same manager in the new version: what it had in the old one and left out goes.
    let next = apply(&write(v2, "a"), Some(&live), &body(v2, json!({"other": 1})), false).unwrap();
    assert_eq!((&next["size"], &next["other"]), (&Value::Null, &json!(1)));
    assert_eq!(update::list_of(&next)[0]["apiVersion"], v2);
    // Entries of a version that is gone are dropped.
    let mut gone = next.clone();
    gone["metadata"]["managedFields"][0]["apiVersion"] = "example.com/v0".into();
    let mut new = gone.clone();
    new["other"] = json!(2);
    gone["metadata"]["uid"] = "u".into();
    update(&write(v2, "u"), Some(&gone), &mut new);
    let owners: Vec<&Value> = update::list_of(&new).iter().map(|e| &e["manager"]).collect();
    assert_eq!(owners, ["u"]);
}

#[test]
fn an_autoscaler_has_its_owners_in_both_versions() {
    let mut story = Story::of("autoscaling/v2", "HorizontalPodAutoscaler");
    let target = json!({"kind": "Deployment", "name": "web"});
    let metrics = json!([{"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}}]);
    story
        .apply(
            "a",
            json!({"spec": {"scaleTargetRef": target, "maxReplicas": 5, "metrics": metrics}}),
            false,
        )
        .unwrap();
    let versions = BuiltIn("HorizontalPodAutoscaler");
    let v1 = "autoscaling/v1";
    let live = versions.convert(story.live.as_ref().unwrap(), v1).unwrap();
    let write = Write {
        node: versions.node(v1).unwrap(),
        api_version: v1,
        versions: &versions,
        ..story.write("b", "")
    };
    let body =
        json!({"apiVersion": v1, "kind": "HorizontalPodAutoscaler", "spec": {"targetCPUUtilizationPercentage": 80}});
    let e = apply(&write, Some(&live), &body, false).unwrap_err();
    assert_eq!(
        e.message,
        "Apply failed with 1 conflict: conflict with \"a\": .spec.metrics"
    );
}

#[test]
fn names_of_managers_and_options() {
    for (option, agent, name) in [
        ("me", "kubectl/v1", "me"),
        ("", "kubectl/v1.35.4 (linux/amd64)", "kubectl"),
        ("", "a\u{7}b é/x", "ab é"),
        ("", "", "unknown"),
        ("", "/x", "unknown"),
    ] {
        assert_eq!(request::manager(option, agent), name);
    }
    assert_eq!(request::manager("", &"é".repeat(100)).len(), 128);
    for (apply, manager, force, error) in [
        (true, "m", Some(true), ""),
        (
            true,
            "",
            None,
            r#"PatchOptions.meta.k8s.io "" is invalid: fieldManager: Required value: is required for apply patch"#,
        ),
        (
            false,
            "",
            Some(false),
            r#"PatchOptions.meta.k8s.io "" is invalid: force: Forbidden: may not be specified for non-apply patch"#,
        ),
        (
            false,
            "a\nb",
            None,
            r#"PatchOptions.meta.k8s.io "" is invalid: fieldManager: Invalid value: "a\nb": invalid character U+000A (at position 1)"#,
        ),
    ] {
        let found = request::check_patch(apply, manager, force)
            .err()
            .map_or(String::new(), |e| e.message);
        assert_eq!(found, error);
    }
}
