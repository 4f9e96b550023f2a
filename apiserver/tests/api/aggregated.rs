//! APIs that another server has, behind an APIService.
use super::extension::{Extension, GROUP};
use super::harness::{Cluster, JSON, Store, User, Watch, authority, in_time};
use super::tls::{client, connect};
use super::*;
use base64::Engine;
use http::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use keelson_apiserver::{Options, aggregation};
use keelson_auth::front_proxy::FrontProxy;
use keelson_upstream::{Features, KubernetesVersion};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub const SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
const ROSES: &str = "/apis/flowers.example.com/v1/namespaces/default/roses";
const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

/// A cluster whose server shows a certificate of the authority `front` to others, and the authority of the other server.
pub async fn start() -> (Cluster, rcgen::Issuer<'static, rcgen::KeyPair>) {
    start_as(KubernetesVersion::DEFAULT).await
}

/// Starts the same cluster with a Kubernetes version.
pub async fn start_as(version: KubernetesVersion) -> (Cluster, rcgen::Issuer<'static, rcgen::KeyPair>) {
    let dir = tempfile::tempdir().unwrap();
    let front = authority(dir.path(), "front");
    client(dir.path(), &front, "proxy", "x");
    let flowers = authority(dir.path(), "flowers");
    let at = |name: &str| dir.path().join(name);
    let (ca, identity) = (at("front.pem"), (at("proxy.pem"), at("proxy.key")));
    let change = |o: &mut Options| {
        o.features = Features::new(version);
        o.aggregation = aggregation::Options {
            identity: Some(identity),
            ..Default::default()
        };
        o.access.front_proxy = Some(FrontProxy {
            ca,
            allowed_names: vec!["proxy".into()],
            username_headers: vec!["X-Remote-User".into()],
            ..FrontProxy::default()
        });
    };
    (Cluster::start_with(dir, Store::Embedded, change).await, flowers)
}

pub fn api_service(c: &Cluster, port: u16) -> Value {
    let ca = std::fs::read(c.dir.path().join("flowers.pem")).unwrap();
    json!({"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService",
        "metadata": {"name": format!("v1.{GROUP}")},
        "spec": {"group": GROUP, "version": "v1", "groupPriorityMinimum": 100, "versionPriority": 10,
            "caBundle": base64::engine::general_purpose::STANDARD.encode(ca),
            "service": {"namespace": "default", "name": "flowers", "port": port}}})
}

/// Waits for a reason of the condition `Available`; returns its status and message.
pub async fn available(admin: &User, reason: &str) -> String {
    let mut watch = watch(admin, &format!("v1.{GROUP}")).await;
    loop {
        let event = watch.next().await;
        let condition = &event["object"]["status"]["conditions"][0];
        if condition["reason"] == reason {
            return format!(
                "{} {}",
                condition["status"].as_str().unwrap(),
                condition["message"].as_str().unwrap()
            );
        }
    }
}

/// The events of one APIService.
async fn watch(admin: &User, name: &str) -> Watch {
    admin
        .watch(&format!("{SERVICES}?watch=true&fieldSelector=metadata.name={name}"))
        .await
}

/// Waits for the first event of this type; returns the object. The server itself has seen it before.
async fn event(watch: &mut Watch, kind: &str) -> Value {
    loop {
        let mut next = watch.next().await;
        if next["type"] == kind {
            return next["object"].take();
        }
    }
}

async fn discovery(admin: &User) -> Value {
    admin.get_as("/apis", AGGREGATED).await.ok()
}

fn group_of(list: &Value) -> Option<&Value> {
    let all = list["items"].as_array().unwrap();
    all.iter().find(|g| g["metadata"]["name"] == GROUP)
}

#[tokio::test]
async fn another_server_has_its_group_version() {
    let (c, flowers) = start().await;
    let admin = c.admin();
    let proxies = std::fs::read_to_string(c.dir.path().join("front.pem")).unwrap();
    let server = Extension::start(&flowers, "flowers.default.svc", &proxies).await;
    admin.create(SERVICES, api_service(&c, server.port)).await;
    let told = available(&admin, "ServiceNotFound").await;
    assert_eq!(told, "False service/flowers in \"default\" is not present");
    let refused = admin.get(ROSES).await;
    assert_eq!((refused.code, &*refused.body), (503, &b"service unavailable\n"[..]));

    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "flowers"},
        "spec": {"type": "ExternalName", "externalName": "localhost"}});
    admin.create("/api/v1/namespaces/default/services", service).await;
    assert_eq!(available(&admin, "Passed").await, "True all checks passed");

    // The request goes on as its user's, and with nothing that the client has said about that.
    let headers = [
        ("x-remote-user", "root"),
        ("x-remote-extra-a", "b"),
        ("accept", JSON),
        ("x-mine", "1"),
    ];
    let path = format!("{ROSES}?limit=1");
    let answer = admin.send(Method::GET, &path, &headers, Vec::new()).await.ok();
    assert_eq!(answer, json!({"kind": "Answer", "path": ROSES}));
    let asked = server.asked(&format!("GET {path}")).unwrap();
    assert_eq!(
        (&asked["x-remote-user"], &asked["x-mine"]),
        (&"admin".parse().unwrap(), &"1".parse().unwrap())
    );
    let groups: Vec<_> = asked.get_all("x-remote-group").iter().collect();
    assert_eq!(groups, ["system:masters", "system:authenticated"]);
    assert!(!asked.contains_key("x-remote-extra-a"));

    // Who may not is refused here.
    let jane = c.user("jane", &["system:authenticated"]);
    jane.get(&format!("{ROSES}/mine")).await.refusal(403);
    assert!(server.asked(&format!("GET {ROSES}/mine")).is_none());

    watch_and_upgrade(&c, &server).await;
    documents(&admin).await;

    // A server that is gone. The change of the Service makes the look come sooner than by the clock.
    drop(server);
    let labels = json!({"metadata": {"labels": {"a": "b"}}});
    let service = "/api/v1/namespaces/default/services/flowers";
    admin.merge(service, labels).await;
    let told = available(&admin, "FailedDiscoveryCheck").await;
    assert!(
        told.starts_with("False failing or missing response from https://localhost:"),
        "{told}"
    );
    assert_eq!(admin.get(ROSES).await.code, 503);
    let list = discovery(&admin).await;
    assert_eq!(group_of(&list).unwrap()["versions"][0]["freshness"], "Stale");

    let has_series = async || {
        admin
            .metrics()
            .await
            .contains("aggregator_unavailable_apiservice_total{")
    };
    assert!(has_series().await);
    let name = format!("v1.{GROUP}");
    let mut events = watch(&admin, &name).await;
    admin.delete(&format!("{SERVICES}/{name}")).await.ok();
    event(&mut events, "DELETED").await;
    assert_eq!(admin.get(ROSES).await.code, 404);
    assert!(!has_series().await);
}

async fn watch_and_upgrade(c: &Cluster, server: &Extension) {
    let mut watch = c.admin().watch(&format!("{ROSES}?watch=true")).await;
    for name in ["red", "white"] {
        server.tell(name).await;
        assert_eq!(watch.told().await, format!("ADDED {name}"));
    }

    let io = TokioIo::new(connect(c, "admin", "http/1.1").await);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(io).await.unwrap();
    tokio::spawn(connection.with_upgrades());
    let request = Request::get(format!("{ROSES}/a/smell/deep"))
        .header("host", "localhost")
        .header("connection", "Upgrade")
        .header("upgrade", "echo")
        .body(keelson_client::transport::empty());
    let answer = sender.send_request(request.unwrap()).await.unwrap();
    assert_eq!(answer.status(), StatusCode::SWITCHING_PROTOCOLS);
    let mut stream = TokioIo::new(hyper::upgrade::on(answer).await.unwrap());
    stream.write_all(b"sweet").await.unwrap();
    let mut heard = [0; 5];
    in_time(stream.read_exact(&mut heard)).await.unwrap();
    assert_eq!(&heard, b"sweet");
    let asked = server.asked(&format!("GET {ROSES}/a/smell/deep")).unwrap();
    assert_eq!(asked["x-remote-user"], "admin");
}

/// Discovery and OpenAPI have the other server's part.
async fn documents(admin: &User) {
    let list = discovery(admin).await;
    let version = &group_of(&list).unwrap()["versions"][0];
    assert_eq!(version["freshness"], "Current");
    assert_eq!(version["resources"][0]["resource"], "roses");
    let groups = admin.get("/apis").await.ok();
    assert_eq!(groups["groups"].as_array().unwrap().last().unwrap()["name"], GROUP);
    let group = admin.get(&format!("/apis/{GROUP}")).await.ok();
    assert_eq!(group["preferredVersion"]["groupVersion"], format!("{GROUP}/v1"));
    let version = format!("/apis/{GROUP}/v1");
    assert_eq!(admin.get(&version).await.ok()["kind"], "Answer");

    let index = admin.get("/openapi/v3").await.ok();
    let url = &index["paths"][&version[1..]]["serverRelativeURL"];
    assert_eq!(*url, format!("/openapi/v3{version}?hash=1"));
    assert_eq!(admin.get(url.as_str().unwrap()).await.ok()["kind"], "Answer");
    let all = admin.get("/openapi/v2").await.ok();
    assert!(all["paths"][format!("{version}/roses")].is_object() && all["paths"]["/api/v1/pods"].is_object());
}

#[tokio::test]
async fn what_is_served_here_has_its_api_services() {
    let (c, _) = start().await;
    let admin = c.admin();
    let list = admin.get(SERVICES).await.ok();
    let items = list["items"].as_array().unwrap();
    let names = harness::names(&list);
    assert!(
        names.contains(&"v1.") && names.contains(&"v2.autoscaling") && names.len() == 21,
        "{names:?}"
    );
    for s in items {
        let condition = &s["status"]["conditions"][0];
        assert_eq!(condition["status"], "True");
        assert_eq!(condition["reason"], "Local");
        assert_eq!(
            s["metadata"]["labels"]["kube-aggregator.kubernetes.io/automanaged"],
            "onstart"
        );
    }

    // Those of definitions come, come back, and go with them.
    let definition = definition_of("Tree", "Cluster", json!({"type": "object"}));
    let mut events = watch(&admin, "v1.example.com").await;
    admin.create(DEFINITIONS, definition).await;
    let first = event(&mut events, "ADDED").await;
    assert_eq!(first["spec"]["groupPriorityMinimum"], 1000);
    admin.delete(&format!("{SERVICES}/v1.example.com")).await.ok();
    event(&mut events, "DELETED").await;
    let second = event(&mut events, "ADDED").await;
    assert_ne!(second["metadata"]["uid"], first["metadata"]["uid"]);
    admin.delete(&format!("{DEFINITIONS}/trees.example.com")).await.ok();
    event(&mut events, "DELETED").await;

    // What servers read that authenticate by this one.
    let map = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication";
    let data = admin.get(map).await.ok()["data"].clone();
    assert_eq!(data["requestheader-username-headers"], r#"["X-Remote-User"]"#);
    assert_eq!(data["requestheader-allowed-names"], r#"["proxy"]"#);
    for key in ["client-ca-file", "requestheader-client-ca-file"] {
        assert!(data[key].as_str().unwrap().contains("BEGIN CERTIFICATE"), "{key}");
    }
}
