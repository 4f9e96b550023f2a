//! Writes of the kinds as the registry does them: prepare, then validate.
#![allow(clippy::unwrap_used)]
use super::*;
use keelson_machinery::status::FieldError;
use serde_json::json;

fn context(group: &str, version: &str, plural: &str, subresource: &'static str) -> Context<'static> {
    Context {
        features: Default::default(),
        resource: find(group, version, plural).unwrap(),
        subresource,
        dry_run: false,
        warnings: Default::default(),
    }
}

fn told(errors: &[FieldError]) -> Vec<String> {
    errors.iter().map(ToString::to_string).collect()
}

fn create(c: &Context<'_>, mut object: Value) -> Result<Value, Vec<String>> {
    object["metadata"]["namespace"] = "default".into();
    let name = object["metadata"]["name"].as_str().unwrap().to_owned();
    object["metadata"]["uid"] = format!("uid-{name}").into();
    default(c.resource, &mut object);
    c.resource.strategy().prepare_for_create(c, &mut object);
    match validate_create(c, &object) {
        e if e.is_empty() => {
            object["metadata"]["resourceVersion"] = "1".into();
            Ok(object)
        }
        e => Err(told(&e)),
    }
}

fn update(c: &Context<'_>, mut object: Value, old: &Value) -> Result<Value, Vec<String>> {
    default(c.resource, &mut object);
    c.resource.strategy().prepare_for_update(c, &mut object, old);
    match validate_update(c, &object, old) {
        e if e.is_empty() => Ok(object),
        e => Err(told(&e)),
    }
}

fn template() -> Value {
    json!({"metadata": {"labels": {"app": "x"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}})
}

#[test]
fn deployments() {
    let c = context("apps", "v1", "deployments", "");
    let spec = json!({"replicas": 1, "selector": {"matchLabels": {"app": "x"}}, "template": template()});
    let d = create(
        &c,
        json!({"metadata": {"name": "d"}, "spec": spec, "status": {"replicas": 4}}),
    )
    .unwrap();
    assert_eq!((&d["metadata"]["generation"], d.get("status")), (&json!(1), None));
    let mut scaled = d.clone();
    scaled["spec"]["replicas"] = 3.into();
    assert_eq!(update(&c, scaled, &d).unwrap()["metadata"]["generation"], 2);
    let mut labelled = d.clone();
    labelled["metadata"]["labels"] = json!({"a": "b"});
    assert_eq!(update(&c, labelled, &d).unwrap()["metadata"]["generation"], 1);
    let status = context("apps", "v1", "deployments", "status");
    let mut told = d.clone();
    told["status"] = json!({"replicas": 1, "readyReplicas": 1});
    told["spec"]["replicas"] = 9.into();
    let told = update(&status, told, &d).unwrap();
    assert_eq!(
        (&told["spec"]["replicas"], &told["status"]["readyReplicas"]),
        (&json!(1), &json!(1))
    );
    assert_eq!(told["metadata"]["generation"], 1);
    let mut other = d.clone();
    other["spec"]["selector"] = json!({"matchLabels": {"app": "y"}});
    assert_eq!(
        update(&c, other, &d).unwrap_err(),
        [
            "spec.template.metadata.labels: Invalid value: {\"app\":\"x\"}: `selector` does not match template `labels`",
            "spec.selector: Invalid value: {\"matchLabels\":{\"app\":\"y\"}}: field is immutable",
        ]
    );
    let empty = json!({"metadata": {"name": "e"}, "spec": {"template": template()}});
    assert_eq!(
        create(&c, empty).unwrap_err(),
        [
            "spec.selector: Required value",
            "spec.template.metadata.labels: Invalid value: {\"app\":\"x\"}: `selector` does not match template `labels`",
        ]
    );
}

#[test]
fn jobs_find_their_pods() {
    let c = context("batch", "v1", "jobs", "");
    let mut t = template();
    t["spec"]["restartPolicy"] = "Never".into();
    let j = create(&c, json!({"metadata": {"name": "j"}, "spec": {"template": t}})).unwrap();
    let labels = &j["spec"]["template"]["metadata"]["labels"];
    assert_eq!(labels["batch.kubernetes.io/job-name"], "j");
    assert_eq!(labels["controller-uid"], "uid-j");
    assert_eq!(
        j["spec"]["selector"]["matchLabels"],
        json!({"batch.kubernetes.io/controller-uid": "uid-j"})
    );
    let mut changed = j.clone();
    changed["spec"]["template"]["spec"]["containers"][0]["image"] = "other".into();
    let e = update(&c, changed, &j).unwrap_err();
    assert!(e[0].starts_with("spec.template: Invalid value: ") && e[0].ends_with(": field is immutable"));
    let always = json!({"metadata": {"name": "k"}, "spec": {"template": template()}});
    assert_eq!(
        create(&c, always).unwrap_err(),
        ["spec.template.spec.restartPolicy: Required value: valid values: \"OnFailure\", \"Never\""]
    );
}

#[test]
fn secrets_and_config_maps() {
    let c = context("", "v1", "secrets", "");
    let s = json!({"metadata": {"name": "s"}, "stringData": {"a": "b"}, "data": {"c": "ZA=="}});
    let s = create(&c, s).unwrap();
    assert_eq!(s["data"], json!({"a": "Yg==", "c": "ZA=="}));
    assert!(s.get("stringData").is_none());
    let mut typed = s.clone();
    typed["type"] = "kubernetes.io/tls".into();
    assert_eq!(
        update(&c, typed, &s).unwrap_err(),
        [
            "type: Invalid value: \"kubernetes.io/tls\": field is immutable",
            "data[tls.crt]: Required value",
            "data[tls.key]: Required value",
        ]
    );
    let c = context("", "v1", "configmaps", "");
    let m = create(
        &c,
        json!({"metadata": {"name": "m"}, "immutable": true, "data": {"k": "v"}}),
    )
    .unwrap();
    let mut changed = m.clone();
    changed["data"]["k"] = "w".into();
    assert_eq!(
        update(&c, changed, &m).unwrap_err(),
        ["data: Forbidden: field is immutable when `immutable` is set"]
    );
    let big = json!({"metadata": {"name": "b"}, "data": {"k": "x".repeat(1024 * 1024 + 1)}});
    assert_eq!(
        create(&c, big).unwrap_err(),
        ["[]: Too long: may not be more than 1048576 bytes"]
    );
}

#[test]
fn metadata_rules() {
    let c = context("", "v1", "configmaps", "");
    let e = create(&c, json!({"metadata": {"name": "A_b", "labels": {"a/b/c": "-"}}})).unwrap_err();
    assert_eq!(e.len(), 3, "{e:?}");
    assert!(e[0].starts_with("metadata.name: Invalid value: \"A_b\": a lowercase RFC 1123 subdomain must consist"));
    let m = create(&c, json!({"metadata": {"name": "m"}})).unwrap();
    let mut moved = m.clone();
    moved["metadata"]["uid"] = "other".into();
    assert_eq!(
        update(&c, moved, &m).unwrap_err(),
        ["metadata.uid: Invalid value: \"other\": field is immutable"]
    );
    let n = context("", "v1", "namespaces", "");
    let mut ns = json!({"metadata": {"name": "a"}});
    n.resource.strategy().prepare_for_create(&n, &mut ns);
    assert_eq!(ns["status"]["phase"], "Active");
    assert_eq!(ns["spec"]["finalizers"], json!(["kubernetes"]));
    assert_eq!(ns["metadata"]["labels"]["kubernetes.io/metadata.name"], "a");
    assert!(validate_create(&n, &ns).is_empty());
}

/// What comes from the network may have any shape: no kind's rules may panic on it.
#[test]
fn any_shape_is_survived() {
    let odd = [
        json!({"metadata": {"name": 1, "labels": [], "finalizers": {}}, "spec": []}),
        json!({"metadata": {"name": "x"}, "spec": {"template": [], "ports": {}, "containers": [1, null], "selector": 4}}),
        json!({"metadata": {"name": "x"}, "spec": {"ports": [1], "template": {"metadata": [], "spec": "s"}}, "status": 3}),
        json!({"metadata": {"name": "x"}, "data": [], "stringData": 3, "rules": [1], "subsets": [[]], "spec": "x"}),
        json!({}),
    ];
    for r in built_in() {
        for subresource in ["", "status", "finalize", "approval", "ephemeralcontainers", "resize"] {
            let c = Context {
                features: Default::default(),
                resource: r,
                subresource,
                dry_run: false,
                warnings: Default::default(),
            };
            for old in &odd {
                let mut o = old.clone();
                r.strategy().prepare_for_create(&c, &mut o);
                let _ = service::settle_families(&mut o, None, &[service::Family::V4]);
                let _ = validate_create(&c, &o);
                for new in &odd {
                    let mut o = new.clone();
                    r.strategy().prepare_for_update(&c, &mut o, old);
                    let _ = service::settle_families(&mut o, Some(old), &[service::Family::V4]);
                    let _ = validate_update(&c, &o, old);
                    let _ = r.strategy().warnings(&c, &o, Some(old));
                    let _ = r.strategy().grace_period_seconds(&o, None);
                    for field in r.strategy().selectable_fields() {
                        let _ = r.strategy().selectable_field(&o, field);
                    }
                }
            }
        }
    }
}

/// A plural says nothing without its group, and what is particular to a kind stands in its strategy: nobody else asks
/// for a plural by itself.
#[test]
fn nobody_else_tells_kinds_apart() {
    let asked = regex::Regex::new(r#"\.plural\s*[!=]=\s*"|match &?\*?[\w.]*\.plural\b[^,{]*\{"#).unwrap();
    let mut folders = vec![std::path::PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))];
    let (mut seen, mut found) = (0, Vec::new());
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() && !path.ends_with("../kinds") && !path.ends_with("../tests") {
                folders.push(path);
            } else if path.extension().is_some_and(|e| e == "rs") {
                seen += 1;
                let text = std::fs::read_to_string(&path).unwrap();
                found.extend(
                    asked
                        .find_iter(&text)
                        .map(|m| format!("{}: {}", path.display(), m.as_str())),
                );
            }
        }
    }
    assert!(seen > 80, "the sources were not found");
    assert_eq!(found, Vec::<String>::new());
}
