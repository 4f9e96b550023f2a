//! Cluster IPs and node ports: taken once, given back, and repaired.
use super::harness::{Answer, Cluster, Store, User, until};
use super::*;
use futures::future::join_all;
use keelson_kinds::stored::keys;
use keelson_storage::Storage;
use std::collections::BTreeSet;
use std::time::Duration;

pub const SERVICES: &str = "/api/v1/namespaces/default/services";
pub const ADDRESSES: &str = "/apis/networking.k8s.io/v1/ipaddresses";
const CIDRS: &str = "/apis/networking.k8s.io/v1/servicecidrs";

pub fn service(name: &str, mut spec: Value) -> Value {
    if spec["ports"].is_null() {
        spec["ports"] = json!([{"port": 80}]);
    }
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec})
}

/// A Service that names its address and its node port; `""` and 0 name none.
pub fn fixed(name: &str, ip: &str, port: u16) -> Value {
    service(
        name,
        json!({"type": "NodePort", "clusterIP": ip, "ports": [{"port": 80, "nodePort": port}]}),
    )
}

#[track_caller]
pub fn assert_refused(answer: Answer, why: &str) {
    let (_, message) = answer.err();
    assert!(message.contains(why), "{message}");
}

/// Creates `count` Services at once, spread over `servers`, and checks that they share no address and no node port.
pub async fn fill(servers: &[&User], count: usize) {
    let posts = (0..count).map(|i| servers[i % servers.len()].post(SERVICES, fixed(&format!("s{i}"), "", 0)));
    let created: Vec<Value> = join_all(posts).await.into_iter().map(Answer::ok).collect();
    for pointer in ["/spec/clusterIP", "/spec/ports/0/nodePort"] {
        let values: BTreeSet<_> = created
            .iter()
            .map(|s| s.pointer(pointer).unwrap().to_string())
            .collect();
        assert_eq!(values.len(), count, "{values:?}");
    }
}

/// Deletes keys past the API server.
pub async fn erase(storage: &dyn Storage, prefix: &str) {
    let listed = storage
        .list(prefix.as_bytes(), &keys::prefix_end(prefix.as_bytes()), 0, 0)
        .await
        .unwrap();
    assert!(!listed.items.is_empty(), "{prefix}");
    for kv in listed.items {
        storage.delete(&kv.key, kv.mod_revision).await.unwrap();
    }
}

#[tokio::test]
async fn two_servers_fill_a_range_and_go_on_in_another() {
    let c = Cluster::start_with(tempfile::tempdir().unwrap(), Store::Embedded, |options| {
        options.service_cidrs = vec!["10.96.0.0/27".parse().unwrap()];
        options.node_port_range = (30000, 30028);
    })
    .await;
    let second = c.second_server().await;
    let (a, b) = (c.admin(), identity_mocks::admin_of(&second));
    fill(&[&a, &b], 29).await;
    assert_refused(
        a.post(SERVICES, fixed("x", "", 0)).await,
        "failed to allocate a serviceIP: range is full",
    );
    b.delete(&format!("{SERVICES}/s0")).await.ok();
    a.create(SERVICES, fixed("x", "", 0)).await;

    let more = json!({"apiVersion": "networking.k8s.io/v1", "kind": "ServiceCIDR",
        "metadata": {"name": "more", "finalizers": ["example.com/hold"]}, "spec": {"cidrs": ["10.97.0.0/24"]}});
    a.create(CIDRS, more).await;
    assert_refused(
        b.post(SERVICES, fixed("y", "", 0)).await,
        "failed to allocate a nodePort: range is full",
    );
    let created = b.create(SERVICES, service("y", json!({}))).await;
    let host = created["spec"]["clusterIP"]
        .as_str()
        .unwrap()
        .strip_prefix("10.97.0.")
        .unwrap();
    assert!(host.parse::<u8>().unwrap() > 16, "{host} is in the static band");
    assert_eq!(a.get(ADDRESSES).await.ok()["items"].as_array().unwrap().len(), 31);
    a.delete(&format!("{CIDRS}/more")).await.ok();
    assert_refused(b.post(SERVICES, service("z", json!({}))).await, "range is full");
}

#[tokio::test]
async fn only_a_stored_service_holds_values() {
    let c = Cluster::start().await;
    let (admin, path) = (c.admin(), format!("{SERVICES}/a"));
    let wanted = |name| fixed(name, "10.96.0.7", 30007);
    admin.create(&format!("{SERVICES}?dryRun=All"), wanted("dry")).await;
    for (name, why) in [
        ("Invalid", "metadata.name"),
        ("a/b", "metadata.name"),
        ("kubernetes", "already exists"),
    ] {
        assert_refused(admin.post(SERVICES, wanted(name)).await, why);
    }
    admin.create(SERVICES, wanted("a")).await;
    let kept = admin.put(&path, fixed("a", "", 0)).await.ok();
    assert_eq!(kept["spec"]["ports"][0]["nodePort"], 30007);
    assert_refused(
        admin.put(&path, fixed("a", "10.96.0.8", 0)).await,
        "may not change once set",
    );
    admin.delete(&format!("{path}?dryRun=All")).await.ok();
    assert_refused(
        admin.post(SERVICES, wanted("a")).await,
        "provided IP is already allocated",
    );
    assert_refused(
        admin.post(SERVICES, fixed("b", "", 30007)).await,
        "provided port is already allocated",
    );

    let external = json!({"spec": {"type": "ExternalName", "externalName": "example.com"}});
    admin.merge(&path, external).await;
    admin.create(SERVICES, wanted("b")).await;

    // A crash between the IPAddress and the Service does not block the next attempt.
    erase(&*c.storage(), "/registry/services/specs/default/b").await;
    admin.create(SERVICES, fixed("b", "10.96.0.7", 0)).await;

    let address = format!("{ADDRESSES}/10.96.0.7");
    admin.delete(&address).await.ok();
    admin.until_code(&address, 200).await;
    let events = "/api/v1/events?fieldSelector=reason=ClusterIPNotAllocated";
    until("an Event says so", async || {
        admin.get(events).await.ok()["items"][0]["involvedObject"]["name"] == "b"
    })
    .await;
}

#[tokio::test]
async fn records_are_added_at_the_start_and_leaks_are_collected() {
    let c = Cluster::start().await;
    c.admin().create(SERVICES, fixed("old", "10.96.0.7", 30007)).await;
    c.admin().create(SERVICES, fixed("lost", "10.96.0.8", 30008)).await;
    c.server.shutdown().await;
    // Earlier releases stored only the Services.
    for prefix in ["/registry/ipaddresses/", "/registry/ranges/", "/registry/servicecidrs/"] {
        erase(&*c.storage(), prefix).await;
    }
    let server = c.second_server().await;
    let admin = identity_mocks::admin_of(&server);
    let assert_held = async |ip, port| {
        assert_refused(
            admin.post(SERVICES, fixed("new", ip, 0)).await,
            "IP is already allocated",
        );
        assert_refused(
            admin.post(SERVICES, fixed("new", "", port)).await,
            "port is already allocated",
        );
    };
    erase(&*c.storage(), "/registry/services/specs/default/lost").await;
    assert_held("10.96.0.8", 30008).await;

    let interval = Duration::from_millis(50);
    let _eager = c.second_server_with(|o| o.limits.repair_interval = interval).await;
    until("the leaks are free", async || {
        admin.post(SERVICES, fixed("heir", "10.96.0.8", 30008)).await.code == 201
    })
    .await;
    assert_held("10.96.0.7", 30007).await;
}

#[tokio::test]
async fn a_cluster_gains_a_second_family() {
    let c = Cluster::start().await;
    let preferring = |name| service(name, json!({"ipFamilyPolicy": "PreferDualStack"}));
    c.admin().create(SERVICES, preferring("old")).await;
    let range = "fd00::/64".parse().unwrap();
    let dual = c.second_server_with(|o| o.service_cidrs.push(range)).await;
    let admin = identity_mocks::admin_of(&dual);
    let old = admin
        .merge(&format!("{SERVICES}/old"), json!({"metadata": {"labels": {"a": "b"}}}))
        .await;
    assert_eq!(old["spec"]["ipFamilies"], json!(["IPv4"]));

    let new = admin.create(SERVICES, preferring("new")).await;
    let second = format!("{ADDRESSES}/{}", new["spec"]["clusterIPs"][1].as_str().unwrap());
    assert_eq!(admin.get(&second).await.ok()["spec"]["parentRef"]["name"], "new");
    let single = json!({"spec": {"ipFamilyPolicy": "SingleStack"}});
    admin.merge(&format!("{SERVICES}/new"), single).await;
    assert_eq!(admin.get(&second).await.code, 404);
}
