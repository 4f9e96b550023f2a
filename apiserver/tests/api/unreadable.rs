//! Stored values that earlier builds could write but not read, and values that are damaged.
use super::harness::{Cluster, JSON, PROTOBUF, TABLE, User, protobuf};
use super::*;
use http::Method;
use keelson_machinery::codec;

const REVISIONS: &str = "/apis/apps/v1/namespaces/default/controllerrevisions";
const THINGS: &str = "/apis/example.com/v1/namespaces/default/things";

/// Writes past the API server.
async fn store(c: &Cluster, prefix: &str, name: &str, value: &[u8]) {
    let (storage, key) = (c.storage(), format!("/registry/{prefix}/default/{name}"));
    let (current, _) = storage.get(key.as_bytes()).await.unwrap();
    let revision = current.map_or(0, |kv| kv.mod_revision);
    storage
        .put(key.as_bytes(), value.to_vec().into(), revision, 0)
        .await
        .unwrap();
}

fn nested(depth: usize) -> Value {
    (0..depth).fold(json!(1), |inner, _| json!({"a": inner}))
}

async fn names(user: &User, path: &str, accept: &str) -> Vec<String> {
    let answer = user.get_as(path, accept).await;
    assert_eq!(answer.code, 200, "{path}: {}", answer.text());
    let list: Value = keelson_client::json::from_slice(&answer.body).unwrap();
    let rows = list["rows"].as_array().into_iter().flatten().map(|row| &row["object"]);
    let all = rows.chain(list["items"].as_array().into_iter().flatten());
    all.map(|o| o["metadata"]["name"].as_str().unwrap().to_owned())
        .collect()
}

async fn define_things(admin: &User) {
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    admin
        .create(DEFINITIONS, definition_of("Thing", "Namespaced", schema))
        .await;
    admin.until_code(THINGS, 200).await;
}

fn thing(name: &str) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": name}})
}

#[tokio::test]
async fn what_earlier_builds_stored_is_read_updated_and_deleted() {
    let c = Cluster::start().await;
    let admin = c.admin();
    define_things(&admin).await;
    let with_time = |time: &str| {
        let mut object = deployment("old", 1);
        object["spec"]["template"]["metadata"]["creationTimestamp"] = time.into();
        (DEPLOYMENTS, "deployments", object)
    };
    let revision = json!({"apiVersion": "apps/v1", "kind": "ControllerRevision", "metadata": {"name": "old"},
        "revision": 1, "data": nested(127)});
    let (mut deep, mut with_null) = (thing("old"), thing("old"));
    deep["spec"] = nested(127);
    with_null["metadata"]["annotations"] = json!({"a": null});
    for (collection, prefix, mut object) in [
        with_time("0000-01-01T00:00:00Z"),
        with_time("0000-01-01T00:00:00+23:00"),
        with_time("9999-12-31T23:59:59-23:00"),
        (REVISIONS, "controllerrevisions", revision),
        (THINGS, "example.com/things", deep),
        (THINGS, "example.com/things", with_null),
    ] {
        object["metadata"]["namespace"] = "default".into();
        object["metadata"]["uid"] = "u".into();
        let value = if collection == THINGS {
            object.to_string().into()
        } else {
            protobuf(&object)
        };
        store(&c, prefix, "old", &value).await;
        for accept in [JSON, TABLE] {
            assert_eq!(names(&admin, collection, accept).await, ["old"], "{prefix}");
        }
        let path = format!("{collection}/old");
        let read: keelson_client::DynamicObject =
            keelson_client::json::from_slice(&admin.get(&path).await.body).unwrap();
        if collection == DEPLOYMENTS {
            assert_eq!(
                read.data["spec"]["template"]["metadata"],
                object["spec"]["template"]["metadata"]
            );
            admin.put(&path, admin.get(&path).await.ok()).await.ok();
        }
        let patched = admin
            .patch(&path, "merge", json!({"metadata": {"labels": {"a": "b"}}}))
            .await;
        assert_eq!(patched.code, 200, "{prefix}: {}", patched.text());
        assert_eq!(admin.delete(&path).await.code, 200, "{prefix}");
        assert_eq!(admin.get(&path).await.code, 404, "{prefix}");
    }
}

#[tokio::test]
async fn a_null_in_a_list_is_validated_as_it_would_be_stored() {
    let c = Cluster::start().await;
    let (admin, claims) = (c.admin(), "/api/v1/namespaces/default/persistentvolumeclaims");
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {"name": "c", "namespace": "default", "finalizers": ["example.com/a"]},
        "spec": {"accessModes": [null], "volumeMode": "Filesystem", "resources": {"requests": {"storage": "1"}}}});
    assert_eq!(admin.post(claims, claim.clone()).await.code, 422);

    // Earlier builds stored it.
    store(&c, "persistentvolumeclaims", "c", &protobuf(&claim)).await;
    let path = format!("{claims}/c");
    admin.delete(&path).await.ok();
    admin.merge(&path, json!({"metadata": {"finalizers": null}})).await;
    assert_eq!(admin.get(&path).await.code, 404);
}

#[tokio::test]
async fn nothing_is_stored_that_cannot_be_read() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let mut object = deployment("forged", 1);
    // The key under which a tree holds the text of a set.
    object["spec"]["template"]["metadata"]["managedFields"] = json!([{"\0fieldsV1": "}"}]);
    let (code, why) = admin.post(DEPLOYMENTS, object).await.err();
    assert_eq!(code, 400, "{why}");
    assert!(names(&admin, DEPLOYMENTS, TABLE).await.is_empty());
}

#[tokio::test]
async fn a_time_that_has_no_text_is_read_as_the_nearest_that_has() {
    let c = Cluster::start().await;
    let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "l"},
        "spec": {"renewTime": "9999-12-31T23:59:59.000000Z"}});
    let mut body = protobuf(&lease);
    // The last byte of the seconds, which stand before the key of the nanoseconds.
    let at = body.windows(3).rposition(|bytes| bytes == [0x07, 0x10, 0]).unwrap();
    body[at] = 0x7f;
    let (path, headers) = (
        "/apis/coordination.k8s.io/v1/namespaces/default/leases",
        [("content-type", PROTOBUF), ("accept", JSON)],
    );
    let created = c.admin().send(Method::POST, path, &headers, body).await.ok();
    assert_eq!(created["spec"]["renewTime"], "9999-12-31T23:59:59.000000-23:59");
}

#[tokio::test]
async fn a_damaged_value_costs_only_itself_and_can_be_deleted() {
    let c = Cluster::start().await;
    let admin = c.admin();
    define_things(&admin).await;
    let whole = protobuf(&deployment("bad", 1));
    let mut forged = deployment("bad", 1);
    forged["spec"]["template"]["metadata"]["managedFields"] = json!([{"\0fieldsV1": "}"}]);
    let of_deployments = [
        b"garbage".to_vec(),
        b"[]".to_vec(),
        whole[..whole.len() / 2].to_vec(),
        protobuf(&forged),
        protobuf(&config_map("bad", json!({}))),
    ];
    let mut deep = thing("bad");
    deep["spec"] = nested(codec::TREE_DEPTH_MAX);
    let of_things = [b"{\"spec\":}".to_vec(), deep.to_string().into(), whole.clone()];
    let deployments = of_deployments.map(|value| (DEPLOYMENTS, "deployments", value));
    let things = of_things.map(|value| (THINGS, "example.com/things", value));
    for (n, (collection, prefix, value)) in deployments.into_iter().chain(things).enumerate() {
        let object = |name| {
            if collection == THINGS {
                thing(name)
            } else {
                deployment(name, 1)
            }
        };
        let created = admin.create(collection, object("bad")).await;
        let from = created["metadata"]["resourceVersion"].as_str().unwrap();
        let watch = format!("{collection}?watch=true&resourceVersion={from}");
        assert_eq!(names(&admin, collection, JSON).await, ["bad"]);
        let mut plain = admin.watch(&watch).await;
        let mut informed = admin.watch(&format!("{watch}&includeDamaged=true")).await;

        store(&c, prefix, "bad", &value).await;
        admin.create(collection, object("good")).await;
        assert_eq!(plain.told().await, "ADDED good", "{n}: it is not taken for deleted");
        let placeholder = informed.next().await["object"]["metadata"].take();
        assert!(placeholder["annotations"]["keelson.io/damaged"].is_string(), "{n}");
        assert_eq!(placeholder["uid"], created["metadata"]["uid"], "{n}");
        assert_eq!(names(&admin, collection, JSON).await, ["good"], "{n}");
        assert_eq!(names(&admin, collection, TABLE).await, ["bad", "good"], "{n}");

        admin.delete(&format!("{collection}?labelSelector=a")).await.ok();
        assert_eq!(names(&admin, collection, TABLE).await, ["bad", "good"], "{n}");
        admin.delete(&format!("{collection}/bad")).await.ok();
        assert_eq!(plain.told().await, "DELETED bad", "{n}");
        store(&c, prefix, "bad", &value).await;
        admin.delete(collection).await.ok();
        assert!(names(&admin, collection, TABLE).await.is_empty(), "{n}");
    }
}

#[tokio::test]
async fn an_unsafe_deletion_needs_its_own_verb_and_spares_readable_objects() {
    let cluster = Cluster::start_as(keelson_upstream::KubernetesVersion::NEWEST).await;
    let admin = cluster.admin();
    let options = json!({"ignoreStoreReadErrorWithClusterBreakingPotential": true});
    admin.create(DEPLOYMENTS, deployment("readable", 1)).await;
    admin
        .delete_with(&format!("{DEPLOYMENTS}/readable"), options.clone())
        .await
        .err();
    admin.get(&format!("{DEPLOYMENTS}/readable")).await.ok();

    store(&cluster, "deployments", "damaged", b"garbage").await;
    let path = format!("{DEPLOYMENTS}/damaged");
    let collector = cluster.user("system:serviceaccount:kube-system:generic-garbage-collector", &[]);
    collector
        .delete_with(&path, options.clone())
        .await
        .assert_refused(403, "unsafe-delete-ignore-read-errors");
    admin.delete_with(&path, options).await.ok();
    assert_eq!(admin.get(&path).await.code, 404);
}
