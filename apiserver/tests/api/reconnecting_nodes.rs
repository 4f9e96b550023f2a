//! After the start of a large cluster's server, the connections of nodes wait until the components have their pods.
use super::harness::{Cluster, User, Watch, in_time, protobuf, until};
use super::quiet_nodes::issue_certificate;
use super::*;
use futures::StreamExt;
use keelson_apiserver::Server;
use keelson_client::config::Source;
use keelson_client::net::NetTransport;
use keelson_client::{Config, Connection};
use std::sync::Arc;
use tokio::task::JoinHandle;

/// The number of nodes' connections that the server reads without waiting.
const PROMPT_CONNECTIONS: usize = 100;
/// The smallest number of pods whose list the server counts as long.
const POD_COUNT: usize = 10_001;
const POD_LIST: &str = "/api/v1/pods?watch=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan\
    &allowWatchBookmarks=true&keelson.io/fields=metadata";

async fn store_pod(cluster: &Cluster, name: &str, node: &str) {
    let pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"nodeName": node},
    });
    let key = format!("/registry/pods/default/{name}");
    let value = protobuf(&pod).into();
    cluster.storage().put(key.as_bytes(), value, 0, 0).await.unwrap();
}

/// Returns the settings of a node's connection to `server`.
fn node_connection(cluster: &Cluster, server: &Server, node: &str) -> Connection {
    let mut config = Config::new(format!("https://{}", server.local_addr()));
    config.ca = Some(Source::File(cluster.dir.path().join("ca.pem")));
    config.auth = issue_certificate(cluster, &format!("system:node:{node}"), "system:nodes");
    config.into()
}

/// Sends a request on a new connection. The task returns the status code.
fn request_version(connection: Connection) -> JoinHandle<u16> {
    let user = User(Arc::new(NetTransport::for_connection(connection).unwrap()));
    tokio::spawn(async move { user.get("/version").await.code })
}

async fn assert_served(request: JoinHandle<u16>) {
    assert_eq!(in_time(request).await.unwrap(), 200);
}

/// Opens a component's first list of all pods. It counts as being sent until it is read or dropped.
async fn begin_long_list(server: &Server) -> Watch {
    let lister = User(server.transport("lister", &["system:masters"]));
    lister.watch(POD_LIST).await
}

async fn waiting_connections(administrator: &User) -> usize {
    let page = administrator.metrics().await;
    let sample = page
        .lines()
        .find_map(|line| line.strip_prefix("keelson_apiserver_waiting_connections "));
    sample.unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_connections_of_nodes_wait_for_the_first_list_of_pods_unless_their_own_pods_change() {
    let cluster = Cluster::start().await;
    futures::stream::iter(0..POD_COUNT)
        .for_each_concurrent(256, async |number| store_pod(&cluster, &format!("p{number}"), "").await)
        .await;
    let server = cluster.second_server().await;
    let long_list = begin_long_list(&server).await;
    let administrator = User::remote_admin(cluster.dir.path(), server.local_addr());
    let early_node = node_connection(&cluster, &server, "early");
    for _ in 0..PROMPT_CONNECTIONS {
        assert_served(request_version(early_node.clone())).await;
    }

    let idle_node = request_version(node_connection(&cluster, &server, "idle"));
    let chosen_node = request_version(node_connection(&cluster, &server, "chosen"));
    until("two connections wait", async || {
        waiting_connections(&administrator).await == 2
    })
    .await;

    let mut probe = node_connection(&cluster, &server, "probing");
    probe.is_http1_only = true;
    assert_served(request_version(probe)).await;
    let other_administrator = User::remote_admin(cluster.dir.path(), server.local_addr());
    assert_eq!(waiting_connections(&other_administrator).await, 2);

    store_pod(&cluster, "new", "chosen").await;
    assert_served(chosen_node).await;
    assert_eq!(waiting_connections(&administrator).await, 1);
    assert!(!idle_node.is_finished());

    drop(long_list);
    assert_served(idle_node).await;

    // A later list, as of a scheduler that takes over, holds nobody up.
    let _long_list = begin_long_list(&server).await;
    let late_node = request_version(node_connection(&cluster, &server, "late"));
    while !late_node.is_finished() {
        assert_eq!(waiting_connections(&administrator).await, 0);
    }
    assert_served(late_node).await;
}
