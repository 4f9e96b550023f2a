//! A change of what admission decides from applies to the very next request, however late the watch cache hears of it.
use super::harness::{Cluster, User};
use super::lagging_storage::Lagging;
use super::policies::on_create;
use super::*;
use std::sync::Arc;
use std::time::Duration;

const WATCH_DELAY: Duration = Duration::from_millis(50);
const CLASSES: &str = "/apis/scheduling.k8s.io/v1/priorityclasses";
const POLICIES: &str = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies";
const BINDINGS: &str = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings";

/// Starts a cluster, and a second server whose watches are delayed. The user is that server's administrator.
async fn start_with_delayed_watches() -> (Cluster, keelson_apiserver::Server, User) {
    let cluster = Cluster::start().await;
    let store = Lagging::delayed(cluster.storage(), WATCH_DELAY);
    let server = cluster.server_with(store, |_| {}).await.unwrap();
    let admin = User(server.transport("admin", &["system:masters"]));
    admin.post(ACCOUNTS, named("ServiceAccount", "default")).await;
    (cluster, server, admin)
}

/// Starts a cluster, and a second server whose caches for the admission of pods are loaded.
async fn start_with_pausable_watches() -> (Cluster, keelson_apiserver::Server, User, Arc<Lagging>) {
    let cluster = Cluster::start().await;
    let store = Lagging::delayed(cluster.storage(), Duration::ZERO);
    let server = cluster.server_with(store.clone(), |_| {}).await.unwrap();
    let admin = User(server.transport("admin", &["system:masters"]));
    admin.post(ACCOUNTS, named("ServiceAccount", "default")).await;
    admin.create(PODS, pod_on_the_host_network()).await;
    admin.get(ACCOUNTS).await.ok();
    (cluster, server, admin, store)
}

fn pod_on_the_host_network() -> Value {
    json!({"metadata": {"generateName": "pod-"}, "spec": {"hostNetwork": true, "containers": [{"name": "c", "image": "busybox"}]}})
}

#[tokio::test]
async fn a_pod_security_label_applies_to_the_next_pod() {
    let (_cluster, _server, admin) = start_with_delayed_watches().await;
    // The cache is loaded before admission first reads it.
    admin.get(NAMESPACES).await.ok();
    for (subresource, level, code) in [
        ("", "baseline", 403),
        ("", "privileged", 201),
        ("/status", "restricted", 403),
        ("/status", "privileged", 201),
    ] {
        let labels = pod_security_level(level);
        admin.merge(&format!("{NAMESPACES}/default{subresource}"), labels).await;
        assert_eq!(admin.post(PODS, pod_on_the_host_network()).await.code, code, "{level}");
    }
}

fn pod_security_level(level: &str) -> Value {
    json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": level}}})
}

#[tokio::test]
async fn a_pod_security_label_applies_to_all_of_the_first_pods() {
    let (_cluster, _server, admin) = start_with_delayed_watches().await;
    for collection in [NAMESPACES, ACCOUNTS, CLASSES, "/api/v1/limitranges"] {
        admin.get(collection).await.ok();
    }
    let namespace = format!("{NAMESPACES}/default");
    admin.merge(&namespace, pod_security_level("baseline")).await;
    let requests = (0..4).map(|_| admin.post(PODS, pod_on_the_host_network()));
    for response in futures::future::join_all(requests).await {
        assert_eq!(response.code, 403);
    }
}

#[tokio::test]
async fn a_stalled_watch_lets_no_pod_pass_an_acknowledged_label() {
    let stall = async |is_written_elsewhere_first: bool| {
        let (cluster, _server, admin, store) = start_with_pausable_watches().await;
        let namespace = format!("{NAMESPACES}/default");
        let _pause = store.pause_watches().await;
        if is_written_elsewhere_first {
            cluster.admin().merge(&namespace, pod_security_level("baseline")).await;
        }
        admin.merge(&namespace, pod_security_level("baseline")).await;
        let refusal = admin.post(PODS, pod_on_the_host_network()).await;
        refusal.assert_refused(403, "violates PodSecurity");
        admin.merge(&namespace, pod_security_level("privileged")).await;
        admin.create(PODS, pod_on_the_host_network()).await;
    };
    tokio::join!(stall(false), stall(true));
}

#[tokio::test]
async fn a_stalled_watch_hides_no_acknowledged_account() {
    let (cluster, _server, admin, store) = start_with_pausable_watches().await;
    let _pause = store.pause_watches().await;
    let account = format!("{ACCOUNTS}/default");
    let change = json!({"imagePullSecrets": [{"name": "registry"}]});
    cluster.admin().merge(&account, change.clone()).await;
    admin.merge(&account, change.clone()).await;
    let created = admin.create(PODS, pod_on_the_host_network()).await;
    assert_eq!(created["spec"]["imagePullSecrets"], change["imagePullSecrets"]);
}

#[tokio::test]
async fn the_default_priority_class_applies_to_the_next_pod() {
    let (_cluster, _server, admin) = start_with_delayed_watches().await;
    let priority = async || admin.create(PODS, pod_on_the_host_network()).await["spec"]["priority"].clone();
    let path = format!("{CLASSES}/usual");
    assert_eq!(priority().await, 0);
    let class = json!({"metadata": {"name": "usual"}, "value": 7, "globalDefault": true});
    admin.create(CLASSES, class).await;
    assert_eq!(priority().await, 7);
    for (is_default, expected) in [(false, 0), (true, 7)] {
        admin.merge(&path, json!({"globalDefault": is_default})).await;
        assert_eq!(priority().await, expected);
    }
    admin.delete(&path).await.ok();
    assert_eq!(priority().await, 0);
}

/// Creates a policy that admits pods only while its parameter is open.
async fn create_gate(admin: &User, failure_policy: &str) {
    admin.create(CONFIG_MAPS, config_map("gate", json!({}))).await;
    let policy = json!({
        "matchConstraints": on_create("", "v1", "pods"),
        "paramKind": {"apiVersion": "v1", "kind": "ConfigMap"},
        "validations": [{"expression": "params.data.state == 'open'"}],
        "failurePolicy": failure_policy,
    });
    let binding = json!({
        "policyName": "gate",
        "paramRef": {"name": "gate", "parameterNotFoundAction": "Deny"},
        "validationActions": ["Deny"],
    });
    for (path, spec) in [(POLICIES, policy), (BINDINGS, binding)] {
        let object = json!({"metadata": {"name": "gate"}, "spec": spec});
        admin.create(path, object).await;
    }
}

/// Writes the parameter of [`create_gate`], and returns the status code of the next pod.
async fn code_after_setting_gate(admin: &User, state: &str) -> u16 {
    let data = json!({"data": {"state": state}});
    admin.merge(&format!("{CONFIG_MAPS}/gate"), data).await;
    admin.post(PODS, pod_on_the_host_network()).await.code
}

#[tokio::test]
async fn a_policy_and_its_parameter_apply_to_the_next_request() {
    let (_cluster, _server, admin) = start_with_delayed_watches().await;
    create_gate(&admin, "Fail").await;
    for (state, code) in [("closed", 422), ("open", 201), ("closed", 422)] {
        assert_eq!(code_after_setting_gate(&admin, state).await, code, "{state}");
    }
    admin.delete(&format!("{BINDINGS}/gate")).await.ok();
    admin.create(PODS, pod_on_the_host_network()).await;
}

#[tokio::test]
async fn a_stalled_watch_is_no_failure_of_a_policy() {
    let stall = async |failure_policy: &str| {
        let (_cluster, _server, admin, store) = start_with_pausable_watches().await;
        create_gate(&admin, failure_policy).await;
        assert_eq!(code_after_setting_gate(&admin, "open").await, 201);
        let _pause = store.pause_watches().await;
        for (state, code) in [("closed", 422), ("open", 201)] {
            assert_eq!(code_after_setting_gate(&admin, state).await, code, "{failure_policy}");
        }
    };
    tokio::join!(stall("Fail"), stall("Ignore"));
}

#[tokio::test]
async fn a_limit_range_applies_to_the_next_pod() {
    let (_cluster, _server, admin) = start_with_delayed_watches().await;
    admin.create(PODS, pod_on_the_host_network()).await;
    let limits = json!([{"type": "Container", "default": {"cpu": "2"}}]);
    let range = json!({"metadata": {"name": "usual"}, "spec": {"limits": limits}});
    admin.create("/api/v1/namespaces/default/limitranges", range).await;
    let created = admin.create(PODS, pod_on_the_host_network()).await;
    assert_eq!(created["spec"]["containers"][0]["resources"]["limits"]["cpu"], "2");
}

#[tokio::test]
async fn a_stalled_watch_hides_no_deletion_of_a_collection() {
    const LIMIT_RANGES: &str = "/api/v1/namespaces/default/limitranges";
    let (_cluster, _server, admin, store) = start_with_pausable_watches().await;
    let limits = json!([{"type": "Container", "max": {"cpu": "2"}}]);
    let range = json!({"metadata": {"name": "usual"}, "spec": {"limits": limits}});
    admin.create(LIMIT_RANGES, range).await;
    let mut large_pod = pod_on_the_host_network();
    large_pod["spec"]["containers"][0]["resources"] = json!({"limits": {"cpu": "3"}});
    assert_eq!(admin.post(PODS, large_pod.clone()).await.code, 403);

    let _pause = store.pause_watches().await;
    admin.delete(LIMIT_RANGES).await.ok();
    admin.create(PODS, large_pod).await;
}

#[tokio::test]
async fn a_quota_applies_to_the_next_pod_once_it_has_a_status() {
    const QUOTAS: &str = "/api/v1/namespaces/default/resourcequotas";
    let (_cluster, _server, admin) = start_with_delayed_watches().await;
    admin.create(PODS, pod_on_the_host_network()).await;
    let quota = json!({"metadata": {"name": "small"}, "spec": {"hard": {"pods": "1"}}});
    let mut quota = admin.create(QUOTAS, quota).await;
    quota["status"] = json!({"hard": {"pods": "1"}, "used": {"pods": "1"}});
    assert_eq!(admin.put(&format!("{QUOTAS}/small/status"), quota).await.code, 200);
    assert_eq!(admin.post(PODS, pod_on_the_host_network()).await.code, 403);
}
