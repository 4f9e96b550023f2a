//! Objects of custom kinds: the stock kube-apiserver reads them beside our server, and its words count.
use super::alike::told;
use super::definitions::define;
use super::harness::Cluster;
use super::peer::Peer;
use super::*;
use serde::Deserialize;

const OBJECTS: &str = "/apis/example.com/v1/namespaces/default/customs";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Row {
    schema: Value,
    values: Vec<Value>,
}

/// A kind with a field for each row.
fn definition(rows: &[Row]) -> Value {
    let properties: serde_json::Map<String, Value> = rows
        .iter()
        .enumerate()
        .map(|(i, row)| (format!("v{i}"), row.schema.clone()))
        .collect();
    let spec = json!({"type": "object", "properties": properties});
    let schema = json!({"type": "object", "properties": {"spec": spec}});
    definition_of("Custom", "Namespaced", schema)
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
async fn custom_objects_are_read_and_refused_as_upstream_does() {
    let file = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/api/custom.yaml");
    let rows: Vec<Row> = serde_saphyr::from_str(&std::fs::read_to_string(file).unwrap()).unwrap();
    let c = Cluster::start().await;
    let (admin, peer) = (c.admin(), Peer::start(&c).await);
    for user in [&admin, &peer.admin] {
        define(user, definition(&rows)).await;
        // The stock server serves a kind a little after it says so.
        user.until_code(OBJECTS, 200).await;
    }
    let mut wrong = Vec::new();
    for (i, row) in rows.iter().enumerate() {
        for value in &row.values {
            let object = json!({"apiVersion": "example.com/v1", "kind": "Custom", "metadata": {"name": "x"},
                "spec": {format!("v{i}"): value}});
            let path = format!("{OBJECTS}?dryRun=All");
            let ours = admin.post(&path, object.clone()).await;
            let theirs = peer.admin.post(&path, object).await;
            let [a, b] = [&ours, &theirs].map(|answer| (told(answer), answer.json()["spec"].take()));
            if a != b {
                wrong.push(format!("{} {value}\n  ours: {a:?}\n  theirs: {b:?}", row.schema));
            }
        }
    }
    assert!(wrong.is_empty(), "{}\n{}", wrong.len(), wrong.join("\n"));
}
