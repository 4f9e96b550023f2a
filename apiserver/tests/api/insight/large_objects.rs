//! What a tenant puts into its objects does not choose what a reader's request costs.

use super::*;

const RESPONSE_BYTES_MAX: usize = 2 << 20;

fn ingress_with_missing_secrets(count: usize) -> Value {
    let secrets = Value::from_iter((0..count).map(|number| json!({"secretName": format!("s{number}")})));
    let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
    json!({"metadata": {"name": "web"}, "spec": {"defaultBackend": backend, "tls": secrets}})
}

#[tokio::test]
async fn a_namespace_with_many_or_long_problems_hides_none_of_another() {
    let cluster = start().await;
    let admin = cluster.admin();
    admin.create("/api/v1/nodes", named("Node", "n")).await;
    create_namespace(&admin, "quiet").await;
    for (namespace, count) in [("default", 3000), ("quiet", 1)] {
        let path = format!("/apis/networking.k8s.io/v1/namespaces/{namespace}/ingresses");
        admin.create(&path, ingress_with_missing_secrets(count)).await;
    }
    let long_message = "Insufficient example.com/device, ".repeat(20_000);
    let condition =
        json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": long_message});
    for number in 0..5 {
        let status = json!({"phase": "Pending", "conditions": [condition]});
        place(&admin, "default", &format!("web-h-{number}"), "", status).await;
    }

    until("the last Ingress is judged", async || {
        let reasons = rows(&admin, "namespaces/quiet/problems", "/reason").await;
        reasons.iter().any(|reason| reason == "TLSSecretMissing")
    })
    .await;
    let problems = list(&admin, "problems").await;
    assert_eq!(items(&problems["items"]).len(), 1000);
    let is_of_quiet =
        |problem: &Value| problem["object"] == json!({"kind": "Secret", "namespace": "quiet", "name": "s0"});
    assert!(items(&problems["items"]).iter().any(is_of_quiet));
    let warnings = problems["warnings"].to_string();
    assert!(
        warnings.contains("namespace default has more than 1000 problems"),
        "{warnings}"
    );

    for resource in ["problems", "explanations"] {
        let response = admin.get(&format!("{ROOT}/{resource}")).await;
        assert!(
            response.body.len() < RESPONSE_BYTES_MAX,
            "{resource}: {}",
            response.body.len()
        );
        assert!(items(&response.ok()["items"]).len() >= 5);
    }
}

#[tokio::test]
async fn the_depth_of_an_object_multiplies_neither_its_yaml_nor_its_differences() {
    const THINGS: &str = "/apis/example.com/v1/namespaces/default/things";
    let cluster = start().await;
    let admin = cluster.admin();
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    definitions::define(&admin, definition_of("Thing", "Namespaced", schema)).await;
    let mut spec = json!("a\n".repeat(50_000));
    for _ in 0..60 {
        spec = json!({"a": spec});
    }
    let thing = json!({"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "t"}, "spec": spec});
    let revision = admin.create(THINGS, thing).await["metadata"]["resourceVersion"].take();

    let changes = format!("{ROOT}/namespaces/default/changes?kind=things.example.com&name=t");
    for (path, media_type) in [
        (format!("{changes}&content=true"), harness::JSON),
        (format!("{changes}&to={}", text(&revision)), harness::JSON),
        (format!("{THINGS}/t"), "application/yaml"),
        (THINGS.to_owned(), "application/yaml"),
    ] {
        let response = admin.get_as(&path, media_type).await;
        let bytes = response.body.len();
        assert_eq!(response.code, 200, "{path}");
        assert!((100_000..RESPONSE_BYTES_MAX).contains(&bytes), "{path}: {bytes}");
        assert!(keelson_yaml::parse(&response.body).is_ok(), "{path}");
    }
}
