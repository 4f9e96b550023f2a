//! Encodings and forms of answers, discovery, OpenAPI, health.
use super::harness::{Cluster, PROTOBUF};
use super::*;
use http::Method;
use keelson_machinery::{codec, resources};
use keelson_upstream::KubernetesVersion;

const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json";

#[tokio::test]
async fn protobuf_both_ways() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let id = resources::by_resource("", "v1", "pods").unwrap().type_id;
    let body = harness::protobuf(&pod("a", json!({"app": "x"})));
    let headers = [("content-type", PROTOBUF), ("accept", PROTOBUF)];
    let made = admin.send(Method::POST, PODS, &headers, body).await;
    assert_eq!(
        (made.code, &made.headers["content-type"]),
        (201, &http::HeaderValue::from_static(PROTOBUF))
    );
    let envelope = codec::unwrap_envelope(&made.body).unwrap();
    assert_eq!((envelope.api_version, envelope.kind), ("v1", "Pod"));
    let mut tree = codec::proto_to_value(id, envelope.raw).unwrap();
    (tree["apiVersion"], tree["kind"]) = ("v1".into(), "Pod".into());
    let mut text = Vec::new();
    codec::value_to_json(&tree, &mut text);
    let tree: Value = serde_json::from_slice(&text).unwrap();
    assert_eq!(admin.get(&format!("{PODS}/a")).await.ok(), tree);
    let list = admin.get_as(PODS, PROTOBUF).await;
    assert_eq!(codec::unwrap_envelope(&list.body).unwrap().kind, "PodList");
    let absent = admin.get_as(&format!("{PODS}/none"), PROTOBUF).await;
    assert_eq!(
        (absent.code, codec::unwrap_envelope(&absent.body).unwrap().kind),
        (404, "Status")
    );
    let watch = format!("{PODS}?watch=true&resourceVersion=0&timeoutSeconds=1");
    let stream = "application/vnd.kubernetes.protobuf;stream=watch";
    let watch = admin.get_as(&watch, stream).await;
    assert_eq!(watch.headers["content-type"], stream);
    let length = u32::from_be_bytes(watch.body[..4].try_into().unwrap()) as usize;
    assert_eq!(length, watch.body.len() - 4);
    let text = watch.text();
    assert!(text.contains("ADDED") && text.contains("k8s\0"));
}

#[tokio::test]
async fn tables_and_metadata() {
    let c = Cluster::start().await;
    let admin = c.admin();
    admin.create(PODS, pod("a", json!({"app": "x"}))).await;
    let table = admin.get_as(PODS, TABLE).await.ok();
    assert_eq!(table["kind"], "Table");
    assert_eq!(table["apiVersion"], "meta.k8s.io/v1");
    assert_eq!(table["columnDefinitions"][1]["name"], "Ready");
    assert_eq!(table["rows"][0]["cells"][0], "a");
    assert_eq!(table["rows"][0]["object"]["kind"], "PartialObjectMetadata");
    let accept = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
    let list = admin.get_as(PODS, accept).await.ok();
    assert_eq!(list["kind"], "PartialObjectMetadataList");
    assert_eq!(list["items"][0]["metadata"]["labels"], json!({"app": "x"}));
    assert!(list["items"][0]["spec"].is_null());
    let accept = "application/vnd.kubernetes.protobuf;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
    let list = admin.get_as(PODS, accept).await;
    assert_eq!(
        codec::unwrap_envelope(&list.body).unwrap().kind,
        "PartialObjectMetadataList"
    );
    let odd = admin.get_as(PODS, "text/html").await;
    assert_eq!(odd.code, 406);
}

#[tokio::test]
async fn every_kind_is_listed_and_watched() {
    let c = Cluster::start_as(KubernetesVersion::NEWEST).await;
    let admin = c.admin();
    for r in resources::served(&c.options.features).filter(|r| r.verbs.contains(&"list")) {
        let root = if r.group.is_empty() {
            "/api".into()
        } else {
            format!("/apis/{}", r.group)
        };
        let path = format!("{root}/{}/{}", r.version, r.plural);
        for accept in ["application/json", PROTOBUF, TABLE] {
            let answer = admin.get_as(&path, accept).await;
            assert_eq!(answer.code, 200, "{path} as {accept}: {}", answer.text());
        }
        let list = admin.get(&path).await.ok();
        assert_eq!(list["kind"], r.list_kind);
        assert!(list["items"].is_array(), "{path}");
    }
}

#[tokio::test]
async fn discovery_in_both_forms() {
    let c = Cluster::start().await;
    let admin = c.admin();
    assert_eq!(admin.get("/api").await.ok()["versions"], json!(["v1"]));
    let groups = admin.get("/apis").await.ok();
    assert!(groups["groups"].as_array().unwrap().iter().any(|g| g["name"] == "apps"));
    let core = admin.get("/api/v1").await.ok();
    let resources = keelson_machinery::tree::by_key(&core["resources"], "name");
    assert_eq!(resources["pods"]["shortNames"], json!(["po"]));
    assert_eq!(resources["pods/log"]["namespaced"], true);
    for version in ["v2", "v2beta1"] {
        let accept =
            format!("application/json;g=apidiscovery.k8s.io;v={version};as=APIGroupDiscoveryList,application/json");
        for path in ["/api", "/apis"] {
            let a = admin.get_as(path, &accept).await;
            let content_type = a.headers["content-type"].to_str().unwrap().to_owned();
            assert!(content_type.contains("as=APIGroupDiscoveryList"), "{content_type}");
            let v = a.ok();
            assert_eq!(v["kind"], "APIGroupDiscoveryList");
            assert_eq!(v["apiVersion"], format!("apidiscovery.k8s.io/{version}"));
            assert!(v["items"][0]["versions"][0]["resources"].is_array());
        }
    }
    let index = admin.get("/openapi/v3").await.ok();
    let url = index["paths"]["apis/apps/v1"]["serverRelativeURL"].as_str().unwrap();
    assert!(url.contains("hash="));
    let document = admin.get(url).await.ok();
    assert!(document["components"]["schemas"]["io.k8s.api.apps.v1.Deployment"].is_object());
    let minor = admin.get("/version").await.ok();
    assert_eq!((&minor["major"], &minor["minor"]), (&json!("1"), &json!("35")));
    for path in ["/healthz", "/livez", "/readyz"] {
        assert_eq!(admin.get(path).await.body, b"ok");
    }
    assert_eq!(admin.get("/nope").await.code, 404);
}

#[tokio::test]
async fn a_review_has_no_rows() {
    let c = Cluster::start().await;
    let path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    let review = json!({"spec": {"nonResourceAttributes": {"verb": "get", "path": "/"}}});
    let headers = [("content-type", harness::JSON), ("accept", harness::TABLE)];
    let refused = c
        .admin()
        .send(Method::POST, path, &headers, review.to_string().into())
        .await;
    assert_eq!(refused.code, 406);
}

#[tokio::test]
async fn from_1_37_on_only_the_effective_default_class_is_marked() {
    for (version, older_cell) in [
        (KubernetesVersion::V1_36, "older (default)"),
        (KubernetesVersion::V1_37, "older"),
    ] {
        let cluster = Cluster::start_as(version).await;
        let path = "/apis/storage.k8s.io/v1/storageclasses";
        for name in ["older", "newer"] {
            let metadata =
                json!({"name": name, "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}});
            cluster
                .admin()
                .create(path, json!({"metadata": metadata, "provisioner": "example.com/disks"}))
                .await;
        }
        let table = cluster.admin().get_as(path, TABLE).await.ok();
        assert_eq!(
            [0, 1].map(|row| &table["rows"][row]["cells"][0]),
            ["newer (default)", older_cell]
        );
    }
}
