//! The verbs `impersonate:MODE` and `impersonate-on:MODE:VERB`.

use super::harness::{Cluster, User, until};
use super::peer::Peer;
use keelson_upstream::KubernetesVersion;
use serde_json::{Value, json};

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const PODS: &str = "/api/v1/namespaces/default/pods";
const DEPUTY: &str = "system:serviceaccount:default:deputy";

/// The path, the impersonated user and group, and the expected status.
const CASES: &[(&str, &str, &str, u16)] = &[
    (PODS, "alice", "", 200),
    (PODS, "alice", "developers", 200),
    (PODS, "alice", "system:masters", 403),
    (PODS, "bob", "", 403),
    ("/api/v1/secrets", "alice", "", 403),
    ("/api/v1/namespaces/default/pods/one", "alice", "", 403),
    ("/metrics", "alice", "", 403),
    (PODS, "system:serviceaccount:default:app", "", 403),
    ("/api/v1/services", "system:serviceaccount:default:app", "", 200),
    (
        "/api/v1/services",
        "system:serviceaccount:default:app",
        "developers",
        403,
    ),
    (PODS, "system:node:own", "", 200),
    (PODS, "system:node:other", "", 403),
];

async fn grant(admin: &User, name: &str, subject: Value, rules: Value) {
    admin
        .create(
            &format!("{RBAC}/clusterroles"),
            json!({"metadata": {"name": name}, "rules": rules}),
        )
        .await;
    let binding =
        json!({"metadata": {"name": name}, "roleRef": {"kind": "ClusterRole", "name": name}, "subjects": [subject]});
    admin.create(&format!("{RBAC}/clusterrolebindings"), binding).await;
}

/// Lets everybody read, and the deputy impersonate a little. It returns the deputy's token, which is bound to a node.
async fn create_deputy(admin: &User) -> String {
    let read = json!([{"apiGroups": [""], "resources": ["*"], "verbs": ["get", "list"]}]);
    grant(
        admin,
        "readers",
        json!({"kind": "Group", "name": "system:authenticated"}),
        read,
    )
    .await;
    let identity = |mode: &str, resource: &str, names: &[&str]| {
        json!({"apiGroups": ["authentication.k8s.io"],
            "resources": [resource], "resourceNames": names, "verbs": [format!("impersonate:{mode}")]})
    };
    let action = |mode: &str, resource: &str| {
        json!({"apiGroups": [""],
            "resources": [resource], "verbs": [format!("impersonate-on:{mode}:list")]})
    };
    let rules = json!([
        identity("user-info", "users", &["alice", "system:node:other"]),
        identity("user-info", "groups", &[]),
        action("user-info", "pods"),
        identity("serviceaccount", "serviceaccounts", &[]),
        action("serviceaccount", "services"),
        identity("associated-node", "nodes", &[]),
        action("associated-node", "pods"),
    ]);
    grant(admin, "deputy", json!({"kind": "User", "name": DEPUTY}), rules).await;
    let accounts = "/api/v1/namespaces/default/serviceaccounts";
    admin.until_code("/api/v1/namespaces/default", 200).await;
    admin.create(accounts, json!({"metadata": {"name": "deputy"}})).await;
    admin
        .create("/api/v1/nodes", json!({"metadata": {"name": "own"}}))
        .await;
    let request = json!({"spec": {"boundObjectRef": {"apiVersion": "v1", "kind": "Node", "name": "own"}}});
    admin.create(&format!("{accounts}/deputy/token"), request).await["status"]["token"]
        .as_str()
        .unwrap()
        .to_owned()
}

async fn status_of(deputy: &User, path: &str, user: &str, group: &str) -> u16 {
    let mut headers = vec![("impersonate-user", user)];
    headers.extend((!group.is_empty()).then_some(("impersonate-group", group)));
    deputy.send(http::Method::GET, path, &headers, Vec::new()).await.code
}

async fn deputy_of(cluster: &Cluster, admin: &User, address: std::net::SocketAddr) -> User {
    use keelson_client::config::{Auth, Source};
    let token = create_deputy(admin).await;
    User::remote(cluster.dir.path(), address, Auth::Token(Source::Bytes(token.into())))
}

async fn check_cases(deputy: &User) {
    until("the roles apply", async || {
        status_of(deputy, PODS, "alice", "").await == 200
    })
    .await;
    for (path, user, group, status) in CASES {
        assert_eq!(
            status_of(deputy, path, user, group).await,
            *status,
            "{path} as {user} in {group:?}"
        );
    }
}

#[tokio::test]
async fn both_the_identity_and_the_action_need_a_permission() {
    let cluster = Cluster::start_as(KubernetesVersion::NEWEST).await;
    check_cases(&deputy_of(&cluster, &cluster.admin(), cluster.server.local_addr()).await).await;
}

#[tokio::test]
async fn the_verbs_grant_nothing_in_an_older_version() {
    let cluster = Cluster::start_as(KubernetesVersion::V1_35).await;
    let deputy = deputy_of(&cluster, &cluster.admin(), cluster.server.local_addr()).await;
    deputy.until_code(PODS, 200).await;
    assert_eq!(status_of(&deputy, PODS, "alice", "").await, 403);
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
async fn the_newest_upstream_decides_alike() {
    let cluster = Cluster::start_as(KubernetesVersion::NEWEST).await;
    let peer = Peer::start(&cluster).await;
    check_cases(&deputy_of(&cluster, &peer.admin, peer.address).await).await;
}
