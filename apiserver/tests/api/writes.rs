//! Create, update, patch: what is filled in, what is refused, who wins.
use super::definitions::define;
use super::harness::{Cluster, TABLE, warnings};
use super::*;

#[tokio::test]
async fn a_created_object_is_filled_in_and_read_back() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let made = admin.post(DEPLOYMENTS, deployment("web", 3)).await;
    assert_eq!(made.code, 201);
    let made = made.json();
    let meta = &made["metadata"];
    assert_eq!(meta["generation"], 1);
    assert_eq!(meta["namespace"], "default");
    assert_eq!(meta["uid"].as_str().unwrap().len(), 36);
    assert!(meta["creationTimestamp"].is_string());
    assert_eq!(made["spec"]["strategy"]["type"], "RollingUpdate");
    assert_eq!(
        made["spec"]["template"]["spec"]["containers"][0]["imagePullPolicy"],
        "Always"
    );
    assert_eq!(made["apiVersion"], "apps/v1");
    assert_eq!(made["kind"], "Deployment");
    let read = admin.get(&format!("{DEPLOYMENTS}/web")).await.ok();
    assert_eq!(read, made);
    let again = admin.post(DEPLOYMENTS, deployment("web", 3)).await.err();
    assert_eq!(again, (409, "deployments.apps \"web\" already exists".into()));
    let absent = admin.get(&format!("{DEPLOYMENTS}/none")).await.err();
    assert_eq!(absent, (404, "deployments.apps \"none\" not found".into()));
    let nowhere = admin
        .post("/api/v1/namespaces/none/configmaps", config_map("a", json!({})))
        .await
        .err();
    assert_eq!(nowhere, (404, "namespaces \"none\" not found".into()));
}

#[tokio::test]
async fn names_are_generated_and_checked() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let mut object = config_map("", json!({}));
    object["metadata"] = json!({"generateName": "made-"});
    let made = admin.create(CONFIG_MAPS, object.clone()).await;
    let name = made["metadata"]["name"].as_str().unwrap();
    assert!(name.starts_with("made-") && name.len() == 10, "{name}");
    // A long base is cut between two characters, and only a role's name may hold these.
    let role = json!({"metadata": {"generateName": format!("x{}", "é".repeat(40))}});
    let role = admin
        .create("/apis/rbac.authorization.k8s.io/v1/clusterroles", role)
        .await;
    assert_eq!(role["metadata"]["name"].as_str().unwrap().len(), 57 + 5);
    object["metadata"] = json!({});
    let answer = admin.post(CONFIG_MAPS, object).await;
    answer.assert_refused(422, "metadata.name: Required value: name or generateName is required");
    let message = admin
        .post(CONFIG_MAPS, config_map("Bad_Name", json!({})))
        .await
        .refusal(422);
    assert!(
        message.starts_with("ConfigMap \"Bad_Name\" is invalid: metadata.name: Invalid value: \"Bad_Name\""),
        "{message}"
    );
}

#[tokio::test]
async fn updates_are_guarded_by_resource_version() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let first = admin.create(CONFIG_MAPS, config_map("a", json!({"k": "1"}))).await;
    let path = format!("{CONFIG_MAPS}/a");
    let mut next = first.clone();
    next["data"]["k"] = "2".into();
    let second = admin.put(&path, next.clone()).await.ok();
    assert_ne!(
        second["metadata"]["resourceVersion"],
        first["metadata"]["resourceVersion"]
    );
    assert_eq!(second["metadata"]["uid"], first["metadata"]["uid"]);
    let message = admin.put(&path, next.clone()).await.refusal(409);
    assert_eq!(
        message,
        "Operation cannot be fulfilled on configmaps \"a\": the object has been modified; please apply your changes to the latest version and try again"
    );
    // The same content again is no write.
    let same = admin.put(&path, second.clone()).await.ok();
    assert_eq!(
        same["metadata"]["resourceVersion"],
        second["metadata"]["resourceVersion"]
    );
    // Without a version it is unconditional.
    next["metadata"].as_object_mut().unwrap().remove("resourceVersion");
    next["data"]["k"] = "3".into();
    assert_eq!(admin.put(&path, next).await.ok()["data"]["k"], "3");
    let (code, _) = admin
        .put(&format!("{CONFIG_MAPS}/none"), config_map("none", json!({})))
        .await
        .err();
    assert_eq!(code, 404);
}

#[tokio::test]
async fn three_kinds_of_patches() {
    let c = Cluster::start().await;
    let admin = c.admin();
    admin.create(DEPLOYMENTS, deployment("web", 1)).await;
    let path = format!("{DEPLOYMENTS}/web");
    let sidecar = json!({"spec": {"template": {"spec": {"containers": [{"name": "side", "image": "busybox"}]}}}});
    let two = admin.patch(&path, "strategic-merge", sidecar.clone()).await.ok();
    assert_eq!(
        two["spec"]["template"]["spec"]["containers"].as_array().unwrap().len(),
        2
    );
    assert_eq!(two["metadata"]["generation"], 2);
    let one = admin.merge(&path, sidecar).await;
    assert_eq!(
        one["spec"]["template"]["spec"]["containers"].as_array().unwrap().len(),
        1
    );
    let test = json!([{"op": "test", "path": "/spec/replicas", "value": 1}, {"op": "replace", "path": "/spec/replicas", "value": 4}]);
    assert_eq!(
        admin.patch(&path, "json", test.clone()).await.ok()["spec"]["replicas"],
        4
    );
    assert_eq!(admin.patch(&path, "json", test).await.err().0, 422);
    let labels = admin.merge(&path, json!({"metadata": {"labels": {"a": "b"}}})).await;
    assert_eq!(labels["metadata"]["generation"], 4, "labels are no new generation");
    let stale = json!({"metadata": {"resourceVersion": "1"}, "spec": {"replicas": 9}});
    assert_eq!(admin.patch(&path, "merge", stale).await.err().0, 409);
}

#[tokio::test]
async fn status_is_a_world_of_its_own() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let mut made = deployment("web", 1);
    made["status"] = json!({"replicas": 7});
    let made = admin.create(DEPLOYMENTS, made).await;
    assert!(made["status"]["replicas"].is_null());
    let path = format!("{DEPLOYMENTS}/web");
    let patch = json!({"status": {"replicas": 1, "observedGeneration": 1}, "spec": {"replicas": 5}});
    let patched = admin.merge(&format!("{path}/status"), patch).await;
    assert_eq!(patched["status"]["replicas"], 1);
    assert_eq!(patched["spec"]["replicas"], 1);
    let kept = admin
        .merge(&path, json!({"status": {"replicas": 9}, "spec": {"replicas": 2}}))
        .await;
    assert_eq!(kept["status"]["replicas"], 1);
    assert_eq!(kept["spec"]["replicas"], 2);
}

#[tokio::test]
async fn scale_is_read_and_written() {
    let c = Cluster::start().await;
    let admin = c.admin();
    admin.create(DEPLOYMENTS, deployment("web", 1)).await;
    let path = format!("{DEPLOYMENTS}/web/scale");
    let mut scale = admin.get(&path).await.ok();
    assert_eq!(scale["kind"], "Scale");
    assert_eq!(scale["apiVersion"], "autoscaling/v1");
    assert_eq!(scale["spec"]["replicas"], 1);
    assert_eq!(scale["status"]["selector"], "app=web");
    scale["spec"]["replicas"] = 3.into();
    assert_eq!(admin.put(&path, scale).await.ok()["spec"]["replicas"], 3);
    assert_eq!(
        admin.merge(&path, json!({"spec": {"replicas": 0}})).await["kind"],
        "Scale"
    );
    assert_eq!(
        admin.get(&format!("{DEPLOYMENTS}/web")).await.ok()["spec"]["replicas"],
        0
    );
}

#[tokio::test]
async fn unknown_fields_by_validation() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let mut bad = deployment("web", 1);
    bad["spec"]["foo"] = 1.into();
    let strict = admin
        .post(&format!("{DEPLOYMENTS}?fieldValidation=Strict"), bad.clone())
        .await
        .err();
    assert_eq!(strict.0, 400);
    assert!(
        strict.1.ends_with("strict decoding error: unknown field \"spec.foo\""),
        "{}",
        strict.1
    );
    let warned = admin.post(&format!("{DEPLOYMENTS}?dryRun=All"), bad.clone()).await;
    assert_eq!(warned.headers["warning"], "299 - \"unknown field \\\"spec.foo\\\"\"");
    assert!(warned.ok()["spec"]["foo"].is_null());
    assert_eq!(
        admin.get(&format!("{DEPLOYMENTS}/web")).await.err().0,
        404,
        "a dry run writes nothing"
    );
    let quiet = admin.post(&format!("{DEPLOYMENTS}?fieldValidation=Ignore"), bad).await;
    assert!(!quiet.headers.contains_key("warning"));
    let mut typed = deployment("typed", 1);
    typed["spec"]["replicas"] = "one".into();
    let answer = admin.post(DEPLOYMENTS, typed).await;
    answer.assert_refused(400, "json: cannot unmarshal string into Go struct field");
}

#[tokio::test]
async fn bodies_that_do_not_fit_their_address() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let (code, message) = admin.post(CONFIG_MAPS, deployment("web", 1)).await.err();
    assert_eq!(code, 400, "{message}");
    let mut elsewhere = config_map("a", json!({}));
    elsewhere["metadata"]["namespace"] = "kube-system".into();
    let answer = admin.post(CONFIG_MAPS, elsewhere).await;
    answer.assert_refused(
        400,
        "the namespace of the provided object does not match the namespace sent on the request",
    );
    let answer = admin.put(&format!("{CONFIG_MAPS}/b"), config_map("a", json!({}))).await;
    answer.assert_refused(400, "the name of the object (a) does not match the name on the URL (b)");
    let huge = vec![b' '; (3 << 20) + 1];
    for (content_type, body, code) in [("text/plain", b"x".to_vec(), 415), ("application/json", huge, 413)] {
        let typed = [("content-type", content_type)];
        let answer = admin.send(http::Method::POST, CONFIG_MAPS, &typed, body).await;
        assert_eq!(answer.code, code, "{content_type}");
    }
}

#[tokio::test]
async fn services_get_addresses_and_give_them_back() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let services = "/api/v1/namespaces/default/services";
    let service = |name: &str, mut spec: Value| {
        spec["selector"] = json!({"a": "b"});
        allocation::service(name, spec)
    };
    let one = admin
        .create(services, service("one", json!({"type": "NodePort"})))
        .await;
    let ip = one["spec"]["clusterIP"].as_str().unwrap().to_owned();
    assert!(ip.starts_with("10.96."));
    let port = one["spec"]["ports"][0]["nodePort"].as_i64().unwrap();
    assert!((30000..=32767).contains(&port));
    let (code, _) = admin
        .post(services, service("two", json!({"clusterIP": ip})))
        .await
        .err();
    assert_eq!(code, 422);
    admin.delete(&format!("{services}/one")).await.ok();
    let two = admin.create(services, service("two", json!({"clusterIP": ip}))).await;
    assert_eq!(two["spec"]["clusterIP"], *ip);
}

#[tokio::test]
async fn another_spelling_of_an_amount_is_no_change() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let resources = |cpu: &str| json!({"requests": {"cpu": cpu}});
    let mut object = deployment("web", 1);
    object["spec"]["template"]["spec"]["containers"][0]["resources"] = resources("0.5");
    let made = admin.create(DEPLOYMENTS, object).await;
    let stored = &made["spec"]["template"]["spec"]["containers"][0]["resources"];
    assert_eq!(*stored, resources("500m"));
    let containers = json!([{"name": "c", "resources": resources("0.5")}]);
    let patch = json!({"spec": {"template": {"spec": {"containers": containers}}}});
    let web = format!("{DEPLOYMENTS}/web");
    let patched = admin.patch(&web, "strategic-merge", patch).await.ok();
    assert_eq!(patched["metadata"], made["metadata"]);
}

/// As deep as JSON may be, in every way in and out: on the small stack of a test.
#[tokio::test]
async fn a_deep_object_is_no_danger() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let spec = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let schema = json!({"type": "object", "properties": {"spec": spec}});
    define(&admin, definition_of("Well", "Cluster", schema)).await;
    let well = |levels: usize| {
        let spec = (0..levels).fold(json!({}), |inner, _| json!({"a": inner}));
        json!({"apiVersion": "example.com/v1", "kind": "Well", "metadata": {"name": "deep"}, "spec": spec})
    };
    const LEVELS: usize = 120;
    let wells = "/apis/example.com/v1/wells";
    let path = format!("{wells}/deep");
    admin.create(wells, well(LEVELS)).await;
    for force in [false, true] {
        let path = format!("{path}?fieldManager=m&force={force}");
        admin.apply(&path, &well(LEVELS - usize::from(force))).await.ok();
    }
    admin.merge(&path, json!({"spec": {"b": 1}})).await;
    assert_eq!(admin.get_as(&path, "application/yaml").await.code, 200);
    assert!(
        admin.post(wells, well(200)).await.code == 400,
        "deeper than JSON may be"
    );
    admin.delete(&path).await.ok();
}

/// As charts have it, by every way that repeats the object.
#[tokio::test]
async fn a_claim_template_with_its_kind_can_be_written_again() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let labels = json!({"app": "db"});
    let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": {
        "serviceName": "db", "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}},
        "volumeClaimTemplates": [{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "disk"},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}]}});
    let sets = "/apis/apps/v1/namespaces/default/statefulsets";
    let path = format!("{sets}/db");
    let made = admin.create(sets, set.clone()).await;
    let patch = json!({"spec": {"volumeClaimTemplates": set["spec"]["volumeClaimTemplates"]}});
    // A later manager stands behind the first, until the first gets a new time. Times have whole seconds.
    let (as_other, label) = (
        format!("{path}?fieldManager=zzz"),
        json!({"metadata": {"labels": {"a": "b"}}}),
    );
    let labelled = admin.merge(&as_other, label).await;
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    for kind in ["merge", "strategic-merge"] {
        let repeated = admin.patch(&path, kind, patch.clone()).await.ok();
        assert_eq!(repeated["metadata"], labelled["metadata"], "{kind}");
    }
    for _ in 0..2 {
        let path = format!("{path}?fieldManager=m&force=true");
        admin.apply(&path, &set).await.ok();
    }
    let without_kind = json!([{"op": "remove", "path": "/spec/volumeClaimTemplates/0/kind"}]);
    admin.patch(&path, "json", without_kind).await.ok();
    let now = admin.get(&path).await.ok();
    assert_eq!(now["metadata"]["generation"], made["metadata"]["generation"]);
    // Tools that compare a manifest with the live object would otherwise see a difference for ever.
    for shown in [&made, &now, &admin.get(sets).await.ok()["items"][0]] {
        let template = &shown["spec"]["volumeClaimTemplates"][0];
        assert_eq!(
            [&template["apiVersion"], &template["kind"]],
            ["v1", "PersistentVolumeClaim"]
        );
    }
}

#[tokio::test]
async fn a_patch_is_checked_as_strictly_as_a_body() {
    let c = Cluster::start().await;
    let admin = c.admin();
    admin.create(DEPLOYMENTS, deployment("web", 1)).await;
    let unknown = r#"unknown field "spec.nope""#;
    let doubled = r#"duplicate field "spec.replicas""#;
    for (kind, body, problem) in [
        ("merge-patch", r#"{"spec":{"nope":1}}"#, unknown),
        ("merge-patch", r#"{"spec":{"replicas":1,"replicas":2}}"#, doubled),
        ("strategic-merge-patch", r#"{"spec":{"nope":1}}"#, unknown),
        (
            "strategic-merge-patch",
            r#"{"spec":{"replicas":1,"replicas":2}}"#,
            doubled,
        ),
        ("json-patch", r#"[{"op":"add","path":"/spec/nope","value":1}]"#, unknown),
        (
            "json-patch",
            r#"[{"op":"test","path":"/kind","value":"Deployment","more":1}]"#,
            r#"json patch unknown field "[0].more""#,
        ),
    ] {
        let kind = format!("application/{kind}+json");
        let send = async |validation: &str| {
            let path = format!("{DEPLOYMENTS}/web?fieldValidation={validation}");
            let headers = [("content-type", kind.as_str())];
            admin.send(http::Method::PATCH, &path, &headers, body.into()).await
        };
        let message = send("Strict").await.refusal(422);
        assert!(
            !message.contains("u0000"),
            "the text has nothing of the server's own: {message}"
        );
        assert!(
            message.ends_with(&format!("strict decoding error: {problem}")),
            "{message}"
        );
        let warned = send("Warn").await;
        assert_eq!((warned.code, warnings(&warned)), (200, vec![problem.to_owned()]));
    }
}

#[tokio::test]
async fn a_scale_is_shown_as_a_table() {
    let c = Cluster::start().await;
    let admin = c.admin();
    admin.create(DEPLOYMENTS, deployment("web", 3)).await;
    let ask = async |query: &str| admin.get_as(&format!("{DEPLOYMENTS}/web/scale{query}"), TABLE).await;
    let table = ask("?includeObject=Object").await.ok();
    let columns = table["columnDefinitions"].as_array().unwrap().iter();
    let names: Vec<&str> = columns.filter_map(|c| c["name"].as_str()).collect();
    assert_eq!(names, ["Name", "Desired", "Available", "Age"]);
    let row = &table["rows"][0];
    assert_eq!(
        row["cells"].as_array().unwrap()[..3],
        [json!("web"), json!(3), json!(0)]
    );
    assert_eq!(row["object"]["kind"], "Scale");
    let (_, message) = ask("?includeObject=All").await.err();
    assert!(message.contains("must be 'Metadata', 'Object', 'None', or empty"));
}

#[tokio::test]
async fn a_write_that_changes_nothing_leaves_the_times_of_its_manager() {
    let c = Cluster::start().await;
    let (admin, path) = (c.admin(), format!("{DEPLOYMENTS}/a?fieldManager=m"));
    let mut wanted = deployment("a", 1);
    // The default takes its place, so each apply looks like a change at first.
    wanted["spec"]["template"]["spec"]["dnsPolicy"] = "".into();
    let apply = async || admin.apply(&path, &wanted).await.ok();
    let mut object = apply().await;
    object["metadata"]["managedFields"][0]["time"] = "2020-01-01T00:00:00Z".into();
    object["metadata"]["labels"] = json!({"a": "b"});
    let before = admin.put(&path, object).await.ok();
    assert_eq!(before["metadata"]["managedFields"][0]["time"], "2020-01-01T00:00:00Z");
    assert_eq!(apply().await, before);
}
