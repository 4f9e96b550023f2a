//! The text of objects: raw JSON keeps its bytes, and the rest is written as Go writes it.
use super::harness::{Cluster, JSON, PROTOBUF};
use super::*;
use http::Method;
use keelson_machinery::{codec, resources, strict};

const REVISIONS: &str = "/apis/apps/v1/namespaces/default/controllerrevisions";
/// As the DaemonSet controller writes it: it compares bytes.
const DATA: &str =
    r#"{"spec":{"template":{"$patch":"replace","args":["a \u003c b \u0026\u0026 c \u003e d"],"n":1.0}}}"#;

fn contains(body: &[u8], text: &str) -> bool {
    body.windows(text.len()).any(|w| w == text.as_bytes())
}

#[tokio::test]
async fn raw_json_keeps_its_bytes() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let object = format!(
        r#"{{"kind":"ControllerRevision","apiVersion":"apps/v1","metadata":{{"name":"NAME"}},"data":{DATA},"revision":1}}"#
    );
    let id = resources::type_of("apps", "v1", "ControllerRevision").unwrap();
    let (tree, _) = strict::parse_json(id, object.replace("NAME", "protobuf").as_bytes()).unwrap();
    let (mut message, mut protobuf) = (Vec::new(), Vec::new());
    codec::value_to_proto(id, &tree, &mut message).unwrap();
    codec::wrap_envelope("apps/v1", "ControllerRevision", &message, &mut protobuf);
    assert!(contains(&protobuf, DATA));
    let mut watch = admin.watch(&format!("{REVISIONS}?watch=1")).await;
    for (name, kind, body) in [
        ("protobuf", PROTOBUF, protobuf),
        ("json", JSON, object.replace("NAME", "json").into_bytes()),
    ] {
        let made = admin
            .send(
                Method::POST,
                REVISIONS,
                &[("content-type", kind), ("accept", JSON)],
                body,
            )
            .await;
        assert_eq!(made.code, 201, "{}", made.text());
        assert!(contains(&made.body, DATA), "{}", made.text());
        assert_eq!(watch.told().await, format!("ADDED {name}"));
        let path = format!("{REVISIONS}/{name}");
        // A patch elsewhere leaves them alone, and so does one that changes nothing in them.
        let patch = json!({"metadata": {"labels": {"a": "b"}}, "revision": 2});
        for form in ["merge", "strategic-merge"] {
            let patched = admin.patch(&path, form, patch.clone()).await;
            assert!(contains(&patched.body, DATA), "{form}");
        }
        for accept in [JSON, PROTOBUF] {
            for path in [path.as_str(), REVISIONS] {
                let read = admin.get_as(path, accept).await;
                assert!(contains(&read.body, DATA), "{accept} {path}");
            }
        }
        assert_eq!(watch.told().await, format!("MODIFIED {name}"));
    }
}

#[tokio::test]
async fn fields_stand_in_the_order_of_go() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let made = admin.post(DEPLOYMENTS, deployment("web", 1)).await;
    let read = admin.get(&format!("{DEPLOYMENTS}/web")).await;
    for body in [&made.body, &read.body] {
        let text = String::from_utf8_lossy(body);
        let begin =
            r#"{"kind":"Deployment","apiVersion":"apps/v1","metadata":{"name":"web","namespace":"default","uid":"#;
        assert!(text.starts_with(begin), "{text}");
        let order = [
            r#""spec":{"replicas":1,"selector":"#,
            r#""template":{"#,
            r#""strategy":"#,
            r#""status":{"#,
        ];
        assert!(order.iter().map(|part| text.find(part).unwrap()).is_sorted(), "{text}");
    }
    let list = admin.get("/apis/apps/v1").await;
    assert!(
        list.body
            .starts_with(br#"{"kind":"APIResourceList","apiVersion":"v1","groupVersion":"apps/v1","#)
    );
}

#[tokio::test]
async fn what_go_forgets_changes_nothing() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let mut object = definition_of("A", "Namespaced", json!({"type": "object"}));
    object["spec"]["preserveUnknownFields"] = false.into();
    let made = definitions::define(&admin, object.clone()).await;
    let path = format!("{DEFINITIONS}/as.example.com");
    let patched = admin.merge(&path, json!({"spec": object["spec"]})).await;
    assert_eq!(patched["metadata"], made["metadata"]);
}

#[tokio::test]
async fn the_best_of_the_accepted_forms_is_sent() {
    let c = Cluster::start().await;
    let admin = c.admin();
    for (accept, sent) in [
        ("application/yaml;q=0.5, application/json", JSON),
        (
            "application/json;q=0.5, application/vnd.kubernetes.protobuf;q=0.9",
            PROTOBUF,
        ),
        ("application/json;q=0.5, application/yaml", "application/yaml"),
    ] {
        let read = admin.get_as("/api/v1/namespaces/default", accept).await;
        assert_eq!(read.headers["content-type"], sent, "{accept}");
    }
}

#[tokio::test]
async fn a_deletion_that_waits_for_dependents_is_accepted() {
    let c = Cluster::start().await;
    let admin = c.admin();
    for (name, options, code) in [
        ("a", json!({"propagationPolicy": "Foreground"}), 200),
        ("b", json!({"orphanDependents": false}), 202),
    ] {
        let mut object = config_map(name, json!({}));
        object["metadata"]["finalizers"] = json!(["example.com/wait"]);
        admin.create(CONFIG_MAPS, object).await;
        let path = format!("{CONFIG_MAPS}/{name}");
        let answer = admin.delete_with(&path, options.clone()).await;
        assert_eq!(answer.code, code, "{options}");
    }
}
