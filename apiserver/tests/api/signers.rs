//! Who may publish a signer's trust bundle, request a pod's certificate, and respond to that request.

use super::harness::{Cluster, until};
use super::versions::new_kinds;
use super::{named, pod};
use keelson_upstream::KubernetesVersion;
use serde_json::{Value, json};

fn sample(kind: &str) -> super::alike::Kind {
    new_kinds()
        .into_iter()
        .find(|sample| sample.object["kind"] == kind)
        .unwrap()
}

/// Gives the user `ada` a verb on a resource of `certificates.k8s.io`.
async fn grant(cluster: &Cluster, verb: &str, resource: &str, names: &[&str]) {
    const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
    let admin = cluster.admin();
    let rule =
        json!({"apiGroups": ["certificates.k8s.io"], "verbs": [verb], "resources": [resource], "resourceNames": names});
    let role = json!({"metadata": {"generateName": "ada-"}, "rules": [rule]});
    let role = admin.create(&format!("{RBAC}/clusterroles"), role).await;
    let name = &role["metadata"]["name"];
    let binding = json!({"metadata": {"name": name}, "roleRef": {"kind": "ClusterRole", "name": name},
        "subjects": [{"kind": "User", "name": "ada"}]});
    admin.create(&format!("{RBAC}/clusterrolebindings"), binding).await;
}

#[tokio::test]
async fn a_signers_bundles_and_responses_need_a_right_on_that_signer() {
    let cluster = Cluster::start_as(KubernetesVersion::V1_37).await;
    let ada = cluster.user("ada", &["system:authenticated"]);
    let denial =
        json!({"type": "Denied", "status": "True", "reason": "No", "lastTransitionTime": "2020-01-01T00:00:00Z"});
    let cases = [
        (
            "ClusterTrustBundle",
            "",
            "attest",
            json!({"metadata": {"labels": {"trusted": "yes"}}}),
        ),
        (
            "PodCertificateRequest",
            "/status",
            "sign",
            json!({"status": {"conditions": [denial]}}),
        ),
    ];
    grant(&cluster, "*", "signers", &["example.com/other"]).await;
    grant(&cluster, "patch", "*", &[]).await;
    for (kind, subresource, verb, patch) in cases {
        let sample = sample(kind);
        cluster.admin().create(&sample.path, sample.object.clone()).await;
        let path = sample.object_path() + subresource;
        let send = async || ada.patch(&path, "merge", patch.clone()).await;
        until("the signer is what is missing", async || {
            send().await.text().contains("not permitted to")
        })
        .await;
        grant(&cluster, verb, "signers", &["example.com/*"]).await;
        until("the right is enough", async || send().await.code == 200).await;
    }
}

#[tokio::test]
async fn a_node_requests_only_the_certificates_that_its_pods_mount() {
    const NAMESPACE: &str = "/api/v1/namespaces/default";
    let cluster = Cluster::start_as(KubernetesVersion::V1_37).await;
    let admin = cluster.admin();
    let create = async |path: &str, object: Value| admin.create(path, object).await["metadata"]["uid"].clone();
    let accounts = format!("{NAMESPACE}/serviceaccounts");
    let account = create(&accounts, named("ServiceAccount", "web")).await;
    let other_account = create(&accounts, named("ServiceAccount", "other")).await;
    let node = create("/api/v1/nodes", named("Node", "worker")).await;
    let other_node = create("/api/v1/nodes", named("Node", "other")).await;
    let create_pod = async |name: &str, node: &str| {
        let source =
            json!({"podCertificate": {"signerName": "example.com/signer", "keyType": "ED25519", "keyPath": "key"}});
        let mut pod = pod(name, json!({}));
        pod["spec"]["nodeName"] = node.into();
        pod["spec"]["serviceAccountName"] = "web".into();
        pod["spec"]["volumes"] = json!([{"name": "tls", "projected": {"sources": [source]}}]);
        create(&format!("{NAMESPACE}/pods"), pod).await
    };
    let other_pod = create_pod("other", "other").await;
    let mut sample = sample("PodCertificateRequest");
    let own = json!({"podUID": create_pod("web", "worker").await, "nodeUID": node,
        "serviceAccountName": "web", "serviceAccountUID": account});
    keelson_machinery::patch::merge_patch(&mut sample.object["spec"], &own);

    let worker = cluster.node("worker");
    for (forgery, refusal) in [
        (
            json!({"nodeName": "other", "nodeUID": other_node}),
            "not the requesting node",
        ),
        (json!({"podName": "other", "podUID": other_pod}), "not running on node"),
        (
            json!({"serviceAccountName": "other", "serviceAccountUID": other_account}),
            "differs from running pod",
        ),
        (json!({"nodeUID": other_node}), "no Node"),
        (json!({"podUID": other_pod}), "no Pod"),
        (json!({"serviceAccountUID": other_account}), "no ServiceAccount"),
        (json!({"signerName": "example.com/other"}), "does not mount"),
    ] {
        let mut request = sample.object.clone();
        keelson_machinery::patch::merge_patch(&mut request["spec"], &forgery);
        worker.post(&sample.path, request).await.assert_refused(403, refusal);
    }
    worker.create(&sample.path, sample.object.clone()).await;
    for (selector, code) in [("", 403), ("spec.nodeName=other", 403), ("spec.nodeName=worker", 200)] {
        assert_eq!(
            worker
                .get(&format!("{}?fieldSelector={selector}", sample.path))
                .await
                .code,
            code
        );
    }
    assert_eq!(
        worker
            .patch(&(sample.object_path() + "/status"), "merge", json!({}))
            .await
            .code,
        403
    );
}
