//! Topology hints in EndpointSlices.
use crate::world::{World, until};
use serde_json::{Value, json};

/// Waits for the hints of Service `web`, each as `ZONE/NODE`.
async fn await_hints(w: &World, wanted: [&str; 2]) {
    let namespace = w.collection("discovery.k8s.io/v1/namespaces/default");
    let hint = |endpoint: &Value| {
        ["forZones", "forNodes"]
            .map(|key| endpoint["hints"][key][0]["name"].as_str().unwrap_or_default())
            .join("/")
    };
    until(&format!("the hints are {wanted:?}"), async || {
        let slices = namespace
            .get(
                "endpointslices?labelSelector=kubernetes.io/service-name%3Dweb",
                "/items",
            )
            .await;
        let endpoints = slices
            .as_array()?
            .iter()
            .filter_map(|slice| slice["endpoints"].as_array())
            .flatten();
        let mut hints: Vec<String> = endpoints.map(hint).collect();
        hints.sort();
        (hints == wanted).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hints_follow_the_service_and_the_nodes() {
    let w = World::start().await;
    let (nodes, services) = (w.collection("v1/nodes"), w.core("services"));
    let label = |key: &str, value: &str| json!({"metadata": {"labels": {key: value}}});
    for (name, zone) in [("a", "east"), ("b", "west")] {
        w.node(name).await;
        nodes.patch(name, label("topology.kubernetes.io/zone", zone)).await;
        w.create_pod(name, json!({"nodeName": "a"})).await;
        w.core("pods").patch(name, label("app", "web")).await;
    }
    let spec = json!({"selector": {"app": "web"}, "ports": [{"port": 80}], "trafficDistribution": "PreferSameNode"});
    services.create("web", json!({"spec": spec})).await;
    await_hints(&w, ["east/a", "east/a"]).await;
    services
        .patch("web", json!({"spec": {"trafficDistribution": "PreferSameZone"}}))
        .await;
    await_hints(&w, ["east/", "east/"]).await;

    services
        .patch(
            "web",
            json!({"metadata": {"annotations": {"service.kubernetes.io/topology-mode": "Auto"}}}),
        )
        .await;
    await_hints(&w, ["east/", "west/"]).await;
    w.await_event("web", "TopologyAwareHintsEnabled").await;
    nodes
        .patch("b", label("node-role.kubernetes.io/control-plane", ""))
        .await;
    await_hints(&w, ["/", "/"]).await;
    let why = w.await_event("web", "TopologyAwareHintsDisabled").await;
    assert!(why.starts_with("Insufficient Node information"), "{why}");
    w.stop().await;
}
