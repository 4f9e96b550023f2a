//! What simulated nodes make of workloads.

use crate::harness::*;
use keelson_machinery::tree::{items, text};
use serde_json::{Value, json};
use std::collections::HashSet;

const CLAIMS: &str = "/api/v1/namespaces/default/persistentvolumeclaims";
const JOBS: &str = "/apis/batch/v1/namespaces/default/jobs";

#[tokio::test]
async fn workloads_run_claims_bind_and_load_balancers_get_addresses() {
    let (_cluster, api) = start("--nodes 3 --zones 2 --kubernetes 1.36");
    assert_eq!(api.get("/version").await["minor"], "36");
    let nodes = api.get(NODES).await;
    let zones = items(&nodes["items"])
        .iter()
        .map(|node| text(&node["metadata"]["labels"]["topology.kubernetes.io/zone"]));
    assert_eq!(zones.collect::<Vec<_>>(), ["zone-1", "zone-2", "zone-1"]);

    let size = |size: &str| json!({"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": size}}});
    api.create(CLAIMS, json!({"metadata": {"name": "data"}, "spec": size("1Gi")}))
        .await;
    let mut web = deployment("web", 4);
    web["spec"]["template"]["spec"]["volumes"] =
        json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
    api.create(DEPLOYMENTS, web).await;
    let spec = json!({"type": "LoadBalancer", "selector": {"app": "web"}, "ports": [{"port": 80}]});
    api.create(SERVICES, json!({"metadata": {"name": "web"}, "spec": spec}))
        .await;
    api.wait_for(SERVICES, "web", |service| {
        service["status"]["loadBalancer"]["ingress"][0]["ip"].is_string()
    })
    .await;
    api.wait_for("/api/v1/namespaces/default/endpoints", "web", |endpoints| {
        let addresses = items(&endpoints["subsets"][0]["addresses"])
            .iter()
            .map(|address| text(&address["ip"]));
        addresses.collect::<HashSet<_>>().len() == 4
    })
    .await;
    let first_pod = format!("{PODS}/{}", text(&api.get(PODS).await["items"][0]["metadata"]["name"]));
    for path in [
        format!("{first_pod}/log"),
        format!("{first_pod}/proxy/"),
        format!("{NODES}/node-1/proxy/pods"),
    ] {
        assert_has(api.try_send("GET", &path, &Value::Null).await.unwrap_err(), "simulated");
    }

    api.patch(CLAIMS, "data", json!({"spec": size("2Gi")})).await;
    api.wait_for(CLAIMS, "data", |claim| claim["status"]["capacity"]["storage"] == "2Gi")
        .await;
    api.delete(DEPLOYMENTS, "web").await;
    api.delete(CLAIMS, "data").await;
    api.wait_for_all("/api/v1/persistentvolumes", |volumes| volumes.is_empty())
        .await;

    let mut template = pod("job");
    template["spec"]["restartPolicy"] = "Never".into();
    api.create(
        JOBS,
        json!({"metadata": {"name": "job"}, "spec": {"completions": 2, "template": template}}),
    )
    .await;
    api.wait_for(JOBS, "job", |job| job["status"]["succeeded"] == 2).await;
}

#[tokio::test]
async fn pods_follow_their_rules_and_become_problems() {
    let rules = tempfile::NamedTempFile::new().unwrap();
    let text_of_rules = "[{selector: app=crash, exit: 3}, {selector: app=image, pull-error: true}, {selector: app=manual, manual: true}]";
    std::fs::write(&rules, text_of_rules).unwrap();
    let (_cluster, api) = start(&format!("--fast --pods {}", rules.path().display()));
    for name in ["manual", "crash", "image"] {
        api.create(PODS, pod(name)).await;
    }
    let mut needy = pod("needy");
    needy["spec"]["containers"][0]["env"] =
        json!([{"name": "A", "valueFrom": {"configMapKeyRef": {"name": "late", "key": "a"}}}]);
    api.create(PODS, needy).await;
    let container = |pod: &Value| pod["status"]["containerStatuses"][0].clone();
    let waits_with =
        |words: &'static str| move |pod: &Value| text(&container(pod)["state"]["waiting"]["message"]).contains(words);
    api.wait_for(PODS, "needy", waits_with("not found")).await;
    api.create(CONFIG_MAPS, named("late")).await;
    api.wait_for(PODS, "needy", waits_with("find key a")).await;
    api.patch(CONFIG_MAPS, "late", json!({"data": {"a": ""}})).await;
    api.wait_for(PODS, "needy", |pod| container(pod)["ready"] == true).await;
    api.wait_for(PODS, "crash", |pod| container(pod)["restartCount"].as_u64() > Some(3))
        .await;

    poll_until("two problems", async || {
        let problems = api
            .get(&format!(
                "/apis/insight.keelson.io/{}/problems",
                keelson_insight::VERSION
            ))
            .await
            .to_string();
        problems.contains("exited with code 3") && problems.contains("ImagePullFailing")
    })
    .await;
    assert_eq!(container(&api.get(&format!("{PODS}/manual")).await), Value::Null);
    api.delete(PODS, "manual").await;
    api.wait_for(PODS, "manual", Value::is_null).await;
}

#[tokio::test]
async fn pods_leave_a_node_that_is_off_for_one_that_the_test_has_created() {
    let (cluster, api) = start("--fast");
    api.create(DEPLOYMENTS, deployment("web", 1)).await;
    api.wait_for(DEPLOYMENTS, "web", |web| web["status"]["readyReplicas"] == 1)
        .await;
    api.create(
        NODES,
        json!({"metadata": {"name": "own"}, "status": {"capacity": {"cpu": "2"}}}),
    )
    .await;
    api.wait_for(NODES, "own", |node| {
        node["status"]["allocatable"]["pods"] == "110" && node["status"]["allocatable"]["cpu"] == "2"
    })
    .await;

    cluster.run(&words("node off node-1")).unwrap();
    let has_moved = |pod: &&Value| pod["spec"]["nodeName"] == "own" && pod["status"]["phase"] == "Running";
    let pods = api.wait_for_all(PODS, |pods| pods.iter().any(has_moved)).await;
    let stranded = pods.iter().find(|pod| pod["spec"]["nodeName"] == "node-1").unwrap();
    assert!(!keelson_kinds::crd::is_true(stranded, "Ready"), "{stranded}");
    cluster.run(&words("node on node-1")).unwrap();
    api.wait_for_all(PODS, |pods| pods.len() == 1).await;
    api.wait_for(NODES, "node-1", |node| node["spec"]["taints"].is_null())
        .await;
}

#[tokio::test]
async fn a_namespace_that_is_deleted_at_once_leaves_nothing() {
    let (_cluster, api) = start("");
    for _ in 0..5 {
        api.create(NAMESPACES, named("brief")).await;
        api.create("/apis/apps/v1/namespaces/brief/deployments", deployment("web", 3))
            .await;
        api.delete(NAMESPACES, "brief").await;
        api.wait_for(NAMESPACES, "brief", Value::is_null).await;
        for resource in ["configmaps", "serviceaccounts", "pods"] {
            assert_eq!(
                api.get(&format!("{NAMESPACES}/brief/{resource}")).await["items"],
                json!([])
            );
        }
    }
}

#[tokio::test]
async fn a_pod_without_a_node_is_marked_before_it_is_removed() {
    let (_cluster, api) = start("--nodes=0 --controllers=none");
    api.create(PODS, pod("pending")).await;
    let mut watch = api.watch(PODS).await;
    api.delete(PODS, "pending").await;
    for expected in ["MODIFIED", "DELETED"] {
        let event = watch.next().await;
        assert_eq!(event["type"], expected);
        assert!(event["object"]["metadata"]["deletionTimestamp"].is_string(), "{event}");
    }
}
