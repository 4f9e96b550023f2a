//! Rules that hold beyond one object: for each form of a body, for a resize, for a selector.
use super::harness::{Cluster, JSON, PROTOBUF, User, warnings};
use super::*;
use http::Method;

async fn write(admin: &User, method: Method, path: &str, kind: &str, body: Vec<u8>) -> Vec<String> {
    let answer = admin.send(method, path, &[("content-type", kind)], body).await;
    assert!(answer.code < 300, "{}", answer.text());
    warnings(&answer)
}

#[tokio::test]
async fn every_sort_of_body_is_warned_of() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let amounts = json!({"limits": {"memory": "1.6Gi"}, "requests": {"memory": "128m"}});
    let expected = |at: &str| {
        vec![
            format!(
                "{at}[0].resources.limits[memory]: fractional byte value \"1717986918400m\" is invalid, must be an integer"
            ),
            format!(
                "{at}[0].resources.requests[memory]: fractional byte value \"128m\" is invalid, must be an integer"
            ),
        ]
    };
    let mut object = pod("json", json!({}));
    object["spec"]["containers"][0]["resources"] = amounts.clone();
    let of_pod = expected("spec.containers");
    let named = |name: &str| {
        let mut object = object.clone();
        object["metadata"]["name"] = name.into();
        object
    };
    let body = named("json").to_string().into_bytes();
    assert_eq!(write(&admin, Method::POST, PODS, JSON, body).await, of_pod);

    let yaml = "{apiVersion: v1, kind: Pod, metadata: {name: yaml}, spec: {containers: [{name: c, image: i, \
                resources: {limits: {memory: 1.6Gi}, requests: {memory: 128m}}}]}}";
    let told = write(&admin, Method::POST, PODS, "application/yaml", yaml.into()).await;
    assert_eq!(told, of_pod);

    let body = harness::protobuf(&named("protobuf"));
    assert_eq!(write(&admin, Method::POST, PODS, PROTOBUF, body).await, of_pod);

    admin.create(DEPLOYMENTS, deployment("web", 1)).await;
    let web = format!("{DEPLOYMENTS}/web");
    let patch = json!({"spec": {"template": {"spec": {"containers": [{"name": "c", "resources": amounts}]}}}});
    let kind = "application/strategic-merge-patch+json";
    let told = write(&admin, Method::PATCH, &web, kind, patch.to_string().into()).await;
    assert_eq!(told, expected("spec.template.spec.containers"));
    // Nothing new, nothing to tell.
    let patch = json!({"metadata": {"labels": {"a": "b"}}}).to_string();
    assert!(write(&admin, Method::PATCH, &web, kind, patch.into()).await.is_empty());
}

#[tokio::test]
async fn a_resize_keeps_the_class_of_the_pod() {
    let c = Cluster::start().await;
    let admin = c.admin();
    let mut object = pod("p", json!({}));
    let amounts = |cpu: &str, limit: &str| json!({"requests": {"cpu": cpu}, "limits": {"cpu": limit}});
    object["spec"]["containers"][0]["resources"] = amounts("1", "2");
    admin.create(PODS, object).await;
    let resize = async |resources: Value| {
        let patch = json!({"spec": {"containers": [{"name": "c", "resources": resources}]}});
        admin.patch(&format!("{PODS}/p/resize"), "strategic-merge", patch).await
    };
    let resized = resize(amounts("2", "3")).await.ok();
    assert_eq!(resized["spec"]["containers"][0]["resources"], amounts("2", "3"));
    let full = json!({"requests": {"cpu": "1", "memory": "1Gi"}, "limits": {"cpu": "1", "memory": "1Gi"}});
    assert_eq!(
        resize(full).await.refusal(422),
        "Pod \"p\" is invalid: spec: Invalid value: \"Burstable\": Pod QOS Class may not change as a result of resizing"
    );
    // A request alone comes back from the limit.
    let removed = json!({"requests": {"cpu": null}, "limits": {"cpu": null}});
    let answer = resize(removed).await;
    answer.assert_refused(422, "resource requests cannot be removed");
}

#[tokio::test]
async fn label_keys_become_part_of_the_selector() {
    let c = Cluster::start().await;
    let mut object = pod("p", json!({"app": "a", "hash": "1"}));
    object["spec"]["topologySpreadConstraints"] = json!([{
        "maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {"matchLabels": {"app": "a"}}, "matchLabelKeys": ["hash", "none"],
    }]);
    let made = c.admin().create(PODS, object).await;
    assert_eq!(
        made["spec"]["topologySpreadConstraints"][0]["labelSelector"],
        json!({"matchLabels": {"app": "a"}, "matchExpressions": [{"key": "hash", "operator": "In", "values": ["1"]}]})
    );
}
