//! Admission policies that come from files.

use super::harness::{Cluster, until, write};
use super::identity_mocks::{admin_of, configure};
use keelson_apiserver::Options;
use keelson_upstream::KubernetesVersion;
use serde_json::json;

fn policy_against(name: &str) -> String {
    format!(
        "apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {{name: names.static.k8s.io}}
spec:
  matchConstraints:
    resourceRules: [{{apiGroups: ['*'], apiVersions: ['*'], resources: ['*'], operations: [CREATE]}}]
  validations: [{{expression: object.metadata.name != '{name}', message: the name is reserved}}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {{name: names.static.k8s.io}}
spec: {{policyName: names.static.k8s.io, validationActions: [Deny]}}
"
    )
}

#[tokio::test]
async fn a_policy_follows_its_file_and_survives_a_damaged_one() {
    let cluster = Cluster::start_as(KubernetesVersion::NEWEST).await;
    let directory = cluster.dir.path().join("policies");
    std::fs::create_dir(&directory).unwrap();
    write(&directory, "names.yaml", &policy_against("first"));
    let plugin = json!({"name": "ValidatingAdmissionPolicy", "configuration": {
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "ValidatingAdmissionPolicyConfiguration",
        "staticManifestsDir": directory}});
    let configuration = configure(&cluster, "Admission", json!({"plugins": [plugin]})).unwrap();
    let use_files = |options: &mut Options| options.access.admission.read_file(&configuration).unwrap();
    let server = cluster.second_server_with(use_files).await;
    let admin = admin_of(&server);
    // A policy from the API never sees this kind.
    let path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations?dryRun=All";
    let create = |name: &str| admin.post(path, json!({"metadata": {"name": name}}));
    create("first").await.assert_refused(422, "the name is reserved");

    write(
        &directory,
        "names.yaml",
        &format!("\u{feff}{}", policy_against("second").replace('\n', "\r\n")),
    );
    until("the reload", async || create("second").await.code == 422).await;
    create("first").await.ok();

    write(&directory, "names.yaml", &policy_against("it's"));
    let is_failed_reload =
        |line: &str| line.contains("manifest") && line.contains("\"failure\"") && !line.ends_with(" 0");
    until("the failed reload", async || {
        admin.metrics().await.lines().any(is_failed_reload)
    })
    .await;
    create("second").await.assert_refused(422, "the name is reserved");
    let refusal = cluster
        .server_with(cluster.storage(), use_files)
        .await
        .map(drop)
        .unwrap_err();
    assert!(refusal.contains("names.yaml"), "{refusal}");

    let mut options = cluster.options.clone();
    use_files(&mut options);
    let check = |version| {
        options
            .access
            .admission
            .check_manifests(keelson_upstream::Features::new(version))
    };
    write(
        &directory,
        "names.yaml",
        &policy_against("first").replace(
            "---",
            "  validations: [{expression: 'true'}]
---",
        ),
    );
    assert!(check(KubernetesVersion::NEWEST).unwrap_err().contains("validations"));
    write(&directory, "names.yaml", &policy_against("first"));
    check(KubernetesVersion::NEWEST).unwrap();
    assert!(
        check(KubernetesVersion::V1_36)
            .unwrap_err()
            .contains("from Kubernetes 1.37")
    );
}
