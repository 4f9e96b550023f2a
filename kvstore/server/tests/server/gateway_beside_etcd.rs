//! The same JSON and plain HTTP requests to a member of ours and to a real etcd, answers side by side.

use crate::common::etcd::{Etcd, connect};
use crate::common::ours;
use crate::plain;

use base64::Engine;
use futures::{SinkExt, StreamExt};
use keelson_kvstore::Server;
use plain::{Answer, BOUND, ask, get, lines, post, request, told};
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;

struct Two {
    theirs: String,
    ours: String,
    server: Server,
    _etcd: Etcd,
    _dir: tempfile::TempDir,
}

async fn two() -> Two {
    let etcd = Etcd::fresh(&[]);
    let (_dir, server) = ours::start().await;
    let theirs = etcd.url.clone();
    let ours = ours::url(&server);
    connect(&theirs).await;
    // etcd writes the storage's version down a while after its start.
    let settled = async {
        while !get(&theirs, "/version").await.body.contains(r#""storage":"3.7.0""#) {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(BOUND * 3, settled)
        .await
        .expect("a settled version");
    Two {
        theirs,
        ours,
        server,
        _etcd: etcd,
        _dir,
    }
}

impl Two {
    /// Both answers to a request, if they differ.
    async fn difference(&self, method: &str, path: &str, body: &str) -> Option<String> {
        let a = seen(&ask(&self.theirs, request(&self.theirs, method, path, body)).await);
        let b = seen(&ask(&self.ours, request(&self.ours, method, path, body)).await);
        (a != b).then(|| format!("{method} {path} {body}\n  etcd: {a}\n  ours: {b}"))
    }
}

fn b64(text: &str) -> String {
    base64::engine::general_purpose::STANDARD.encode(text)
}

/// Headers that are part of the answer.
const TOLD_HEADERS: &[&str] = &[
    "content-type",
    "allow",
    "x-content-type-options",
    "www-authenticate",
    "access-control-allow-origin",
    "access-control-allow-methods",
    "access-control-allow-headers",
    "grpc-metadata-content-type",
];

fn seen(answer: &Answer) -> String {
    let headers: Vec<String> = TOLD_HEADERS
        .iter()
        .filter_map(|h| Some(format!("{h}: {}", answer.headers.get(*h)?.to_str().unwrap())))
        .collect();
    // Go's protobuf library writes one of two blanks, by chance of its build.
    let body = told(&answer.body).replace('\u{a0}', " ");
    // Go shuffles the checks.
    let mut lines: Vec<&str> = body.split('\n').collect();
    if body.starts_with("[+]") || body.starts_with("[-]") {
        lines.sort_unstable();
    }
    format!("{} {headers:?} {}", answer.status, lines.join("\n"))
}

/// Requests of the gateway in order.
fn calls() -> Vec<(&'static str, &'static str, String)> {
    let k = |text: &str| b64(text);
    let kv = |key: &str, value: &str| json!({ "key": k(key), "value": k(value) }).to_string();
    let mut calls: Vec<(&str, &str, String)> = Vec::new();
    let mut post = |path, body: String| calls.push(("POST", path, body));
    post("/v3/kv/range", json!({ "key": k("a") }).to_string());
    post("/v3/kv/put", kv("a", "1"));
    post("/v3/kv/put", kv("b", "2"));
    post("/v3beta/kv/put", kv("c", "3"));
    post(
        "/v3/kv/put",
        json!({ "key": k("a"), "value": k("1b"), "prev_kv": true }).to_string(),
    );
    post(
        "/v3/kv/put",
        json!({ "key": k("a"), "value": k("1c"), "prevKv": true, "lease": 0 }).to_string(),
    );
    post("/v3/kv/range", json!({ "key": k("a") }).to_string());
    post(
        "/v3/kv/range",
        json!({ "key": k("a"), "range_end": k("z"), "limit": "2" }).to_string(),
    );
    post(
        "/v3/kv/range",
        json!({ "key": k("a"), "rangeEnd": k("z"), "sort_order": "DESCEND" }).to_string(),
    );
    post(
        "/v3/kv/range",
        json!({ "key": k("a"), "rangeEnd": k("z"), "sortOrder": 2, "sortTarget": 3 }).to_string(),
    );
    post(
        "/v3/kv/range",
        json!({ "key": k("a"), "range_end": k("z"), "count_only": true }).to_string(),
    );
    post(
        "/v3/kv/range",
        json!({ "key": k("a"), "nonsense": { "x": [1, null] } }).to_string(),
    );
    post("/v3/kv/range", json!({ "key": k("a"), "revision": 2 }).to_string());
    post("/v3/kv/range", json!({ "key": k("a"), "revision": "99" }).to_string());
    post("/v3/kv/range", "{}".to_owned());
    post("/v3/kv/range", String::new());
    post("/v3/kv/put", "{}".to_owned());
    post("/v3/kv/put", json!({ "key": k("x"), "lease": "77" }).to_string());
    post("/v3/kv/range/", "{}".to_owned());
    post("/v3/nothing", "{}".to_owned());
    post("/v3/kv/rangestream", "{}".to_owned());
    post("/v2/keys", "{}".to_owned());
    post("/v3alpha/kv/range", "{}".to_owned());
    post(
        "/v3/kv/txn",
        json!({
            "compare": [{ "key": k("a"), "target": "VALUE", "value": k("1c"), "result": "EQUAL" }],
            "success": [{ "request_range": { "key": k("b") } }, { "requestPut": { "key": k("t"), "value": k("v") } }],
            "failure": [{ "request_delete_range": { "key": k("b") } }],
        })
        .to_string(),
    );
    post(
        "/v3/kv/txn",
        json!({
            "compare": [{ "key": k("a"), "target": "VERSION", "version": "77" }],
            "failure": [
                { "request_delete_range": { "key": k("b"), "prev_kv": true } },
                { "request_txn": { "success": [{ "request_range": { "key": k("zz") } }] } },
            ],
        })
        .to_string(),
    );
    post(
        "/v3/kv/txn",
        json!({ "success": [{ "request_put": { "key": k("d") } }, { "request_put": { "key": k("d") } }] }).to_string(),
    );
    post("/v3/kv/txn", "{}".to_owned());
    post("/v3/kv/deleterange", json!({ "key": k("c") }).to_string());
    post("/v3/kv/deleterange", json!({ "key": k("zzz") }).to_string());
    post("/v3/kv/compaction", json!({ "revision": "3" }).to_string());
    post("/v3/kv/compaction", json!({ "revision": "3" }).to_string());
    post("/v3/kv/compaction", json!({ "revision": "1000" }).to_string());
    post("/v3/kv/range", json!({ "key": k("a"), "revision": 1 }).to_string());
    post("/v3/lease/grant", json!({ "TTL": "100", "ID": "7587" }).to_string());
    post("/v3/lease/grant", json!({ "TTL": "100", "ID": 7587 }).to_string());
    post(
        "/v3/lease/grant",
        json!({ "TTL": "9000000001", "ID": 7588 }).to_string(),
    );
    post(
        "/v3/kv/put",
        json!({ "key": k("l"), "value": k("v"), "lease": "7587" }).to_string(),
    );
    post("/v3/lease/timetolive", json!({ "ID": "12345" }).to_string());
    post(
        "/v3/kv/lease/timetolive",
        json!({ "ID": "12345", "keys": true }).to_string(),
    );
    post("/v3/lease/leases", "{}".to_owned());
    post("/v3/kv/lease/leases", String::new());
    post("/v3/lease/keepalive", json!({ "ID": "7587" }).to_string());
    post("/v3/lease/keepalive", json!({ "ID": "404" }).to_string());
    post("/v3/lease/keepalive", "{\"ID\":\"7587\"}{\"ID\":\"404\"}".to_owned());
    post("/v3/lease/revoke", json!({ "ID": "7587" }).to_string());
    post("/v3/kv/lease/revoke", json!({ "ID": "7587" }).to_string());
    post("/v3/kv/range", json!({ "key": k("l") }).to_string());
    post("/v3/cluster/member/list", String::new());
    post("/v3/maintenance/status", "{}".to_owned());
    post("/v3/maintenance/alarm", json!({ "action": "GET" }).to_string());
    post(
        "/v3/maintenance/alarm",
        json!({ "action": 0, "alarm": "NOSPACE" }).to_string(),
    );
    post("/v3/maintenance/defragment", "{}".to_owned());
    post("/v3/auth/status", "{}".to_owned());
    post("/v3/auth/enable", "{}".to_owned());
    post(
        "/v3/auth/user/add",
        json!({ "name": "root", "password": "pw" }).to_string(),
    );
    post("/v3/auth/user/get", json!({ "name": "nobody" }).to_string());
    post("/v3/auth/user/list", String::new());
    post("/v3/auth/role/add", json!({ "name": "r" }).to_string());
    post(
        "/v3/auth/role/grant",
        json!({ "name": "r", "perm": { "permType": "READWRITE", "key": k("a") } }).to_string(),
    );
    post("/v3/auth/role/get", json!({ "role": "r" }).to_string());
    post(
        "/v3/auth/authenticate",
        json!({ "name": "root", "password": "pw" }).to_string(),
    );
    post("/v3/election/leader", json!({ "name": k("e") }).to_string());
    post("/v3/election/proclaim", "{}".to_owned());
    post("/v3/election/resign", "{}".to_owned());
    post("/v3/lock/unlock", "{}".to_owned());
    post("/v3/lock/lock", json!({ "name": k("n"), "lease": "31337" }).to_string());
    let unreadable = [
        "xx",
        "{key:1}",
        r#"{"key":"YQ==",}"#,
        r#"{"key":"YQ==" "limit":1}"#,
        r#"{"key":"#,
        r#"{"key":"YQ"#,
        r#"{"key":"!!!!"}"#,
        r#"{"key":"YQ="}"#,
        r#"{"key":"YQ"}"#,
        r#"{"key":1}"#,
        r#"{"key":"YQ==","limit":"many"}"#,
        "{\"key\":\"YQ==\",\n \"count_only\":\"yes\"}",
        r#"{"key":"YQ==","limit":1.5}"#,
        r#"{"key":["YQ=="]}"#,
        "[]",
        "7",
        r#"{"sort_order":{}}"#,
        r#"{"key":"YQ==","sort_order":"SIDEWAYS"}"#,
    ];
    calls.extend(unreadable.map(|body| ("POST", "/v3/kv/range", body.to_owned())));
    for body in [
        r#"{"compare":{}}"#,
        r#"{"success":[{"request_range":{"key":"?"}}]}"#,
        r#"{"success":[7]}"#,
    ] {
        calls.push(("POST", "/v3/kv/txn", body.to_owned()));
    }
    for method in ["GET", "PUT", "DELETE", "HEAD"] {
        calls.push((method, "/v3/kv/range", String::new()));
    }
    calls.push(("OPTIONS", "/v3/kv/range", String::new()));
    calls.push(("GET", "/v3/nothing", String::new()));
    calls
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcd")]
async fn json_calls_are_answered_as_by_a_real_etcd() {
    let two = two().await;
    let mut different = Vec::new();
    for (n, (method, path, body)) in calls().into_iter().enumerate() {
        different.extend(two.difference(method, path, &body).await.map(|d| format!("{n}: {d}")));
    }
    assert!(different.is_empty(), "{}", different.join("\n"));
    two.server.shutdown().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcd")]
async fn tokens_pass_the_gateway() {
    let two = two().await;
    for base in [&two.theirs, &two.ours] {
        for (path, body) in [
            ("/v3/auth/user/add", r#"{"name":"root","password":"pw"}"#),
            ("/v3/auth/role/add", r#"{"name":"root"}"#),
            ("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#),
            ("/v3/auth/enable", "{}"),
        ] {
            let answer = post(base, path, body).await;
            assert_eq!(answer.status, 200, "{path}: {answer:?}");
        }
        let body = r#"{"key":"YQ=="}"#;
        let without = post(base, "/v3/kv/range", body).await;
        assert_eq!(without.status, 400, "{without:?}");
        assert!(without.body.contains("etcdserver: user name is empty"), "{without:?}");
        let login = post(base, "/v3/auth/authenticate", r#"{"name":"root","password":"pw"}"#).await;
        let login: Value = serde_json::from_str(&login.body).unwrap();
        let token = login["token"].as_str().unwrap().to_owned();
        for value in [token.clone(), format!("Bearer {token}")] {
            let mut with = request(base, "POST", "/v3/kv/range", body);
            with.headers_mut().insert("authorization", value.parse().unwrap());
            assert_eq!(ask(base, with).await.status, 200);
        }
        let mut wrong = request(base, "POST", "/v3/kv/range", body);
        wrong.headers_mut().insert("authorization", "x.1".parse().unwrap());
        let wrong = ask(base, wrong).await;
        assert_eq!(wrong.status, 401, "{wrong:?}");
        assert_eq!(wrong.headers["www-authenticate"], "etcdserver: invalid auth token");
    }
    two.server.shutdown().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcd")]
async fn streams_are_lines() {
    let two = two().await;
    let mut seen = Vec::new();
    for base in [&two.theirs, &two.ours] {
        let watch = json!({ "create_request": { "key": b64("w"), "start_revision": "2" } }).to_string();
        let wanted = lines(base, request(base, "POST", "/v3/watch", &watch), 1);
        let first: Vec<String> = wanted.await.iter().map(|l| told(l)).collect();
        let put = json!({ "key": b64("w"), "value": b64("1") }).to_string();
        post(base, "/v3/kv/put", &put).await;
        post(base, "/v3/kv/deleterange", &json!({ "key": b64("w") }).to_string()).await;
        let all = lines(base, request(base, "POST", "/v3/watch", &watch), 2).await;
        let mut all: Vec<Value> = all.iter().map(|l| serde_json::from_str(&told(l)).unwrap()).collect();
        // Both events may come in one line or in two.
        let events: Vec<Value> = all
            .drain(1..)
            .flat_map(|v| v["result"]["events"].as_array().cloned().unwrap_or_default())
            .collect();
        let refused = json!({ "create_request": { "key": b64("w"), "start_revision": "-1" } }).to_string();
        let refused = lines(base, request(base, "POST", "/v3/watch", &refused), 1).await;
        let garbage = ask(base, request(base, "POST", "/v3/lease/keepalive", "{\"ID\":7} xx")).await;
        seen.push(format!(
            "{first:#?} {all:#?} {events:#?} {} {}",
            told(&refused[0]),
            told(&garbage.body)
        ));
    }
    assert_eq!(seen[0], seen[1], "left is etcd");
    two.server.shutdown().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcd")]
async fn watches_go_over_websockets() {
    let two = two().await;
    let mut seen = Vec::new();
    for base in [&two.theirs, &two.ours] {
        let url = format!("{}/v3/watch", base.replace("http://", "ws://"));
        let (mut socket, _) = tokio_tungstenite::connect_async(url).await.unwrap();
        let create = json!({ "create_request": { "key": b64("ws") } }).to_string();
        socket.send(Message::Text(create.into())).await.unwrap();
        let mut next = async || {
            let message = tokio::time::timeout(BOUND, socket.next())
                .await
                .expect("a message in time");
            told(message.unwrap().unwrap().to_text().unwrap())
        };
        let created = next().await;
        let put = json!({ "key": b64("ws"), "value": b64("1") }).to_string();
        post(base, "/v3/kv/put", &put).await;
        let event = next().await;
        let create = json!({ "create_request": { "key": b64("b"), "range_end": b64("a") } }).to_string();
        socket.send(Message::Text(create.into())).await.unwrap();
        let message = tokio::time::timeout(BOUND, socket.next())
            .await
            .expect("a message in time");
        let refused = told(message.unwrap().unwrap().to_text().unwrap());
        seen.push(format!("{created}\n{event}\n{refused}"));
        socket.close(None).await.unwrap();
        let reply = tokio::time::timeout(BOUND, socket.next()).await;
        assert!(matches!(reply, Ok(Some(Ok(Message::Close(_))))), "{base}: {reply:?}");
    }
    assert_eq!(seen[0], seen[1], "left is etcd");
    two.server.shutdown().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcd")]
async fn plain_http_is_answered_as_by_a_real_etcd() {
    let two = two().await;
    let mut different = Vec::new();
    let paths = [
        "/health",
        "/health?serializable=true",
        "/health?exclude=NOSPACE&exclude=CORRUPT",
        "/livez",
        "/livez?verbose",
        "/livez?exclude=serializable_read&verbose",
        "/livez/serializable_read?verbose",
        "/livez/linearizable_read",
        "/readyz",
        "/readyz?verbose=1",
        "/readyz?verbose&exclude=non_learner&exclude=linearizable_read",
        "/readyz?verbose&exclude=",
        "/readyz/data_corruption",
        "/readyz/non_learner?verbose",
        "/readyz/linearizable_read?verbose",
        "/readyz/nothing",
        "/version",
        "/version/",
        "/debug/pprof/",
        "/debug/pprof/heap",
        "/",
        "/v2/keys",
        "/members",
    ];
    for path in paths {
        for method in ["GET", "POST", "PUT", "OPTIONS", "HEAD"] {
            different.extend(two.difference(method, path, "").await);
        }
    }
    // What a process tells of itself has other values, and the same names.
    let mut variables = Vec::new();
    for base in [&two.theirs, &two.ours] {
        let told = get(base, "/debug/vars").await;
        let all: Value = serde_json::from_str(&told.body).unwrap();
        let names: Vec<&String> = all.as_object().unwrap().keys().collect();
        let raft = &all["raft.status"];
        let id = raft["id"].as_str().unwrap();
        assert!(all["memstats"]["Sys"].as_u64().unwrap() > 1_000_000, "{all}");
        assert!(raft["progress"][id]["match"].as_u64().unwrap() > 0, "{raft}");
        assert_eq!(raft["lead"], id);
        let refused = seen(&post(base, "/debug/vars", "").await);
        let kind = told.headers["content-type"].clone();
        variables.push(format!(
            "{} {kind:?} {names:?} {} {refused}",
            told.status, raft["raftState"]
        ));
    }
    assert_eq!(variables[0], variables[1], "left is etcd");
    // Alarms.
    for (alarm, member) in [("NOSPACE", "1"), ("CORRUPT", "1")] {
        let body = json!({ "action": "ACTIVATE", "memberID": member, "alarm": alarm }).to_string();
        for base in [&two.theirs, &two.ours] {
            assert_eq!(post(base, "/v3/maintenance/alarm", &body).await.status, 200);
        }
        // Which of two alarms /health tells is chance in Go: with both, one is always left out.
        let some = if alarm == "NOSPACE" {
            ["/health", "/health?exclude=NOSPACE,CORRUPT"]
        } else {
            ["/health?exclude=NOSPACE", "/health?exclude=CORRUPT"]
        };
        for path in [
            some[0],
            some[1],
            "/health?exclude=NOSPACE&exclude=CORRUPT",
            "/livez?verbose",
            "/readyz?verbose",
            "/readyz",
            "/readyz?exclude=data_corruption",
            "/readyz/data_corruption",
        ] {
            let difference = two.difference("GET", path, "").await;
            different.extend(difference.map(|d| format!("under {alarm}: {d}")));
        }
    }
    assert!(different.is_empty(), "{}", different.join("\n"));
    two.server.shutdown().await;
}
