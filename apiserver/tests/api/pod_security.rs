//! Pod security admission.
use super::harness::{Answer, Cluster, Store, User, until, warnings};
use super::*;

fn labelled(name: &str, labels: &[(&str, &str)]) -> Value {
    let labels: Value = labels
        .iter()
        .map(|(key, value)| (format!("pod-security.kubernetes.io/{key}"), *value))
        .collect();
    json!({"metadata": {"name": name, "labels": labels}})
}

/// Creates a namespace that takes pods, and returns its path.
pub async fn namespace(admin: &User, name: &str, labels: &[(&str, &str)]) -> String {
    admin.create(NAMESPACES, labelled(name, labels)).await;
    let path = format!("{NAMESPACES}/{name}");
    admin
        .create(
            &format!("{path}/serviceaccounts"),
            json!({"metadata": {"name": "default"}}),
        )
        .await;
    path
}

fn outcome(answer: Answer) -> Value {
    // Warnings about fields are not this plugin's.
    let mut warnings = warnings(&answer);
    warnings.retain(|warning| {
        !["spec.", "metadata.", "template."]
            .iter()
            .any(|field| warning.starts_with(field))
    });
    json!([answer.code, answer.json()["message"], warnings])
}

/// What a server answers to each case under each standard.
pub async fn verdicts(admin: &User) -> Vec<Value> {
    let cases: Vec<Value> = serde_saphyr::from_str(include_str!("pod_security.yaml")).unwrap();
    let mut all = Vec::new();
    for level in ["baseline", "restricted"] {
        for version in ["v1.0", "v1.18", "v1.22", "v1.24", "v1.28", "v1.31", "v1.34", "latest"] {
            let labels = [("enforce", level), ("enforce-version", version)];
            let at = namespace(admin, &format!("{level}-{}", version.replace('.', "")), &labels).await;
            for case in &cases {
                let template = json!({"metadata": {"name": "a"}, "template": case});
                all.push(outcome(
                    admin.post(&format!("{at}/podtemplates?dryRun=All"), template).await,
                ));
                let mut pod = case.clone();
                pod["metadata"]["name"] = "a".into();
                let answer = admin.post(&format!("{at}/pods?dryRun=All"), pod).await;
                assert!(matches!(answer.code, 201 | 403), "{}", answer.json());
                all.push(outcome(answer));
            }
        }
    }
    all
}

/// What a server answers while a namespace with pods becomes stricter.
pub async fn tightening(admin: &User) -> Vec<Value> {
    let at = namespace(admin, "old", &[("warn", "baseline")]).await;
    let (pods, mut all) = (format!("{at}/pods"), Vec::new());
    for name in ["e", "d", "c", "b", "a"] {
        let mut pod = pod(name, json!({}));
        pod["spec"]["hostPID"] = (name > "c").into();
        all.push(admin.post(&pods, pod).await);
    }
    for labels in [
        &[("enforce", "strict"), ("warn-version", "1.30")][..],
        &[("enforce", "baseline")],
        &[("enforce", "restricted"), ("warn", "restricted")],
    ] {
        all.push(admin.patch(&at, "merge", labelled("old", labels)).await);
    }
    let dry = format!("{pods}?dryRun=All");
    until("the label acts", async || {
        admin.post(&dry, pod("new", json!({}))).await.code == 403
    })
    .await;
    for (path, patch) in [
        ("a", json!({"metadata": {"labels": {"a": "b"}}})),
        ("a", json!({"spec": {"containers": [{"name": "c", "image": "other"}]}})),
        (
            "a/ephemeralcontainers",
            json!({"spec": {"ephemeralContainers": [{"name": "debug", "image": "i"}]}}),
        ),
        ("a/status", json!({"status": {"message": "m"}})),
    ] {
        all.push(admin.patch(&format!("{pods}/{path}"), "strategic-merge", patch).await);
    }
    all.push(
        admin
            .post("/apis/apps/v1/namespaces/old/deployments", deployment("a", 1))
            .await,
    );
    all.push(
        admin
            .patch(&at, "merge", labelled("old", &[("enforce", "baseline")]))
            .await,
    );
    all.into_iter().map(outcome).collect()
}

#[tokio::test]
async fn the_configuration_sets_defaults_and_exemptions() {
    let configuration = json!({
        "apiVersion": "pod-security.admission.config.k8s.io/v1", "kind": "PodSecurityConfiguration",
        "defaults": {"enforce": "restricted", "enforce-version": "v1.30"},
        "exemptions": {"usernames": ["root"], "namespaces": ["free"], "runtimeClasses": ["vm"]},
    });
    let dir = tempfile::tempdir().unwrap();
    let file = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration",
        "plugins": [{"name": "PodSecurity", "path": "first.json"}, {"name": "PodSecurity", "path": "never-read.json"}]});
    harness::write(dir.path(), "first.json", &configuration.to_string());
    let file = harness::write(dir.path(), "admission.json", &file.to_string());
    let c = Cluster::start_with(dir, Store::Embedded, |o| o.access.admission.read_file(&file).unwrap()).await;
    let (admin, mut pod) = (c.admin(), pod("a", json!({})));
    let (_, message) = admin.post(PODS, pod.clone()).await.err();
    assert!(message.contains(r#"violates PodSecurity "restricted:v1.30""#));
    c.user("root", &["system:masters"])
        .create(&format!("{PODS}?dryRun=All"), pod.clone())
        .await;
    for (name, labels) in [("free", &[][..]), ("lenient", &[("enforce", "baseline")])] {
        admin
            .create(&(namespace(&admin, name, labels).await + "/pods"), pod.clone())
            .await;
    }
    let pinned = labelled("free", &[("enforce-version", "latest")]);
    let ignored = warnings(&admin.patch(&format!("{NAMESPACES}/free"), "merge", pinned).await);
    assert!(ignored[0].ends_with("the policy (enforce=restricted:latest) will be ignored"));
    // Labels that ask for nothing, or for the defaults, lose nothing by the exemption.
    for level in ["privileged", "restricted"] {
        let labels = [("enforce", level), ("enforce-version", "v1.30"), ("warn", "privileged")];
        let answer = admin
            .patch(&format!("{NAMESPACES}/free"), "merge", labelled("free", &labels))
            .await;
        assert_eq!((answer.code, warnings(&answer)), (200, vec![]), "{level}");
    }
    admin
        .create(
            "/apis/node.k8s.io/v1/runtimeclasses",
            json!({"metadata": {"name": "vm"}, "handler": "vm"}),
        )
        .await;
    pod["spec"]["runtimeClassName"] = "vm".into();
    admin.create(PODS, pod).await;
}
