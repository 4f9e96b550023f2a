//! Custom resources, from the definition to the last object.
use super::harness::{Answer, Cluster, User, warnings};
use super::*;

const SHIRTS: &str = "/apis/example.com/v1/namespaces/default/shirts";

/// Of the definition itself.
const WATCH_SHIRTS: &str =
    "/apis/apiextensions.k8s.io/v1/customresourcedefinitions?fieldSelector=metadata.name=shirts.example.com&watch=true";

/// Two versions; the older one lacks a field of the newer one.
fn shirts() -> Value {
    let spec = json!({"type": "object", "required": ["color"], "properties": {
        "color": {"type": "string", "enum": ["red", "blue"]},
        "size": {"type": "string", "default": "M"},
        "replicas": {"type": "integer", "default": 1, "minimum": 0},
    }});
    let status = json!({"type": "object", "properties": {
        "replicas": {"type": "integer"}, "selector": {"type": "string"}}});
    let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": spec, "status": status}}});
    let mut older = schema.clone();
    older["openAPIV3Schema"]["properties"]["spec"]["properties"]
        .as_object_mut()
        .unwrap()
        .remove("size");
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "shirts.example.com"},
        "spec": {
            "group": "example.com", "scope": "Namespaced",
            "names": {"plural": "shirts", "kind": "Shirt", "shortNames": ["sh"], "categories": ["all"]},
            "versions": [{
                "name": "v1", "served": true, "storage": true, "schema": schema,
                "subresources": {"status": {}, "scale": {"specReplicasPath": ".spec.replicas",
                    "statusReplicasPath": ".status.replicas", "labelSelectorPath": ".status.selector"}},
                "additionalPrinterColumns": [{"name": "Color", "type": "string", "jsonPath": ".spec.color"}],
                "selectableFields": [{"jsonPath": ".spec.color"}],
            }, {
                "name": "v1beta1", "served": true, "storage": false, "deprecated": true, "schema": older,
                "subresources": {"status": {}},
            }],
        },
    })
}

fn shirt(name: &str, color: &str) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": "Shirt", "metadata": {"name": name}, "spec": {"color": color}})
}

/// Creates a definition and waits until it is established.
pub async fn define(user: &User, definition: Value) -> Value {
    let name = definition["metadata"]["name"].as_str().unwrap().to_owned();
    user.create(DEFINITIONS, definition).await;
    let at = format!("{DEFINITIONS}?fieldSelector=metadata.name={name}&watch=true");
    let mut watch = user.watch(&at).await;
    loop {
        let event = watch.next().await;
        if keelson_kinds::crd::is_true(&event["object"], "Established") {
            return event["object"].clone();
        }
    }
}

async fn apply(user: &User, path: &str, manager: &str, force: bool, object: Value) -> Answer {
    let path = format!("{path}?fieldManager={manager}&force={force}");
    user.apply(&path, &object).await
}

#[tokio::test(flavor = "multi_thread")]
async fn watchers_see_the_objects_go_with_their_definition() {
    let c = Cluster::start().await;
    let admin = c.admin();
    define(&admin, shirts()).await;
    admin.create(SHIRTS, shirt("a", "red")).await;
    let mut watch = admin.watch(&format!("{SHIRTS}?watch=1")).await;
    assert_eq!(watch.next().await["type"], "ADDED");
    admin.delete(&format!("{DEFINITIONS}/shirts.example.com")).await.ok();
    assert_eq!(watch.next().await["type"], "DELETED");
    c.stop().await;
}

#[tokio::test]
async fn a_definition_makes_a_kind() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let missing = admin.get(SHIRTS).await;
    assert_eq!(missing.code, 404);
    let defined = define(&admin, shirts()).await;
    assert_eq!(defined["status"]["storedVersions"], json!(["v1"]));
    assert_eq!(defined["status"]["acceptedNames"]["singular"], "shirt");

    let made = admin.create(SHIRTS, shirt("a", "red")).await;
    assert_eq!(
        made["spec"],
        json!({"color": "red", "size": "M", "replicas": 1}),
        "defaults"
    );
    assert_eq!(made["metadata"]["generation"], 1);
    let read = admin.get(&format!("{SHIRTS}/a")).await.ok();
    assert_eq!(read, made);

    let (code, message) = admin.post(SHIRTS, shirt("b", "green")).await.err();
    let wrong = "Shirt.example.com \"b\" is invalid: spec.color: Unsupported value: \"green\": supported values: \"red\", \"blue\"";
    assert_eq!((code, message.as_str()), (422, wrong));
    let mut unknown = shirt("b", "blue");
    unknown["spec"]["sleeves"] = 2.into();
    let told = admin.post(SHIRTS, unknown.clone()).await;
    assert_eq!(warnings(&told), ["unknown field \"spec.sleeves\""]);
    assert!(told.ok()["spec"]["sleeves"].is_null());
    let strict = admin.post(&format!("{SHIRTS}?fieldValidation=Strict"), unknown).await;
    strict.assert_refused(400, "unknown field \"spec.sleeves\"");

    // The other version shows the same object by its own schema.
    let older = admin.get("/apis/example.com/v1beta1/namespaces/default/shirts/a").await;
    assert_eq!(
        warnings(&older),
        ["example.com/v1beta1 Shirt is deprecated; use example.com/v1 Shirt"]
    );
    let older = older.ok();
    assert_eq!(older["apiVersion"], "example.com/v1beta1");
    assert_eq!(older["spec"], json!({"color": "red", "replicas": 1}));
}

#[tokio::test]
async fn custom_objects_are_listed_watched_selected_and_scaled() {
    let c = Cluster::start().await;
    let admin = c.admin();
    define(&admin, shirts()).await;
    let mut watch = admin
        .watch(&format!("{SHIRTS}?watch=true&fieldSelector=spec.color=red"))
        .await;
    for (name, color) in [("a", "red"), ("b", "blue"), ("c", "red")] {
        admin.create(SHIRTS, shirt(name, color)).await;
    }
    assert_eq!(watch.told().await, "ADDED a");
    assert_eq!(watch.told().await, "ADDED c");

    let list = admin.get(&format!("{SHIRTS}?fieldSelector=spec.color=red")).await.ok();
    assert_eq!(list["kind"], "ShirtList");
    assert_eq!(harness::names(&list), ["a", "c"]);
    let refused = admin.get(&format!("{SHIRTS}?fieldSelector=spec.size=M")).await.err();
    assert_eq!(refused, (400, "field label not supported: spec.size".into()));

    let table = admin.get_as(SHIRTS, harness::TABLE).await.ok();
    assert_eq!(table["columnDefinitions"][1]["name"], "Color");
    assert_eq!(table["rows"][1]["cells"], json!(["b", "blue"]));
    assert_eq!(admin.get_as(SHIRTS, harness::PROTOBUF).await.code, 406);

    let scale = format!("{SHIRTS}/a/scale");
    let scaled = admin.merge(&scale, json!({"spec": {"replicas": 3}})).await;
    assert_eq!(scaled["kind"], "Scale");
    assert_eq!(scaled["spec"]["replicas"], 3);
    let status = json!({"spec": {"color": "blue"}, "status": {"replicas": 2, "selector": "a=b"}});
    let changed = admin.merge(&format!("{SHIRTS}/a/status"), status).await;
    assert_eq!(changed["spec"]["color"], "red", "status changes nothing else");
    assert_eq!(changed["metadata"]["generation"], 2);
    assert_eq!(
        admin.get(&scale).await.ok()["status"],
        json!({"replicas": 2, "selector": "a=b"})
    );
    let strategic = admin.patch(&format!("{SHIRTS}/a"), "strategic-merge", json!({})).await;
    assert_eq!(strategic.code, 415);
}

/// A kind whose plural is that of a built-in one has nothing of it.
#[tokio::test]
async fn a_kind_may_be_called_events() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let mut definition = shirts();
    definition["metadata"]["name"] = "events.example.com".into();
    definition["spec"]["names"] = json!({"plural": "events", "kind": "Event"});
    define(&admin, definition).await;
    let path = "/apis/example.com/v1/namespaces/default/events";
    let mut party = shirt("party", "red");
    party["kind"] = "Event".into();
    admin.create(path, party).await;
    // The store would have given it an end, as it does to the cluster's own events.
    let key = "/registry/example.com/events/default/party";
    assert_eq!(c.lease_of(key).await, 0, "an object of a custom kind lives for ever");
    assert_eq!(admin.get(&format!("{path}/party")).await.ok()["kind"], "Event");
}

#[tokio::test]
async fn the_objects_go_with_their_definition() {
    let c = Cluster::start().await;
    let admin = c.admin();
    define(&admin, shirts()).await;
    admin.create(SHIRTS, shirt("a", "red")).await;
    let mut held = shirt("held", "red");
    held["metadata"]["finalizers"] = json!(["example.com/hold"]);
    admin.create(SHIRTS, held).await;
    let path = format!("{DEFINITIONS}/shirts.example.com");
    let marked = admin.delete(&path).await.ok();
    assert_eq!(
        marked["metadata"]["finalizers"],
        json!(["customresourcecleanup.apiextensions.k8s.io"])
    );
    // What has no finalizer goes; the other one holds the definition.
    let mut watch = admin.watch(WATCH_SHIRTS).await;
    while !watch.next().await.to_string().contains("1 objects are left") {}
    assert_eq!(admin.get(&format!("{SHIRTS}/a")).await.code, 404);
    let refused = admin.post(SHIRTS, shirt("new", "red")).await.err();
    let why = "create not allowed while custom resource definition is terminating";
    assert_eq!(refused, (405, why.into()));
    assert_eq!(admin.get(&path).await.code, 200);
    admin
        .merge(&format!("{SHIRTS}/held"), json!({"metadata": {"finalizers": null}}))
        .await;
    while watch.next().await["type"] != "DELETED" {}
    assert_eq!(admin.get(&path).await.code, 404);
    assert_eq!(admin.get(SHIRTS).await.code, 404);
    // It can come back, and is empty.
    define(&admin, shirts()).await;
    assert_eq!(admin.get(SHIRTS).await.ok()["items"], json!([]));
}

#[tokio::test]
async fn a_definition_whose_status_names_an_unknown_version_can_be_deleted() {
    let c = Cluster::start().await;
    let (admin, path) = (c.admin(), format!("{DEFINITIONS}/shirts.example.com"));
    for count in [1, 1200] {
        define(&admin, shirts()).await;
        let versions = Vec::from_iter((0..count).map(|i| format!("x{i}")));
        let status = json!({"status": {"storedVersions": versions}});
        admin.merge(&format!("{path}/status"), status).await;
        admin.delete(&path).await.ok();
        admin.until_code(&path, 404).await;
    }
}

#[tokio::test]
async fn the_objects_go_though_no_version_is_served() {
    let c = Cluster::start().await;
    let admin = c.admin();
    define(&admin, shirts()).await;
    admin.create(SHIRTS, shirt("a", "red")).await;
    let path = format!("{DEFINITIONS}/shirts.example.com");
    let mut versions = shirts()["spec"]["versions"].clone();
    for version in versions.as_array_mut().unwrap() {
        version["served"] = false.into();
    }
    let hidden = json!({"spec": {"versions": versions}});
    admin.merge(&path, hidden).await;
    assert_eq!(admin.get(SHIRTS).await.code, 404);
    let mut watch = admin.watch(WATCH_SHIRTS).await;
    admin.delete(&path).await.ok();
    while watch.next().await["type"] != "DELETED" {}
    define(&admin, shirts()).await;
    assert_eq!(admin.get(SHIRTS).await.ok()["items"], json!([]));
}

#[tokio::test]
async fn another_server_serves_it_at_once_and_a_restart_keeps_it() {
    let c = Cluster::start().await;
    let second = c.second_server().await;
    let other = User(second.transport("admin", &["system:masters"]));
    define(&c.admin(), shirts()).await;
    other.create(SHIRTS, shirt("a", "red")).await;
    second.shutdown().await;
    let c = Cluster::start_in(c.stop().await).await;
    assert_eq!(c.admin().get(&format!("{SHIRTS}/a")).await.ok()["spec"]["color"], "red");
}

#[tokio::test]
async fn fields_have_owners() {
    let c = Cluster::start().await;
    let admin = c.admin();
    define(&admin, shirts()).await;
    for (path, object, field, value, owned) in [
        (
            format!("{SHIRTS}/a"),
            shirt("a", "red"),
            "/spec/color",
            json!("blue"),
            ".spec.color",
        ),
        (
            format!("{DEPLOYMENTS}/web"),
            deployment("web", 3),
            "/spec/replicas",
            json!(5),
            ".spec.replicas",
        ),
    ] {
        let made = apply(&admin, &path, "one", false, object.clone()).await;
        assert_eq!(made.code, 201, "{}", made.json());
        let made = made.json();
        let entry = &made["metadata"]["managedFields"][0];
        assert_eq!(entry["manager"], "one");
        assert_eq!(entry["operation"], "Apply");
        let again = apply(&admin, &path, "one", false, object.clone()).await.ok();
        assert_eq!(again, made, "nothing changed, so nothing is written");

        let mut other = object.clone();
        *other.pointer_mut(field).unwrap() = value.clone();
        let refused = apply(&admin, &path, "two", false, other.clone()).await;
        let told = refused.json();
        let why = format!("Apply failed with 1 conflict: conflict with \"one\": {owned}");
        assert_eq!(refused.refusal(409), why);
        assert_eq!(told["details"]["causes"][0]["field"], owned);
        let taken = apply(&admin, &path, "two", true, other).await.ok();
        assert_eq!(taken.pointer(field), Some(&value));
        let lost = apply(&admin, &path, "one", false, object).await;
        assert_eq!(lost.code, 409);
    }
}
