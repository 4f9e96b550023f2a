use super::*;
use http_body_util::{BodyExt, StreamBody};
use keelson_client::transport::{BoxError, full};
use keelson_client::{Body, Client, Transport};
use parking_lot::Mutex;
use serde_json::{Value, json};

/// Expected requests: a part of the URL, and the code and body of the answer.
struct Script(Mutex<std::vec::IntoIter<(&'static str, u16, String)>>);

#[async_trait::async_trait]
impl Transport for Script {
    async fn send(&self, request: http::Request<Body>) -> Result<http::Response<Body>, BoxError> {
        if request.method() != http::Method::GET {
            return Err("an Event".into());
        }
        let (expected, code, body) = self.0.lock().next().ok_or("the script has ended")?;
        assert!(request.uri().to_string().contains(expected), "{}", request.uri());
        let mut frames = Vec::new();
        for piece in body.as_bytes().chunks(50) {
            frames.extend(full(piece.to_vec()).frame().await);
        }
        Ok(http::Response::builder()
            .status(code)
            .body(StreamBody::new(futures::stream::iter(frames)).boxed())?)
    }
}

#[tokio::test]
async fn a_watch_resumes_and_falls_back_to_a_paged_list() {
    let node = |name: &str, version: &str| json!({"metadata": {"name": name, "resourceVersion": version}});
    let event = |kind: &str, object: Value| format!("{{\"type\":\"{kind}\",\"object\":{object}}}\n");
    let end = json!({"metadata": {"resourceVersion": "2", "annotations": {"k8s.io/initial-events-end": "true"}}});
    let first = [
        event("ADDED", node("a", "1")),
        event("ADDED", json!({"metadata": {"name": "unreadable"}, "spec": 1})),
        event(
            "ADDED",
            json!({"metadata": {"name": "late"}, "spec": {"taints": [{"timeAdded": "9999-12-31T23:59:59Z"}]}}),
        ),
        event("BOOKMARK", end),
        format!("{{\"object\": {}, \"type\": \"DELETED\"}}\n", node("a", "3")),
    ];
    let page = |name, metadata: Value| json!({"metadata": metadata, "items": [node(name, "4")]}).to_string();
    let script = vec![
        ("sendInitialEvents=true", 200, first.concat()),
        ("resourceVersion=3", 200, event("ERROR", json!({"code": 410}))),
        ("sendInitialEvents=true", 422, String::new()),
        ("limit=", 200, page("b", json!({"continue": "x="}))),
        ("continue=x%3D", 200, page("c", json!({"resourceVersion": "9"}))),
        ("resourceVersion=9", 200, event("MODIFIED", node("c", "10"))),
    ];
    let client = Client::new(Arc::new(Script(Mutex::new(script.into_iter()))), "test");
    let (sender, mut updates) = tokio::sync::mpsc::channel(1);
    tokio::spawn(follow(client, Sink::Nodes(NodeDecoder::default(), None), sender));
    let wanted = ["a", "late", "all 3", "synced", "a gone", "b", "c", "all 2", "c"];
    let mut seen = Vec::new();
    while seen.len() < wanted.len() {
        let batch = tokio::time::timeout(std::time::Duration::from_secs(60), updates.recv()).await;
        seen.extend(batch.unwrap().unwrap().into_iter().map(|update| match update {
            Update::Node(node) => node.name.to_string(),
            Update::NodeGone(name) => format!("{name} gone"),
            Update::AllNodes(names) => format!("all {}", names.len()),
            Update::Synced => "synced".into(),
            _ => "other".into(),
        }));
    }
    assert_eq!(seen, wanted);
}
