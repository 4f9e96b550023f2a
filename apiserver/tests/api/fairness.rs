//! Priority and fairness. A request holds its seat for as long as the test withholds its body.
use super::harness::{Cluster, JSON, Store, User, until};
use super::*;
use bytes::Bytes;
use futures::FutureExt;
use http::{Request, Response};
use http_body_util::{BodyExt, StreamBody};
use keelson_client::Body;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

const SCHEMAS: &str = "/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas";
const LEVELS: &str = "/apis/flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations";
const DEBUG: &str = "/debug/api_priority_and_fairness";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";

async fn metric(c: &Cluster, name: &str, labels: &str) -> usize {
    let page = c.admin().metrics().await;
    let name = format!("apiserver_flowcontrol_{name}{{");
    let lines = page
        .lines()
        .filter(|line| line.starts_with(&name) && line.contains(labels));
    lines
        .map(|line| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap())
        .sum()
}

async fn reaches(c: &Cluster, name: &str, labels: &str, value: usize) {
    until(&format!("{name} {labels} = {value}"), async || {
        metric(c, name, labels).await == value
    })
    .await;
}

/// A write whose body arrives when the sender is dropped.
fn hang(user: &User) -> (oneshot::Sender<()>, JoinHandle<Response<Body>>) {
    let (release, released) = oneshot::channel();
    let body = released.map(|_| Ok(hyper::body::Frame::data(Bytes::from_static(b"{}"))));
    let request = Request::post("/apis/authentication.k8s.io/v1/selfsubjectreviews").header("content-type", JSON);
    let (user, request) = (
        user.clone(),
        request.body(StreamBody::new(body.into_stream()).boxed()).unwrap(),
    );
    (
        release,
        tokio::spawn(async move { user.0.send(request).await.unwrap() }),
    )
}

/// Creates eight ConfigMaps of `bytes` each.
async fn store_eight(admin: &User, bytes: usize) {
    for n in 0..8 {
        let object = config_map(&format!("c{n}"), json!({"a": "x".repeat(bytes)}));
        admin.create(CONFIG_MAPS, object).await;
    }
}

/// The body of a list of ConfigMaps, of which nothing is read yet.
async fn unread_list(user: &User) -> Body {
    let request = Request::get(CONFIG_MAPS).header("accept", harness::PROTOBUF);
    let response = user.0.send(request.body(Body::default()).unwrap()).await;
    response.unwrap().into_body()
}

async fn with_seats(seats: usize) -> Cluster {
    Cluster::start_with(tempfile::tempdir().unwrap(), Store::Embedded, |options| {
        (options.limits.reads_in_flight, options.limits.writes_in_flight) = (seats, 0);
        options.limits.request_timeout = Duration::from_secs(600);
    })
    .await
}

/// Gives the group `tenants` a level with one share. The schema dangles until the level exists.
async fn add_tenants(c: &Cluster, borrowing: u32, response: Value) {
    let admin = c.admin();
    let mut spec = admin.get(&format!("{SCHEMAS}/global-default")).await.ok()["spec"].take();
    spec["matchingPrecedence"] = 1000.into();
    spec["priorityLevelConfiguration"]["name"] = "tenants".into();
    spec["rules"][0]["subjects"] = json!([{"kind": "Group", "group": {"name": "tenants"}}]);
    let limited = json!({"nominalConcurrencyShares": 1, "borrowingLimitPercent": borrowing, "limitResponse": response});
    for (path, spec, dangling, level) in [
        (SCHEMAS, spec, "True", "global-default"),
        (
            LEVELS,
            json!({"type": "Limited", "limited": limited}),
            "False",
            "tenants",
        ),
    ] {
        admin
            .create(path, json!({"metadata": {"name": "tenants"}, "spec": spec}))
            .await;
        let schema = format!("{SCHEMAS}/tenants");
        until("Dangling", async || {
            admin.get(&schema).await.ok()["status"]["conditions"][0]["status"] == dangling
        })
        .await;
        assert_class(c, &c.user("a", &["tenants"]), "/version", level, level).await;
    }
}

async fn assert_class(c: &Cluster, user: &User, path: &str, schema: &str, level: &str) {
    let headers = user.get(path).await.headers;
    for (header, all, name) in [("flowschema", SCHEMAS, schema), ("prioritylevel", LEVELS, level)] {
        let object = c.admin().get(&format!("{all}/{name}")).await.ok();
        let uid = headers[format!("x-kubernetes-pf-{header}-uid")].to_str().unwrap();
        assert_eq!(object["metadata"]["uid"], uid, "{path}: {name}");
    }
}

/// The default objects, to be compared with those of kube-apiserver.
pub async fn defaults(admin: &User) -> Vec<Value> {
    let mut all = Vec::new();
    for path in [LEVELS, SCHEMAS] {
        for object in admin.get(path).await.ok()["items"].as_array().unwrap() {
            all.push(json!([
                object["metadata"]["name"],
                object["metadata"]["annotations"],
                object["spec"]
            ]));
        }
    }
    all
}

#[tokio::test]
async fn components_fall_into_their_levels() {
    let c = Cluster::start().await;
    let account = |namespace| {
        c.user(
            &format!("system:serviceaccount:{namespace}:a"),
            &["system:serviceaccounts"],
        )
    };
    let (scheduler, lease) = (c.user("system:kube-scheduler", &[]), format!("{LEASES}/a"));
    for (user, path, schema, level) in [
        (c.admin(), PODS, "exempt", "exempt"),
        (c.user("jane", &[]), "/readyz/ping", "probes", "exempt"),
        (c.user("jane", &[]), "/readyzz", "global-default", "global-default"),
        (c.node("a"), &lease, "system-node-high", "node-high"),
        (c.node("a"), "/api/v1/nodes/a/status", "system-node-high", "node-high"),
        (c.node("a"), PODS, "system-nodes", "system"),
        (scheduler.clone(), &lease, "system-leader-election", "leader-election"),
        (scheduler, LEASES, "kube-scheduler", "workload-high"),
        (
            account("kube-system"),
            PODS,
            "kube-system-service-accounts",
            "workload-high",
        ),
        (account("kube-system2"), PODS, "service-accounts", "workload-low"),
    ] {
        assert_class(&c, &user, path, schema, level).await;
    }
    assert_eq!(metric(&c, "nominal_limit_seats", "global-default").await, 49);
    assert_eq!(c.admin().get("/version?timeout=soon").await.code, 400);
}

#[tokio::test]
async fn defaults_come_back_unless_the_operator_takes_them_over() {
    let c = Cluster::start().await;
    let (admin, path) = (c.admin(), |name: &str| format!("{SCHEMAS}/{name}"));
    let change = async |name: &str, automatic: &str| {
        let metadata = json!({"annotations": {"apf.kubernetes.io/autoupdate-spec": automatic}});
        admin
            .patch(
                &path(name),
                "merge",
                json!({"metadata": metadata, "spec": {"matchingPrecedence": 7}}),
            )
            .await
    };
    let precedence = async |name: &str| admin.get(&path(name)).await.json()["spec"]["matchingPrecedence"].clone();
    let (_, message) = change("catch-all", "false").await.err();
    assert!(message.ends_with("spec of 'catch-all' must equal the fixed value"));
    change("system-nodes", "false").await.ok();
    change("probes", "true").await.ok();
    admin.delete(&path("exempt")).await.ok();
    until("restored", async || {
        precedence("probes").await == 2 && precedence("exempt").await == 1
    })
    .await;
    assert_eq!(precedence("system-nodes").await, 7);
}

#[tokio::test]
async fn hanging_requests_delay_and_overflow_only_their_own_flow() {
    let c = with_seats(10).await;
    let queuing = json!({"queues": 512, "handSize": 2, "queueLengthLimit": 2});
    add_tenants(&c, 0, json!({"type": "Queue", "queuing": queuing})).await;
    let (greedy, modest) = (c.user("greedy", &["tenants"]), c.user("modest", &["tenants"]));
    let mut hanging = vec![hang(&greedy)];
    reaches(&c, "current_executing_seats", "tenants", 1).await;
    assert_eq!(greedy.get("/version?timeout=40ms").await.code, 429);
    hanging.extend((0..4).map(|_| hang(&greedy)));
    reaches(&c, "current_inqueue_requests", "tenants", 4).await;
    let refused = greedy.get("/version").await;
    assert!(refused.code == 429 && refused.headers.contains_key("retry-after"));

    let overtaking = modest.get("/version").await;
    assert!(overtaking.code == 200 && overtaking.headers.contains_key("server-timing"));
    assert_eq!(metric(&c, "current_inqueue_requests", "tenants").await, 4);
    for (page, rows) in [("dump_priority_levels", 1), ("dump_queues", 2), ("dump_requests", 5)] {
        let answer = c.admin().get(&format!("{DEBUG}/{page}")).await;
        let page = answer.text();
        assert_eq!(page.matches("\ntenants,").count(), rows, "{page}");
    }

    hanging.pop().unwrap().1.abort();
    for reason in ["time-out", "queue-full", "cancelled"] {
        reaches(&c, "rejected_requests_total", reason, 1).await;
    }
    for request in Vec::from_iter(hanging.into_iter().map(|(_, request)| request)) {
        assert_eq!(request.await.unwrap().status(), 201);
    }
    assert_eq!(metric(&c, "current_executing_seats", "tenants").await, 0);
}

/// With more than two threads, concurrent writes leave the task of their connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn reset_writes_of_one_connection_free_their_seats() {
    use hyper_util::rt::{TokioExecutor, TokioIo};
    const WRITES: usize = 4;
    let cluster = with_seats(200).await;
    let stream = TokioIo::new(super::tls::connect(&cluster, "admin", "h2").await);
    let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), stream);
    let (mut sender, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    for _ in 0..2 {
        let mut resets = Vec::new();
        for _ in 0..WRITES {
            // A body that fails makes the client reset its stream.
            let (reset, is_reset) = oneshot::channel::<hyper::body::Frame<Bytes>>();
            let request = Request::post("https://localhost/apis/authentication.k8s.io/v1/selfsubjectreviews")
                .header("content-type", JSON)
                .header("impersonate-user", "jane")
                .body(StreamBody::new(is_reset.into_stream()));
            tokio::spawn(sender.send_request(request.unwrap()));
            resets.push(reset);
        }
        reaches(&cluster, "current_executing_seats", "global-default", WRITES).await;
        drop(resets);
        reaches(&cluster, "current_executing_seats", "global-default", 0).await;
    }
}

#[tokio::test]
async fn a_level_borrows_up_to_its_limit_and_gives_back() {
    let c = with_seats(200).await;
    add_tenants(&c, 300, json!({"type": "Queue", "queuing": {}})).await;
    let hanging: Vec<_> = (0..10).map(|_| hang(&c.user("a", &["tenants"]))).collect();
    reaches(&c, "current_executing_seats", "tenants", 4).await;
    drop(hanging);
    reaches(&c, "current_limit_seats", "tenants", 1).await;
}

#[tokio::test]
async fn the_series_of_a_schema_go_with_it() {
    let cluster = with_seats(200).await;
    let admin = cluster.admin();
    add_tenants(&cluster, 0, json!({"type": "Reject"})).await;
    cluster.user("a", &["tenants"]).get("/version").await.ok();
    let has_series = async || admin.metrics().await.contains(r#"flow_schema="tenants""#);
    assert!(has_series().await);
    admin
        .delete("/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas/tenants")
        .await
        .ok();
    until("the series are gone", async || !has_series().await).await;
}

#[tokio::test]
async fn requests_are_rejected_at_once_without_queues_or_without_fairness() {
    for is_fair in [true, false] {
        let c = Cluster::start_with(tempfile::tempdir().unwrap(), Store::Embedded, |options| {
            (options.limits.reads_in_flight, options.limits.writes_in_flight) = (1, 1);
            options.limits.priority_and_fairness = is_fair;
        })
        .await;
        if is_fair {
            add_tenants(&c, 0, json!({"type": "Reject"})).await;
        }
        let user = c.user("a", &["tenants"]);
        let ((_first, first), (_second, second)) = (hang(&user), hang(&user));
        let refused = futures::future::select(first, second).await.factor_first().0.unwrap();
        assert_eq!(refused.status(), 429);
        assert_eq!(
            refused.headers().contains_key("x-kubernetes-pf-flowschema-uid"),
            is_fair
        );
    }
}

#[tokio::test]
async fn a_heartbeat_overtakes_two_hundred_lists() {
    let c = with_seats(600).await;
    let (admin, reader) = (c.admin(), c.user("reader", &[]));
    store_eight(&admin, 45_000).await;
    let binding = json!({"metadata": {"name": "reader"}, "subjects": [{"kind": "User", "name": "reader"}],
        "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"}});
    admin
        .create("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding)
        .await;
    assert!(reader.get_as(CONFIG_MAPS, harness::TABLE).await.ok()["rows"][7].is_object());

    // A watch has seats by its size, and only until its initial events are sent.
    let mut watch = reader.watch(&format!("{CONFIG_MAPS}?watch=1")).await;
    assert_eq!(metric(&c, "current_executing_seats", "global-default").await, 4);
    for _ in 0..8 {
        watch.next().await;
    }
    assert_eq!(metric(&c, "current_executing_seats", "global-default").await, 0);

    // The lists keep their seats until they are read.
    let read = tokio_util::sync::CancellationToken::new();
    let mut lists = tokio::task::JoinSet::new();
    for _ in 0..200 {
        let (reader, read) = (reader.clone(), read.clone());
        lists.spawn(async move {
            let list = unread_list(&reader).await;
            read.cancelled().await;
            list.collect().await.unwrap().to_bytes().len()
        });
    }
    until("queued lists", async || {
        metric(&c, "current_inqueue_requests", "global-default").await >= 90
    })
    .await;
    let heartbeat = c.node("a").post(LEASES, json!({"metadata": {"name": "a"}})).await;
    assert!(heartbeat.code == 201 && !heartbeat.headers.contains_key("server-timing"));
    read.cancel();
    assert!(lists.join_all().await.iter().all(|bytes| *bytes > 8 * 45_000));
}

#[tokio::test]
async fn other_tasks_run_between_the_pieces_of_exempt_lists() {
    let c = Cluster::start().await;
    store_eight(&c.admin(), 70_000).await;
    let mut bodies = Vec::new();
    for _ in 0..20 {
        bodies.push(unread_list(&c.admin()).await);
    }
    let lists: Vec<_> = bodies.into_iter().map(|body| tokio::spawn(body.collect())).collect();
    // The runtime has one thread. Without turns, all lists would end within one round.
    let mut rounds = 0;
    while !lists.iter().all(JoinHandle::is_finished) {
        tokio::task::yield_now().await;
        rounds += 1;
    }
    assert!(rounds >= 20, "{rounds}");
}

#[tokio::test]
async fn the_accounts_of_one_namespace_cannot_take_a_level_from_others() {
    const ACCOUNTS: usize = 300;
    let cluster = with_seats(60).await;
    let account = |name: String| cluster.user(&format!("system:serviceaccount:{name}"), &["system:serviceaccounts"]);
    let hanging = Vec::from_iter((0..ACCOUNTS).map(|number| hang(&account(format!("noisy:a{number}")))));
    until("every request runs or waits", async || {
        let waiting = metric(&cluster, "current_inqueue_requests", "workload-low").await;
        waiting + metric(&cluster, "current_executing_requests", "workload-low").await == ACCOUNTS
    })
    .await;

    let quiet = account("quiet:a".into());
    for _ in 0..5 {
        let (release, response) = hang(&quiet);
        drop(release);
        assert_eq!(harness::in_time(response).await.unwrap().status(), 201);
    }
    let seats = metric(&cluster, "current_executing_seats", "workload-low").await;
    assert!(seats <= 60, "one tenant has {seats} seats");
    drop(hanging);
}

#[tokio::test]
async fn a_kubelet_that_resumes_more_watches_than_its_queues_hold_has_none_refused() {
    let cluster = with_seats(1).await;
    let node = cluster.node("n1");
    let (release, _response) = hang(&node);
    reaches(&cluster, "current_executing_requests", "\"system\"", 1).await;
    let watches = (0..500).map(|_| node.watch("/apis/storage.k8s.io/v1/csidrivers?watch=true"));
    let release_after_they_have_arrived = async {
        // The level may have borrowed a second seat, and then no watch has to queue.
        until("a watch is queued or has started", async || {
            metric(&cluster, "current_inqueue_requests", "\"system\"").await > 0
                || metric(&cluster, "dispatched_requests_total", "\"system\"").await > 1
        })
        .await;
        drop(release);
    };
    tokio::join!(futures::future::join_all(watches), release_after_they_have_arrived);
    assert_eq!(metric(&cluster, "rejected_requests_total", "\"system\"").await, 0);
}
