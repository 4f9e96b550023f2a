//! Every cost that a client chooses has a bound: depth, size, and products of lists.
mod long_lists;
mod unread;

use super::harness::{Answer, Cluster, JSON, PROTOBUF, User};
use super::*;
use futures::future::join_all;
use http::Method;
use keelson_machinery::codec;
use keelson_machinery::limits::{CAUSES_MAX, DEPTH_MAX, MAPS_MAX};

const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles";
const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings";
const THINGS: &str = "/apis/example.com/v1/namespaces/default/things";
/// Bytes that no error response has.
const REFUSAL_BYTES_MAX: usize = 2 << 20;

pub async fn metric(cluster: &Cluster, name: &str) -> usize {
    let page = cluster.admin().metrics().await;
    let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap().parse::<f64>().unwrap() as usize
}

/// The steps of work that the server has counted.
async fn steps(cluster: &Cluster) -> usize {
    metric(cluster, "keelson_apiserver_work_steps_total").await
}

fn role(name: &str, rules: Value) -> Value {
    json!({"metadata": {"name": name}, "rules": rules})
}

fn binding(name: &str, role: &str, subjects: Vec<Value>) -> Value {
    let role = json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": role});
    json!({"metadata": {"name": name}, "roleRef": role, "subjects": subjects})
}

/// A user who manages the namespace `default`, but may not escalate.
async fn manager(cluster: &Cluster, name: &str) -> User {
    let rules = json!([{
        "verbs": ["get", "list", "watch", "create", "update", "patch", "delete"],
        "apiGroups": ["", "apps", "rbac.authorization.k8s.io", "example.com"],
        "resources": ["*"],
    }]);
    cluster.admin().create(ROLES, role(name, rules)).await;
    let subject = json!({"kind": "User", "name": name});
    cluster
        .admin()
        .create(BINDINGS, binding(name, name, vec![subject]))
        .await;
    let user = cluster.user(name, &["system:authenticated"]);
    user.until_code(PODS, 200).await;
    user
}

#[track_caller]
fn assert_refused(answer: Answer, code: u16, words: &str) {
    assert!(answer.body.len() < REFUSAL_BYTES_MAX, "{} bytes", answer.body.len());
    answer.assert_refused(code, words);
}

async fn define_things(cluster: &Cluster, spec: Value) {
    let schema = json!({"type": "object", "properties": {"spec": spec}});
    definitions::define(&cluster.admin(), definition_of("Thing", "Namespaced", schema)).await;
}

fn thing(spec: Value) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "t"}, "spec": spec})
}

#[tokio::test]
async fn no_json_patch_nests_deeper_than_the_parser_reads() {
    let cluster = Cluster::start().await;
    let user = manager(&cluster, "m").await;
    user.create(CONFIG_MAPS, config_map("c", json!({}))).await;
    let below = |levels: usize| format!("/x{}", "/a".repeat(levels));
    let start = json!({"op": "add", "path": "/x", "value": {}});
    let copies = (0..14).map(|n| json!({"op": "copy", "from": "/x", "path": below(1 << n)}));
    let wrap = [
        json!({"op": "add", "path": "/y", "value": {}}),
        json!({"op": "move", "from": "/x", "path": "/y/a"}),
        json!({"op": "move", "from": "/y", "path": "/x"}),
    ];
    let nested = (0..100).fold(json!({}), |inner, _| json!({"a": inner}));
    let stack = |op: &str| {
        (0..50)
            .map(|n| json!({"op": op, "path": below(100 * n), "value": nested}))
            .collect()
    };
    let patches: [Vec<Value>; 4] = [
        copies.collect(),
        wrap.into_iter().cycle().take(9000).collect(),
        stack("add"),
        stack("replace"),
    ];
    for mut patch in patches {
        patch.insert(0, start.clone());
        let answer = user
            .patch(&format!("{CONFIG_MAPS}/c?dryRun=All"), "json", patch.into())
            .await;
        assert_refused(answer, 422, &format!("limit is {DEPTH_MAX} levels"));
    }
}

#[tokio::test]
async fn a_json_patch_cannot_multiply_maps_or_shift_a_list_without_end() {
    let cluster = Cluster::start().await;
    let user = manager(&cluster, "m").await;
    user.create(CONFIG_MAPS, config_map("c", json!({}))).await;
    let copy = json!({"op": "copy", "from": "/x", "path": "/x/-"});
    let shift = json!({"op": "move", "from": "/x/0", "path": "/x/1"});
    for (value, operation, count, words) in [
        (json!([{"a": 1}]), copy, 18, "JSON objects"),
        (json!(vec![0; 100_000]), shift, 9000, "steps for one patch"),
    ] {
        let mut patch = vec![operation; count];
        patch.insert(0, json!({"op": "add", "path": "/x", "value": value}));
        assert_refused(
            user.patch(&format!("{CONFIG_MAPS}/c"), "json", patch.into()).await,
            413,
            words,
        );
    }
}

#[tokio::test]
async fn the_lists_of_a_rule_are_not_multiplied() {
    let cluster = Cluster::start().await;
    let user = manager(&cluster, "m").await;
    let repeated = json!({
        "verbs": vec!["get"; 300], "apiGroups": vec![""; 300], "resources": vec!["pods"; 300], "resourceNames": vec!["x"; 300],
    });
    let names: Vec<String> = (0..3000).map(|i| format!("n{i}")).collect();
    let distinct =
        json!({"verbs": ["get", "list"], "apiGroups": ["", "apps"], "resources": names, "resourceNames": names});
    for (name, rule) in [("repeated", &repeated), ("distinct", &distinct)] {
        user.create(ROLES, role(name, json!([rule]))).await;
        let subjects = vec![json!({"kind": "User", "name": "other"}); 20_000];
        let bind = async || user.post(BINDINGS, binding(name, name, subjects.clone())).await.code == 201;
        harness::until("the role can be bound", bind).await;
    }
    let other = cluster.user("other", &["system:authenticated"]);
    let read = async || other.get("/api/v1/namespaces/default/n7/n9").await.code == 404;
    harness::until("the second binding applies", read).await;
    let before = steps(&cluster).await;
    assert_eq!(other.get("/api/v1/namespaces/default/secrets").await.code, 403);
    assert!(steps(&cluster).await - before < 100_000);
    let mut wider = distinct.clone();
    wider["verbs"] = json!(names);
    assert_refused(
        user.post(ROLES, role("wider", json!([wider]))).await,
        403,
        "not currently held",
    );
    assert!(steps(&cluster).await < 5_000_000);
}

#[tokio::test]
async fn a_long_strategic_merge_patch_takes_steps_by_its_length() {
    const COUNT: usize = 10_000;
    let cluster = Cluster::start().await;
    let user = manager(&cluster, "m").await;
    user.create(DEPLOYMENTS, deployment("d", 1)).await;
    let mut env: Vec<Value> = (0..COUNT).map(|i| json!({"name": format!("V{i}")})).collect();
    for _ in 0..2 {
        env.reverse();
        let container = json!({"name": "c", "env": env, "$setElementOrder/env": env});
        let patch = json!({"spec": {"template": {"spec": {"containers": [container]}}}});
        let before = steps(&cluster).await;
        let patched = user
            .patch(&format!("{DEPLOYMENTS}/d"), "strategic-merge", patch)
            .await
            .ok();
        assert!(patched["spec"]["template"]["spec"]["containers"][0]["env"] == json!(env));
        let taken = steps(&cluster).await - before;
        assert!((COUNT..200 * COUNT).contains(&taken), "{taken}");
    }
}

#[tokio::test]
async fn a_pod_of_empty_containers_is_refused_before_it_is_decoded() {
    let cluster = Cluster::start().await;
    let user = manager(&cluster, "m").await;
    let text = |count: usize| {
        format!(
            r#"{{"metadata":{{"name":"p"}},"spec":{{"containers":[{}{{}}]}}}}"#,
            "{},".repeat(count)
        )
    };
    // Field 2 of a Pod is its spec, here of 2^21 - 2 bytes, and field 2 of that a container.
    let raw = [vec![0x12, 0xfe, 0xff, 0x7f], [0x12, 0].repeat((1 << 20) - 1)].concat();
    let mut protobuf = Vec::new();
    codec::wrap_envelope("v1", "Pod", &raw, &mut protobuf);
    let json = text(900_000).into_bytes();
    let before = steps(&cluster).await;
    for (method, path, content, body) in [
        (Method::POST, "", JSON, &json),
        (Method::POST, "", "application/yaml", &json),
        (Method::POST, "", PROTOBUF, &protobuf),
        (Method::PUT, "/p", JSON, &json),
        (Method::PATCH, "/p", "application/merge-patch+json; of=yaml", &json),
        (
            Method::PATCH,
            "/p?fieldManager=m",
            "application/apply-patch+yaml",
            &json,
        ),
        (Method::DELETE, "/p", JSON, &json),
    ] {
        let headers = [("content-type", content), ("accept", JSON)];
        let answer = user
            .send(method, &format!("{PODS}{path}"), &headers, body.clone())
            .await;
        assert_refused(answer, 413, &format!("limit is {MAPS_MAX} JSON objects"));
    }
    assert!(steps(&cluster).await - before < 1000);
    let headers = [("content-type", JSON)];
    let answer = user.send(Method::POST, PODS, &headers, text(50_000).into_bytes()).await;
    assert_refused(answer, 413, "limit is 10000 containers");
    let answer = user.send(Method::POST, PODS, &headers, text(5000).into_bytes()).await;
    assert_eq!(
        answer.json()["details"]["causes"].as_array().unwrap().len(),
        CAUSES_MAX + 1
    );
    assert_refused(answer, 422, "further ones are not shown");
}

#[tokio::test]
async fn defaults_do_not_multiply_without_bound() {
    let cluster = Cluster::start().await;
    let user = manager(&cluster, "m").await;
    // Each level doubles the items.
    let doubling = (0..35).fold(json!({"type": "object"}), |inner, _| {
        json!({"type": "object", "properties": {"a": {"type": "array", "default": [{}, {}], "items": inner}}})
    });
    let wide = json!({"type": "object", "properties": {"text": {"type": "string", "default": "x".repeat(100_000)}}});
    let properties = json!({"doubling": doubling, "wide": {"type": "array", "items": wide}});
    define_things(&cluster, json!({"type": "object", "properties": properties})).await;
    assert_refused(
        user.post(THINGS, thing(json!({"doubling": {}}))).await,
        413,
        "defaults included",
    );
    let many = thing(json!({"wide": vec![json!({}); 50_000]}));
    assert_refused(user.post(THINGS, many).await, 413, "bytes of text");

    let amounts: serde_json::Map<_, _> = (0..1000).map(|i| (format!("example.com/r{i}"), json!("1"))).collect();
    let range = json!({"metadata": {"name": "l"}, "spec": {"limits": [{"type": "Container", "default": amounts}]}});
    user.create("/api/v1/namespaces/default/limitranges", range).await;
    let mut pod = pod("p", json!({}));
    pod["spec"]["containers"] = json!(vec![json!({"name": "c"}); 5000]);
    assert_refused(user.post(PODS, pod).await, 413, "defaults included");
}

#[tokio::test]
async fn a_selector_may_have_many_values_but_not_many_terms() {
    let cluster = Cluster::start().await;
    let user = manager(&cluster, "m").await;
    user.create(PODS, pod("p", json!({"a": "v77"}))).await;
    let list = |each: &str| (0..5000).map(|i| format!("{each}{i}")).collect::<Vec<_>>().join(",");
    for (operator, count) in [("in", 1), ("notin", 0)] {
        let found = user
            .get(&format!("{PODS}?labelSelector=a+{operator}+({})", list("v")))
            .await
            .ok();
        assert_eq!(found["items"].as_array().unwrap().len(), count);
    }
    assert_refused(
        user.get(&format!("{PODS}?labelSelector={}", list("!k"))).await,
        400,
        "terms",
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn costly_requests_end_with_their_client_and_keep_nobody_else_waiting() {
    const FLOOD: usize = 100;
    let cluster = Cluster::start().await;
    let (noisy, quiet) = (manager(&cluster, "noisy").await, manager(&cluster, "quiet").await);
    // Each item is checked against each of these, which takes minutes.
    let items = json!({"type": "integer", "allOf": vec![json!({"minimum": 0}); 20_000]});
    define_things(&cluster, json!({"type": "array", "items": items})).await;
    let costly = thing(json!(vec![1; 100_000]));
    let late = noisy.post(&format!("{THINGS}?timeout=1s"), costly.clone()).await;
    assert_refused(late, 504, "did not complete within requested timeout");

    let heavy = async || metric(&cluster, "keelson_apiserver_heavy_requests_total").await;
    let (before, body) = (heavy().await, costly.to_string().into_bytes());
    let flood = tokio::spawn(async move {
        let send = |_| noisy.send(Method::POST, THINGS, &[("content-type", JSON)], body.clone());
        join_all((0..FLOOD).map(send)).await;
    });
    harness::until("all have arrived", async || heavy().await >= before + FLOOD).await;
    for (name, bytes) in [("small", 10), ("large", 500_000)] {
        quiet
            .create(CONFIG_MAPS, config_map(name, json!({"a": "x".repeat(bytes)})))
            .await;
    }
    assert_eq!(quiet.get("/readyz").await.code, 200);
    let threads = async || metric(&cluster, "keelson_apiserver_heavy_threads").await;
    harness::until("one computes", async || (1..=2).contains(&threads().await)).await;
    assert!(!flood.is_finished());
    flood.abort();
    harness::until("the work ends", async || threads().await == 0).await;
}

#[tokio::test]
async fn the_accounts_of_a_namespace_share_a_limit_on_watches() {
    const WATCHES_MAX: usize = 10_000;
    const PER_NODE: usize = 32;
    let cluster = Cluster::start().await;
    let admin = cluster.admin();
    let rules = json!([{"verbs": ["watch"], "apiGroups": [""], "resources": ["configmaps"]}]);
    admin.create(ROLES, role("r", rules)).await;
    let everybody = json!({"kind": "Group", "name": "watchers"});
    admin.create(BINDINGS, binding("r", "r", vec![everybody])).await;
    let [first, second, other] = ["a:first", "a:second", "b:first"]
        .map(|name| cluster.user(&format!("system:serviceaccount:{name}"), &["watchers"]));
    let (path, brief) = (
        format!("{CONFIG_MAPS}?watch=1"),
        format!("{CONFIG_MAPS}?watch=1&timeoutSeconds=1"),
    );
    other.until_code(&brief, 200).await;

    let mut open = Vec::new();
    for _ in 0..WATCHES_MAX {
        open.push(first.watch(&path).await);
    }
    assert_refused(second.get(&brief).await, 429, "too many watches: limit is 10000");
    assert_eq!(other.get(&brief).await.code, 200);
    open.pop();
    open.push(second.watch(&path).await);

    admin.create("/api/v1/nodes", json!({"metadata": {"name": "n"}})).await;
    first.until_code(&brief, 200).await;
    for _ in 0..PER_NODE {
        open.push(first.watch(&path).await);
    }
    assert_refused(first.get(&brief).await, 429, "limit is 10032");
}
