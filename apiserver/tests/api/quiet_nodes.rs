//! In a large cluster, the connection of a node that only renews its Lease is read in rounds.
use super::costs::metric;
use super::harness::{Cluster, User, in_time, until};
use super::tls::client;
use super::*;
use futures::StreamExt;
use http::Method;
use keelson_client::config::{Auth, Source};
use rcgen::{Issuer, KeyPair};
use std::sync::atomic::{AtomicU32, Ordering};

const NODES: &str = "/api/v1/nodes";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
const LARGE_CLUSTER_NODES: usize = 500;

/// Returns a client with a certificate and a connection of its own.
fn connect(cluster: &Cluster, user: &str, group: &str) -> User {
    let auth = issue_certificate(cluster, user, group);
    User::remote(cluster.dir.path(), cluster.server.local_addr(), auth)
}

/// Returns the credentials of a new client certificate.
pub(super) fn issue_certificate(cluster: &Cluster, user: &str, group: &str) -> Auth {
    let directory = cluster.dir.path();
    let read = |name: &str| std::fs::read_to_string(directory.join(name)).unwrap();
    let ca_key = KeyPair::from_pem(&read("ca.key")).unwrap();
    let ca = Issuer::from_ca_cert_pem(&read("ca.pem"), ca_key).unwrap();
    client(directory, &ca, user, group);
    let certificate = Source::File(directory.join(format!("{user}.pem")));
    let key = Source::File(directory.join(format!("{user}.key")));
    Auth::ClientCertificate { certificate, key }
}

/// Returns the client of a node that has created its Lease.
async fn connect_node(cluster: &Cluster, name: &str) -> User {
    let node = connect(cluster, &format!("system:node:{name}"), "system:nodes");
    node.create(LEASES, json!({"metadata": {"name": name}})).await;
    node
}

async fn create_nodes(cluster: &Cluster, numbers: std::ops::Range<usize>) {
    let admin = cluster.admin();
    let create = async |number| {
        admin
            .create(NODES, json!({"metadata": {"name": format!("n{number}")}}))
            .await;
    };
    futures::stream::iter(numbers).for_each_concurrent(32, create).await;
    // A list waits until the cache, which counts the nodes, has them all.
    admin.get(&format!("{NODES}?labelSelector=absent")).await.ok();
}

/// Returns the patch of a renewal. No two have the same time.
fn renewal() -> Value {
    static MICROSECONDS: AtomicU32 = AtomicU32::new(0);
    let microseconds = MICROSECONDS.fetch_add(1, Ordering::Relaxed);
    json!({"spec": {"renewTime": format!("2026-01-01T00:00:00.{microseconds:06}Z")}})
}

async fn renew(node: &User, name: &str) {
    let patch = renewal();
    let lease = node.merge(&format!("{LEASES}/{name}"), patch.clone()).await;
    assert_eq!(lease["spec"]["renewTime"], patch["spec"]["renewTime"]);
}

async fn deferred_connections(cluster: &Cluster) -> usize {
    metric(cluster, "keelson_apiserver_deferred_connections").await
}

async fn until_deferred(cluster: &Cluster, count: usize) {
    let what = format!("{count} connections are deferred");
    until(&what, async || deferred_connections(cluster).await == count).await;
}

/// Renews until the connection is deferred. A response that happens to leave in two writes does not defer it.
async fn renew_until_deferred(cluster: &Cluster, node: &User, name: &str) {
    until("the connection is deferred", async || {
        renew(node, name).await;
        deferred_connections(cluster).await == 1
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_quiet_node_of_a_large_cluster_is_read_in_rounds() {
    let cluster = Cluster::start().await;
    let admin = cluster.admin();
    let node = connect_node(&cluster, "n0").await;
    create_nodes(&cluster, 0..LARGE_CLUSTER_NODES - 1).await;
    for _ in 0..3 {
        renew(&node, "n0").await;
    }
    assert_eq!(deferred_connections(&cluster).await, 0, "a small cluster");
    create_nodes(&cluster, LARGE_CLUSTER_NODES - 1..LARGE_CLUSTER_NODES).await;

    // A connection that acts for many nodes, or that only names itself a node, stays prompt.
    let proxy = connect(&cluster, "proxy", "system:masters");
    let pretender = connect(&cluster, "system:node:n1", "strangers");
    let as_node = [
        ("content-type", "application/merge-patch+json"),
        ("impersonate-user", "system:node:n0"),
        ("impersonate-group", "system:nodes"),
    ];
    let lease_path = format!("{LEASES}/n0");
    for _ in 0..3 {
        let body = renewal().to_string().into_bytes();
        proxy.send(Method::PATCH, &lease_path, &as_node, body).await.ok();
        let refused = pretender.patch(&format!("{LEASES}/n1"), "merge", renewal()).await;
        assert_eq!(refused.code, 403);
    }
    assert_eq!(deferred_connections(&cluster).await, 0, "other users");

    let mut own_pods = node
        .watch("/api/v1/pods?watch=true&fieldSelector=spec.nodeName%3Dn0")
        .await;
    renew_until_deferred(&cluster, &node, "n0").await;
    // This one begins on a deferred connection.
    renew_until_deferred(&cluster, &node, "n0").await;

    // Any other request is served, and ends the deferral.
    assert_eq!(node.get("/version").await.code, 200);
    until_deferred(&cluster, 0).await;

    // So does one whose body is several times the window of HTTP/2.
    renew_until_deferred(&cluster, &node, "n0").await;
    let patch = json!({"status": {"phase": "Running"}});
    let padded_body = format!("{}{patch}", " ".repeat(2 << 20)).into_bytes();
    let status_path = format!("{NODES}/n0/status");
    let headers = [("content-type", "application/merge-patch+json")];
    let patched = node.send(Method::PATCH, &status_path, &headers, padded_body).await;
    assert_eq!(patched.ok()["status"]["phase"], "Running");
    until_deferred(&cluster, 0).await;

    // So does a new pod, before the node has sent anything.
    renew_until_deferred(&cluster, &node, "n0").await;
    let mut new_pod = pod("new", json!({}));
    new_pod["spec"]["nodeName"] = "n0".into();
    admin.create(PODS, new_pod).await;
    assert_eq!(own_pods.told().await, "ADDED new");
    until_deferred(&cluster, 0).await;

    // So does the next renewal after the cluster has become small.
    renew_until_deferred(&cluster, &node, "n0").await;
    admin.delete(&format!("{NODES}/n1")).await.ok();
    until("the connection is prompt", async || {
        renew(&node, "n0").await;
        deferred_connections(&cluster).await == 0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deferred_connection_ends_with_its_client_and_does_not_hold_up_a_stop() {
    let cluster = Cluster::start().await;
    create_nodes(&cluster, 0..LARGE_CLUSTER_NODES).await;
    let leaving = connect_node(&cluster, "n0").await;
    renew_until_deferred(&cluster, &leaving, "n0").await;
    drop(leaving);
    until_deferred(&cluster, 0).await;

    let staying = connect_node(&cluster, "n1").await;
    renew_until_deferred(&cluster, &staying, "n1").await;
    in_time(cluster.stop()).await;
}
