//! Responses that a client does not read count against its tenant, in every form and over every protocol.

use super::super::harness::{Store, TABLE, in_time, until, write};
use super::super::tls::connect;
use super::*;
use http::{Request, Response};
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use keelson_api_common::limits::{TENANT_UNSENT_BYTES_FOR_ANY_REQUEST_MAX, TENANT_UNSENT_BYTES_MAX};
use keelson_apiserver::Console;
use keelson_client::Body;
use keelson_client::transport::full;
use tokio::task::JoinSet;

const OBJECT_BYTES: usize = 1_000_000;
const LARGE: &str = "/api/v1/namespaces/default/configmaps/large0";
const WEBSOCKET_HEADERS: [(&str, &str); 4] = [
    ("connection", "upgrade"),
    ("upgrade", "websocket"),
    ("sec-websocket-version", "13"),
    ("sec-websocket-key", "AAAAAAAAAAAAAAAAAAAAAA=="),
];

/// A user who reads only the heads of responses. Dropping it closes its connections.
struct StalledClient<'a> {
    cluster: &'a Cluster,
    token: &'static str,
    /// Without it, each request has an HTTP/1.1 connection of its own.
    http2: Option<http2::SendRequest<Body>>,
    responses: Vec<Response<Incoming>>,
    connections: JoinSet<hyper::Result<()>>,
}

impl<'a> StalledClient<'a> {
    fn over_http1(cluster: &'a Cluster, token: &'static str) -> Self {
        StalledClient {
            cluster,
            token,
            http2: None,
            responses: Vec::new(),
            connections: JoinSet::new(),
        }
    }

    async fn over_http2(cluster: &'a Cluster, token: &'static str) -> Self {
        let io = TokioIo::new(connect(cluster, "", "h2").await);
        let mut builder = http2::Builder::new(TokioExecutor::new());
        let (sender, connection) = builder.initial_stream_window_size(1).handshake(io).await.unwrap();
        let mut client = Self::over_http1(cluster, token);
        client.connections.spawn(connection);
        client.http2 = Some(sender);
        client
    }

    /// Sends a request, and returns the status of its response. A PATCH changes nothing.
    async fn send(&mut self, method: Method, path: &str, headers: &[(&str, &str)]) -> u16 {
        let body = full(if method == Method::PATCH { "{}" } else { "" });
        let mut request = Request::builder()
            .method(method)
            .uri(format!("https://localhost{path}"))
            .header("authorization", format!("Bearer {}", self.token))
            .header("content-type", "application/merge-patch+json");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(body).unwrap();
        let response = if let Some(sender) = &mut self.http2 {
            in_time(sender.send_request(request)).await.unwrap()
        } else {
            let io = TokioIo::new(connect(self.cluster, "", "http/1.1").await);
            let (mut sender, connection) = http1::handshake(io).await.unwrap();
            self.connections.spawn(connection.with_upgrades());
            in_time(sender.send_request(request)).await.unwrap()
        };
        let status = response.status().as_u16();
        self.responses.push(response);
        status
    }

    async fn repeat_until_refused(&mut self, method: Method, path: &str, headers: &[(&str, &str)], count_max: usize) {
        for _ in 0..count_max {
            match self.send(method.clone(), path, headers).await {
                101 | 200 => {}
                status => return assert_eq!(status, 429, "{path} {headers:?}"),
            }
        }
        panic!("{count_max} unread responses are not charged: {path} {headers:?}");
    }
}

/// Starts a cluster with the users `noisy` and `quiet`, the nodes `first` and `second`, and large ConfigMaps. Returns its
/// revision too.
async fn start(object_count: usize) -> (Cluster, String) {
    let directory = tempfile::tempdir().unwrap();
    let users =
        "noisy,noisy,1\nquiet,quiet,2\nfirst,system:node:a,3,system:nodes\nsecond,system:node:b,4,system:nodes\n";
    let tokens = write(directory.path(), "tokens.csv", users);
    let cluster = Cluster::start_with(directory, Store::Embedded, |options| {
        options.token_file = Some(tokens);
        options.console = Some(Console {
            oidc_issuer: None,
            oidc_client_secret_file: None,
            oidc_scopes: None,
        });
        // Unread lists hold seats too, and the 429 for those would hide a missing limit.
        options.limits.priority_and_fairness = false;
    })
    .await;
    manager(&cluster, "noisy").await;
    manager(&cluster, "quiet").await;
    let admin = cluster.admin();
    for number in 0..object_count {
        let large = config_map(&format!("large{number}"), json!({"a": "x".repeat(OBJECT_BYTES)}));
        admin.create(CONFIG_MAPS, large).await;
    }
    let small = admin.create(CONFIG_MAPS, config_map("small", json!({}))).await;
    (cluster, small["metadata"]["resourceVersion"].as_str().unwrap().into())
}

async fn status_of(cluster: &Cluster, token: &'static str, path: &str) -> u16 {
    let mut client = StalledClient::over_http1(cluster, token);
    client.send(Method::GET, path, &[("accept", PROTOBUF)]).await
}

/// Checks the small reads of a refused tenant, that it delays no other, and that it has room again when its client has left.
async fn assert_costs_only_its_tenant(client: StalledClient<'_>, small_read_status: u16) {
    let cluster = client.cluster;
    let small_read = status_of(cluster, "noisy", &format!("{CONFIG_MAPS}/small")).await;
    assert_eq!(small_read, small_read_status);
    assert_eq!(status_of(cluster, "quiet", LARGE).await, 200);
    drop(client);
    until("the tenant has room again", async || {
        status_of(cluster, "noisy", LARGE).await == 200
    })
    .await;
}

#[tokio::test]
async fn unread_responses_of_every_form_use_up_only_their_tenants_share() {
    let (cluster, revision) = start(3).await;
    let at_revision = format!("?resourceVersion={revision}&resourceVersionMatch=Exact");
    let cases = [
        ("", PROTOBUF),
        ("?watch=true", PROTOBUF),
        ("?pretty=true", JSON),
        ("?includeObject=Object", TABLE),
        ("/large0", PROTOBUF),
        ("/large0?resourceVersion=0", PROTOBUF),
        (&at_revision, PROTOBUF),
    ];
    for (suffix, accept) in cases {
        let mut client = StalledClient::over_http2(&cluster, "noisy").await;
        let path = format!("{CONFIG_MAPS}{suffix}");
        // A list from the store holds a copy of all its objects.
        let held_bytes = OBJECT_BYTES * if suffix == at_revision { 2 } else { 1 };
        let count_max = TENANT_UNSENT_BYTES_MAX / held_bytes + 8;
        client
            .repeat_until_refused(Method::GET, &path, &[("accept", accept)], count_max)
            .await;
        assert_costs_only_its_tenant(client, 200).await;
    }
}

#[tokio::test]
async fn unread_watches_count_over_http1_and_websockets() {
    // The kernel's buffers take the first few objects.
    let (cluster, _) = start(16).await;
    for upgrade in [&[][..], &WEBSOCKET_HEADERS] {
        let mut client = StalledClient::over_http1(&cluster, "noisy");
        let headers = [&[("accept", PROTOBUF)], upgrade].concat();
        let path = format!("{CONFIG_MAPS}?watch=true");
        // A WebSocket is closed after ten seconds without progress, so most of the share is used up beforehand.
        let mut other_client = StalledClient::over_http2(&cluster, "noisy").await;
        for _ in 0..TENANT_UNSENT_BYTES_MAX / OBJECT_BYTES - 3 {
            assert_eq!(other_client.send(Method::GET, LARGE, &headers[..1]).await, 200);
        }
        client.repeat_until_refused(Method::GET, &path, &headers, 40).await;
        drop(other_client);
        assert_costs_only_its_tenant(client, 200).await;
    }
}

#[tokio::test]
async fn unread_responses_to_writes_count_too() {
    const MEDIUM_BYTES: usize = 60_000;
    let (cluster, _) = start(1).await;
    let medium = config_map("medium", json!({"a": "x".repeat(MEDIUM_BYTES)}));
    cluster.admin().create(CONFIG_MAPS, medium).await;
    let mut client = StalledClient::over_http2(&cluster, "noisy").await;
    let headers = [("accept", PROTOBUF)];
    client
        .repeat_until_refused(Method::GET, CONFIG_MAPS, &headers, 100)
        .await;
    let path = format!("{CONFIG_MAPS}/medium");
    assert_eq!(client.send(Method::PATCH, &path, &headers).await, 200);
    let count_max = (TENANT_UNSENT_BYTES_FOR_ANY_REQUEST_MAX - TENANT_UNSENT_BYTES_MAX) / MEDIUM_BYTES + 8;
    client
        .repeat_until_refused(Method::PATCH, &path, &headers, count_max)
        .await;
    assert_costs_only_its_tenant(client, 429).await;
}

/// Sends GETs over new connections until a response has no body. Returns that response, and the clients.
async fn send_until_without_body<'a>(
    cluster: &'a Cluster,
    token: &'static str,
    path: &str,
) -> (Response<Incoming>, Vec<StalledClient<'a>>) {
    const REQUESTS_PER_CONNECTION: usize = 200;
    const RESPONSE_BYTES_MIN: usize = 4 << 10;
    let mut clients = Vec::new();
    for _ in 0..=TENANT_UNSENT_BYTES_FOR_ANY_REQUEST_MAX / RESPONSE_BYTES_MIN / REQUESTS_PER_CONNECTION {
        let mut client = StalledClient::over_http2(cluster, token).await;
        let send = |_| {
            let request = Request::get(format!("https://localhost{path}")).header("accept", PROTOBUF);
            let request = request.header("authorization", format!("Bearer {token}"));
            client
                .http2
                .as_mut()
                .unwrap()
                .send_request(request.body(full("")).unwrap())
        };
        // Sent one by one, they would outlast the 90 seconds after which the server closes an idle connection.
        let responses = in_time(join_all((0..REQUESTS_PER_CONNECTION).map(send))).await;
        client.responses.extend(responses.into_iter().map(Result::unwrap));
        let without_body = client.responses.pop_if(|response| response.body().is_end_stream());
        clients.push(client);
        if let Some(response) = without_body {
            return (response, clients);
        }
    }
    panic!("unread responses to {token:?} are not charged");
}

#[tokio::test(flavor = "multi_thread")]
async fn small_responses_and_refusals_count_too() {
    let (cluster, _) = start(0).await;
    let small = config_map("7000", json!({"a": "x".repeat(7000)}));
    cluster.admin().create(CONFIG_MAPS, small).await;
    let path = format!("{CONFIG_MAPS}/7000");
    let cases = [
        ("noisy", &*path, 429),
        ("not a token", &*path, 401),
        ("noisy", "/livez", 200),
        ("not a token", "/console/licenses.txt", 429),
    ];
    for (token, flooded_path, last_status) in cases {
        let (last_response, clients) = send_until_without_body(&cluster, token, flooded_path).await;
        assert_eq!(last_response.status(), last_status);
        let warning = last_response.headers()["warning"].to_str().unwrap();
        assert!(warning.contains("too many unread responses"), "{warning}");
        assert_eq!(status_of(&cluster, "quiet", &path).await, 200);
        drop(clients);
        until("the tenant has room again", async || {
            status_of(&cluster, "noisy", &path).await == 200 && status_of(&cluster, "", "/console/").await == 200
        })
        .await;
    }
}

#[tokio::test]
async fn a_watch_that_falls_far_behind_large_writes_expires() {
    let (cluster, revision) = start(1).await;
    let user = cluster.user("noisy", &["system:authenticated"]);
    let mut watch = user
        .watch(&format!("{CONFIG_MAPS}?watch=true&resourceVersion={revision}"))
        .await;
    let admin = cluster.admin();
    let headers = [("accept", PROTOBUF), ("content-type", "application/merge-patch+json")];
    for version in 0..60 {
        let patch = json!({"data": {"version": version.to_string()}}).to_string();
        assert_eq!(admin.send(Method::PATCH, LARGE, &headers, patch.into()).await.code, 200);
    }
    // A consistent list waits until the cache has seen the writes.
    admin.get_as(CONFIG_MAPS, PROTOBUF).await;
    assert_eq!(watch.next().await["object"]["code"], 410);
}

#[tokio::test]
async fn a_node_is_charged_for_the_users_that_it_acts_as() {
    let (cluster, _) = start(1).await;
    let rbac = "/apis/rbac.authorization.k8s.io/v1";
    let rule = json!({"apiGroups": [""], "resources": ["users"], "verbs": ["impersonate"]});
    let admin = cluster.admin();
    admin
        .create(&format!("{rbac}/clusterroles"), role("a", json!([rule])))
        .await;
    let binding = json!({"metadata": {"name": "a"}, "roleRef": {"kind": "ClusterRole", "name": "a"},
        "subjects": [{"kind": "Group", "name": "system:nodes"}]});
    admin.create(&format!("{rbac}/clusterrolebindings"), binding).await;
    let headers = [("accept", PROTOBUF), ("impersonate-user", "quiet")];
    let read_as = async |node| {
        StalledClient::over_http1(&cluster, node)
            .send(Method::GET, LARGE, &headers)
            .await
    };
    until("nodes may impersonate", async || read_as("first").await == 200).await;

    let mut client = StalledClient::over_http2(&cluster, "first").await;
    let count_max = TENANT_UNSENT_BYTES_MAX / OBJECT_BYTES + 8;
    client
        .repeat_until_refused(Method::GET, LARGE, &headers, count_max)
        .await;
    assert_eq!(read_as("second").await, 200);
}
