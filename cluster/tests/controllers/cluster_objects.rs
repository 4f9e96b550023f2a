//! The small controllers of cluster-wide objects: roles, nodes, Service ranges, policies and storage versions.
use crate::world::{World, until};
use keelson_controllers::Options;
use serde_json::{Value, json};

/// Defines a cluster-wide kind in version `v1alpha1`, and waits until it is served and published.
async fn define(w: &World, group: &str, kind: &str, schema: Value) {
    let plural = format!("{}s", kind.to_lowercase());
    let definition = json!({"metadata": {"annotations": {"api-approved.kubernetes.io": "unapproved"}},
        "spec": {"group": group, "scope": "Cluster", "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1alpha1", "served": true, "storage": true, "subresources": {"status": {}},
                "schema": {"openAPIV3Schema": schema}}]}});
    let definitions = w.collection("apiextensions.k8s.io/v1/customresourcedefinitions");
    definitions.create(&format!("{plural}.{group}"), definition).await;
    let path = format!("/openapi/v3/apis/{group}/v1alpha1");
    until(&path, async || {
        w.admin.json::<Value>(http::Method::GET, &path, None).await.ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn aggregated_roles_gain_and_lose_rules() {
    let w = World::start().await;
    let roles = w.collection("rbac.authorization.k8s.io/v1/clusterroles");
    let rule = json!({"apiGroups": ["example.com"], "resources": ["boats"], "verbs": ["get"]});
    let selector = json!({"matchLabels": {"part": "yes"}});
    roles
        .create("sum", json!({"aggregationRule": {"clusterRoleSelectors": [selector]}}))
        .await;
    let labels = json!({"part": "yes", "rbac.authorization.k8s.io/aggregate-to-view": "true"});
    roles
        .create("boats", json!({"metadata": {"labels": labels}, "rules": [rule]}))
        .await;
    let admin_has_it = async || roles.get("admin", "/rules").await.as_array().unwrap().contains(&rule);
    roles.await_eq("sum", "/rules", json!([rule])).await;
    until("admin has the rule, by view and edit", async || {
        admin_has_it().await.then_some(())
    })
    .await;
    roles.patch("boats", json!({"metadata": {"labels": null}})).await;
    roles.await_eq("sum", "/rules/0", Value::Null).await;
    until("admin has lost the rule", async || {
        (!admin_has_it().await).then_some(())
    })
    .await;
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_are_told_how_long_to_cache() {
    let w = World::with_node("n").await;
    w.collection("v1/nodes")
        .await_eq("n", "/metadata/annotations/node.alpha.kubernetes.io~1ttl", json!("0"))
        .await;
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_range_stays_while_an_address_needs_it() {
    let w = World::start().await;
    let (ranges, addresses) = (
        w.collection("networking.k8s.io/v1/servicecidrs"),
        w.collection("networking.k8s.io/v1/ipaddresses"),
    );
    let address = json!({"metadata": {"labels": {"ipaddress.kubernetes.io/managed-by": "ipallocator.k8s.io"}},
        "spec": {"parentRef": {"resource": "services", "namespace": "default", "name": "s"}}});
    addresses.create("10.7.0.5", address).await;
    ranges
        .create("extra", json!({"spec": {"cidrs": ["10.7.0.0/24"]}}))
        .await;
    ranges
        .await_eq("extra", "/status/conditions/0/status", json!("True"))
        .await;
    ranges.delete("extra").await;
    ranges
        .await_eq("extra", "/status/conditions/0/reason", json!("Terminating"))
        .await;
    addresses.delete("10.7.0.5").await;
    ranges.await_gone("extra").await;
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn policies_are_checked_against_built_in_and_custom_kinds() {
    let w = World::start().await;
    let schema = json!({"type": "object", "properties": {"max": {"type": "integer"}}});
    define(&w, "example.com", "Limit", schema).await;
    let policies = w.collection("admissionregistration.k8s.io/v1/validatingadmissionpolicies");
    let rule = json!({"operations": ["CREATE"], "apiGroups": ["apps", "absent.example.com"], "apiVersions": ["v1"],
        "resources": ["deployments", "deployments/scale"]});
    let correct = json!({"expression": "object.spec.replicas <= params.max && 'a' in params.metadata.labels && \
        object.spec.template.spec.containers.all(c, 'cpu' in c.resources.limits && c.livenessProbe.httpGet.port == 80)"});
    let mistaken = json!({"expression": "object.spec.replicas > '1'", "messageExpression": "params.text + '!'"});
    let spec = json!({"paramKind": {"apiVersion": "example.com/v1alpha1", "kind": "Limit"},
        "matchConstraints": {"resourceRules": [rule]}, "validations": [correct, mistaken]});
    policies.create("p", json!({"spec": spec})).await;
    let expected = json!({"expressionWarnings": [
        {"fieldRef": "spec.validations[1].expression",
            "warning": "apps/v1, Kind=Deployment: ERROR: <input>:1:22: found no matching overload for '_>_' applied to \
                '(int, string)'\n | object.spec.replicas > '1'\n | .....................^\n"},
        {"fieldRef": "spec.validations[1].messageExpression",
            "warning": "apps/v1, Kind=Deployment: ERROR: <input>:1:7: undefined field 'text'\n | params.text + '!'\n | ......^\n"},
    ]});
    assert_eq!(policies.await_set("p", "/status/typeChecking").await, expected);
    policies.patch("p", json!({"spec": {"validations": [correct]}})).await;
    policies
        .await_eq("p", "/status", json!({"observedGeneration": 2, "typeChecking": {}}))
        .await;
    w.stop().await;
}

/// The API server has neither the alpha API nor its role: a custom resource and two grants stand in.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn storage_versions_forget_servers_that_are_gone() {
    let controllers = vec!["storage-version-gc".into()];
    let w = World::start_with(Options {
        controllers,
        ..Options::default()
    })
    .await;
    let (group, account) = (
        "internal.apiserver.k8s.io",
        "system:serviceaccount:kube-system:storage-version-garbage-collector",
    );
    define(
        &w,
        group,
        "StorageVersion",
        json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true}),
    )
    .await;
    w.grant(account, "*", group, "*", None).await;
    w.grant(account, "list", "coordination.k8s.io", "leases", None).await;
    let leases = w.collection("coordination.k8s.io/v1/namespaces/kube-system/leases");
    leases
        .create(
            "new",
            json!({"metadata": {"labels": {"apiserver.kubernetes.io/identity": "kube-apiserver"}}}),
        )
        .await;
    let versions = w.collection(&format!("{group}/v1alpha1/storageversions"));
    versions
        .create(
            "boats",
            json!({"apiVersion": format!("{group}/v1alpha1"), "kind": "StorageVersion"}),
        )
        .await;
    let servers =
        json!([{"apiServerID": "old", "encodingVersion": "v1"}, {"apiServerID": "new", "encodingVersion": "v2"}]);
    versions
        .patch("boats/status", json!({"status": {"storageVersions": servers}}))
        .await;
    versions
        .await_eq("boats", "/status/commonEncodingVersion", json!("v2"))
        .await;
    leases.delete("new").await;
    versions.await_gone("boats").await;
    w.stop().await;
}
