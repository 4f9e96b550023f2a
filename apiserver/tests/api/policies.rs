//! What validating policies do beside their answers: failed conversions, metrics, and the audit log.
use super::harness::{Cluster, User, until, write};
use super::webhooks::{BOXES_V1, with_boxes};
use super::*;

/// Creates a validating policy of this name, and a binding that denies.
async fn enforce(admin: &User, name: &str, spec: Value) {
    let binding = json!({"policyName": name, "validationActions": ["Deny"]});
    for (plural, spec) in [("policies", spec), ("policybindings", binding)] {
        let path = format!("/apis/admissionregistration.k8s.io/v1/validatingadmission{plural}");
        admin
            .create(&path, json!({"metadata": {"name": name}, "spec": spec}))
            .await;
    }
}

pub(super) fn on_create(group: &str, version: &str, plural: &str) -> Value {
    json!({"resourceRules": [{"apiGroups": [group], "apiVersions": [version], "operations": ["CREATE"], "resources": [plural]}]})
}

#[tokio::test]
async fn a_conversion_that_fails_falls_under_the_failure_policy() {
    let (cluster, hook) = with_boxes().await;
    let admin = cluster.admin();
    hook.log.lock().unwrap().fails_conversions = true;
    let create = async |failure_policy: &str| {
        let spec = json!({"failurePolicy": failure_policy, "matchConstraints": on_create("example.com", "v2", "boxes"),
            "validations": [{"expression": "false"}]});
        enforce(&admin, &failure_policy.to_lowercase(), spec).await;
        let object = json!({"apiVersion": "example.com/v1", "kind": "Box", "metadata": {"generateName": "a"}});
        admin.post(BOXES_V1, object).await
    };
    create("Ignore").await.ok();
    let (_, message) = create("Fail").await.err();
    assert!(message.contains("failed to convert object version"), "{message}");
}

#[tokio::test]
async fn checks_of_policies_are_counted_by_what_went_wrong() {
    let cluster = Cluster::start().await;
    let admin = cluster.admin();
    let costly = "[1, 2].all(i, authorizer.path('/a').check('get').allowed())";
    for (error_type, expressions) in [
        ("no_error", vec!["false"]),
        ("invalid_error", vec!["object.missing == 1"]),
        ("out_of_budget", vec![costly; 20]),
    ] {
        let name = error_type.replace('_', "-");
        let validations: Value = expressions.iter().map(|e| json!({"expression": e})).collect();
        let spec = json!({"matchConstraints": on_create("", "v1", "configmaps"), "validations": validations});
        enforce(&admin, &name, spec).await;
        admin.post(CONFIG_MAPS, config_map("a", json!({}))).await.err();
        let metrics = admin.metrics().await;
        let own = |line: &&str| line.contains("admission_policy_check_total{") && line.contains(&format!("\"{name}\""));
        let counted: Vec<_> = metrics.lines().filter(own).collect();
        assert!(
            matches!(counted[..], [line] if line.contains(&format!("\"{error_type}\""))),
            "{counted:?}"
        );
    }
    admin
        .delete("/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies/no-error")
        .await
        .ok();
    until("the series of the deleted policy are gone", async || {
        admin.post(CONFIG_MAPS, config_map("a", json!({}))).await.err();
        !admin.metrics().await.contains(r#"policy="no-error""#)
    })
    .await;
    assert!(admin.metrics().await.contains(r#"policy="invalid-error""#));
}

#[tokio::test]
async fn a_policy_notes_each_value_once_in_the_audit_log() {
    let mut log = Default::default();
    let cluster = audit::start(|options, dir| {
        let policy = "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata}]}";
        options.policy = Some(write(dir, "everything.yaml", policy));
        log = options.log.insert(audit::log(dir)).path.clone();
    })
    .await;
    let admin = cluster.admin();
    let notes = json!([{"key": "name", "valueExpression": "string(object.metadata.name)"},
        {"key": "empty", "valueExpression": "''"}]);
    let spec = json!({"matchConstraints": on_create("", "v1", "configmaps"), "auditAnnotations": notes});
    enforce(&admin, "p", spec).await;
    let second = json!({"metadata": {"name": "q"}, "spec": {"policyName": "p", "validationActions": ["Audit"]}});
    let bindings = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings";
    admin.create(bindings, second).await;
    admin.create(CONFIG_MAPS, config_map("noted", json!({}))).await;
    let is_it = |event: &Value| event["objectRef"]["name"] == "noted" && event["stage"] == "ResponseComplete";
    let event = || audit::events(&log).into_iter().find(is_it);
    until("the request is logged", async || event().is_some()).await;
    let notes = &event().unwrap()["annotations"];
    assert_eq!((&notes["p/name"], &notes["p/empty"]), (&json!("noted"), &Value::Null));
}
