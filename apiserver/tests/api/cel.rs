//! Rules in CEL of custom resources: the stock kube-apiserver holds the same objects against the same rules.
use super::alike::told;
use super::definitions::define;
use super::harness::{Cluster, User, until};
use super::peer::Peer;
use super::*;
use serde::Deserialize;

const OBJECTS: &str = "/apis/example.com/v1/namespaces/default/ruleds";

/// A field with rules, and what it is set to.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Row {
    schema: Value,
    /// Of new objects.
    #[serde(default)]
    create: Vec<Value>,
    /// What a field was, and what it becomes. The old value is from before there were rules.
    #[serde(default)]
    update: Vec<(Value, Value)>,
}

/// Under `spec` stands a field for each row, and under `status` one with a rule of its own.
fn definition(rows: &[Row]) -> Value {
    let mut properties = serde_json::Map::new();
    for (i, row) in rows.iter().enumerate() {
        properties.insert(format!("v{i}"), row.schema.clone());
    }
    let schema = json!({
        "type": "object",
        "x-kubernetes-validations": [
            {"rule": "self.metadata.name.size() < 12", "message": "names are short"},
            {"rule": "!has(self.status) || !has(self.status.ready) || self.status.ready <= 3"},
        ],
        "properties": {
            "spec": {"type": "object", "properties": properties},
            "status": {"type": "object", "properties": {"ready": {"type": "integer"}},
                "x-kubernetes-validations": [{"rule": "!has(oldSelf.ready) || self.ready >= oldSelf.ready"}]},
        },
    });
    let mut definition = definition_of("Ruled", "Namespaced", schema);
    definition["spec"]["versions"][0]["subresources"] = json!({"status": {}});
    definition
}

fn without_rules(schema: &mut Value) {
    match schema {
        Value::Object(map) => {
            map.remove("x-kubernetes-validations");
            map.values_mut().for_each(without_rules);
        }
        Value::Array(list) => list.iter_mut().for_each(without_rules),
        _ => {}
    }
}

fn object(name: &str, spec: Value) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": "Ruled", "metadata": {"name": name}, "spec": spec})
}

/// The stock server serves a kind, and follows a change of it, a little after it says so.
async fn waits_for(user: &User, path: &str, name: &str, code: u16) {
    let dry = format!("{path}?dryRun=All");
    let answers = async || user.post(&dry, object(name, json!({}))).await.code == code;
    until(&format!("it answers {code}"), answers).await;
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
async fn rules_hold_as_upstream_has_them() {
    let file = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/api/cel.yaml");
    let rows: Vec<Row> = serde_saphyr::from_str(&std::fs::read_to_string(file).unwrap()).unwrap();
    let c = Cluster::start().await;
    let (admin, peer) = (c.admin(), Peer::start(&c).await);
    let mut plain = definition(&rows);
    without_rules(&mut plain);
    for user in [&admin, &peer.admin] {
        define(user, plain.clone()).await;
        waits_for(user, OBJECTS, "x", 201).await;
        for (i, row) in rows.iter().enumerate() {
            for (j, (old, _)) in row.update.iter().enumerate() {
                let spec = json!({format!("v{i}"): old});
                user.create(OBJECTS, object(&format!("o{i}-{j}"), spec)).await;
            }
        }
        let at = format!("{DEFINITIONS}/ruleds.example.com");
        let mut ruled = user.get(&at).await.ok();
        ruled["spec"] = definition(&rows)["spec"].take();
        user.put(&at, ruled).await.ok();
        waits_for(user, OBJECTS, "a-name-that-is-long", 422).await;
    }
    let mut wrong = Vec::new();
    let mut compare = |what: String, ours: super::harness::Answer, theirs: super::harness::Answer| {
        let [a, b] = [&ours, &theirs].map(told);
        if a != b {
            wrong.push(format!("{what}\n  ours: {a:#?}\n  theirs: {b:#?}"));
        }
    };
    let dry = format!("{OBJECTS}?dryRun=All");
    for (i, row) in rows.iter().enumerate() {
        for value in &row.create {
            let new = object("x", json!({format!("v{i}"): value}));
            let answers = tokio::join!(admin.post(&dry, new.clone()), peer.admin.post(&dry, new));
            compare(format!("{} {value}", row.schema), answers.0, answers.1);
        }
        for (j, (old, new)) in row.update.iter().enumerate() {
            let change = async |user: &User| {
                let path = format!("{OBJECTS}/o{i}-{j}");
                let mut object = user.get(&path).await.ok();
                object["spec"][format!("v{i}")] = new.clone();
                object["metadata"]["labels"] = json!({"changed": "yes"});
                user.put(&format!("{path}?dryRun=All"), object).await
            };
            let answers = tokio::join!(change(&admin), change(&peer.admin));
            compare(format!("{} {old} → {new}", row.schema), answers.0, answers.1);
        }
    }
    // Status, by all ways to write.
    for (ready, forms) in [(2, "put"), (1, "patch"), (4, "patch"), (5, "put"), (3, "apply")] {
        let write = async |user: &User| {
            let path = format!("{OBJECTS}/s/status");
            let status = json!({"status": {"ready": ready}});
            match forms {
                "put" => {
                    let mut object = user.get(&path).await.ok();
                    object["status"] = status["status"].clone();
                    user.put(&path, object).await
                }
                "patch" => user.patch(&path, "merge", status).await,
                _ => {
                    let mut object = object("s", json!({}));
                    object["status"] = status["status"].clone();
                    user.apply(&format!("{path}?fieldManager=me&force=true"), &object).await
                }
            }
        };
        for user in [&admin, &peer.admin] {
            user.post(OBJECTS, object("s", json!({}))).await;
        }
        let answers = tokio::join!(write(&admin), write(&peer.admin));
        compare(format!("status {ready} by {forms}"), answers.0, answers.1);
    }
    assert!(wrong.is_empty(), "{}\n{}", wrong.len(), wrong.join("\n"));
}

#[tokio::test]
async fn the_cost_of_a_rule_counts_on_short_names() {
    let cluster = Cluster::start().await;
    let schema = json!({"type": "object",
        "x-kubernetes-validations": [{"rule": "self.metadata.name.contains(self.metadata.generateName)"}]});
    let definition = json!({"metadata": {"name": "things.example.com"}, "spec": {"group": "example.com", "scope": "Cluster",
        "names": {"plural": "things", "kind": "Thing"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}]}});
    let response = cluster
        .admin()
        .post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
        .await;
    assert_eq!(response.code, 201, "{}", response.text());
}
