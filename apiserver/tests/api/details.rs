//! Indentation, unreadable bodies, and objects of older clusters, beside the stock server on the same store.
use super::harness::{Cluster, JSON, Store, User, protobuf};
use super::peer::Peer;
use super::steps::list;
use super::*;
use http::Method;
use keelson_machinery::patch::merge_patch;
use keelson_machinery::tree::text;

struct Pair {
    stock: User,
    ours: User,
    faults: String,
}

impl Pair {
    /// Sends a request to both, and compares the status and what `view` takes from the body. Returns the stock status.
    async fn compare(&mut self, request: &str, header: (&str, &str), body: &str, view: fn(&str) -> String) -> u16 {
        let (method, path) = request.split_once(' ').unwrap();
        let method: Method = method.parse().unwrap();
        let send = async |user: &User| {
            let response = user.send(method.clone(), path, &[header], body.into()).await;
            (response.code, view(&response.text()))
        };
        let (stock, ours) = (send(&self.stock).await, send(&self.ours).await);
        if stock != ours {
            self.faults += &format!("{request} {header:?} {body}\n  stock: {stock:.600?}\n  ours:  {ours:.600?}\n");
        }
        stock.0
    }
}

fn message(body: &str) -> String {
    text(&serde_json::from_str::<Value>(body).unwrap()["message"]).to_owned()
}

async fn indentation(pair: &mut Pair) {
    let data = json!({"tricky": "a\\\": {[, \n\\", "long": "x, ".repeat(50_000)});
    pair.ours.create(CONFIG_MAPS, config_map("a", data)).await;
    let (whole, is_indented) = (
        |body: &str| body.trim_end().to_owned(),
        |body: &str| body.starts_with("{\n  \"").to_string(),
    );
    let agents = ["curl/8", "Wget/1", "Mozilla/5.0 (X11)", "kubectl"].map(|agent| ("user-agent", agent));
    for header in agents.into_iter().chain([("accept", "application/json;pretty=1")]) {
        for rest in [
            "a",
            "a?pretty=false",
            "a?pretty=true",
            "a?pretty=yes",
            "a?pretty=",
            "absent",
        ] {
            pair.compare(&format!("GET {CONFIG_MAPS}/{rest}"), header, "", whole)
                .await;
        }
        for path in [
            CONFIG_MAPS,
            "/version",
            "/api",
            "/apis/apps/v1",
            "/.well-known/openid-configuration",
        ] {
            pair.compare(&format!("GET {path}"), header, "", is_indented).await;
        }
    }
    pair.compare(
        &format!("GET {CONFIG_MAPS}?watch=true&timeoutSeconds=1"),
        agents[0],
        "",
        is_indented,
    )
    .await;
}

async fn unreadable_bodies(pair: &mut Pair, cases: &Value) {
    for body in list(&cases["bodies"]) {
        for request in [
            "POST /api/v1/namespaces?dryRun=All",
            "PUT /api/v1/namespaces/default?dryRun=All",
        ] {
            pair.compare(request, ("content-type", JSON), text(body), message).await;
        }
    }
    pair.ours.create(DEPLOYMENTS, deployment("a", 1)).await;
    for patch in list(&cases["strategicPatches"]) {
        let header = ("content-type", "application/strategic-merge-patch+json");
        pair.compare(
            &format!("PATCH {DEPLOYMENTS}/a?dryRun=All"),
            header,
            &patch.to_string(),
            message,
        )
        .await;
    }
}

/// A flaw cannot be added to an object. An object that has it in the store can still be changed.
async fn older_objects(pair: &mut Pair, c: &Cluster, kind: &Value) {
    let (path, header) = (text(&kind["path"]), ("content-type", "application/merge-patch+json"));
    for (i, flaw) in list(&kind["flaws"]).iter().enumerate() {
        let (name, mut object) = (format!("old-{i}"), kind["object"].clone());
        object["metadata"]["name"] = json!(name);
        let mut object = pair.ours.create(path, object).await;
        let request = format!("PATCH {path}/{name}?dryRun=All");
        pair.compare(&request, header, &flaw.to_string(), |_| String::new())
            .await;

        let revision = text(&object["metadata"]["resourceVersion"].take()).parse().unwrap();
        merge_patch(&mut object, flaw);
        let key = format!("/registry/{}/{name}", text(&kind["key"]));
        let stored = c
            .storage()
            .put(key.as_bytes(), protobuf(&object).into(), revision, 0)
            .await;
        assert!(matches!(stored, Ok(keelson_storage::Guarded::Done(_))), "{key}");
        let mut change = json!({"metadata": {"labels": {"changed": "yes"}}});
        merge_patch(&mut change, kind.get("change").unwrap_or(&json!({})));
        if pair.compare(&request, header, &change.to_string(), message).await != 200 {
            pair.faults += &format!("the stock server has no exemption for {flaw}\n");
        }
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
async fn details_are_those_of_the_stock_server() {
    let dir = || tempfile::tempdir().unwrap();
    let c = Cluster::start_with(dir(), Store::Remote, |_| {}).await;
    let peer = Peer::start_on(&c, dir(), &c.store_url(), &["--watch-cache=false".to_owned()]).await;
    let cases = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/api/details.yaml"));
    let cases: Value = serde_saphyr::from_str(&cases.unwrap()).unwrap();
    let mut pair = Pair {
        stock: peer.admin.clone(),
        ours: c.admin(),
        faults: String::new(),
    };
    indentation(&mut pair).await;
    unreadable_bodies(&mut pair, &cases).await;
    for kind in list(&cases["olderObjects"]) {
        older_objects(&mut pair, &c, kind).await;
    }
    assert!(pair.faults.is_empty(), "{}", pair.faults);
}
