//! Saves, resets and copies.

use crate::harness::*;
use keelson_machinery::meta;
use keelson_machinery::tree::{items, text};
use keelson_upstream::{Features, KubernetesVersion};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Returns the objects of every stored kind without their resourceVersions. Leases change by themselves.
async fn all_objects(api: &Api) -> BTreeMap<String, Value> {
    let features = Features::new(KubernetesVersion::NEWEST);
    let kinds = keelson_kinds::served(&features).filter(|kind| kind.is_stored() && kind.plural != "leases");
    let paths = kinds.map(|kind| {
        format!(
            "/{}/{}/{}",
            if kind.group.is_empty() { "api" } else { "apis" },
            kind.api_version(),
            kind.plural
        )
    });
    let mut objects = BTreeMap::new();
    for path in paths.chain([WIDGETS.to_owned()]) {
        for mut object in items(&api.get(&path).await["items"]).iter().cloned() {
            meta::unset(&mut object, "resourceVersion");
            objects.insert(
                format!("{path} {}/{}", meta::namespace(&object), meta::name(&object)),
                object,
            );
        }
    }
    objects
}

fn service(name: &str, number: u16) -> Value {
    json!({"metadata": {"name": name},
        "spec": {"type": "NodePort", "clusterIP": format!("10.96.0.{number}"), "ports": [{"port": 80, "nodePort": 30000 + number}]}})
}

#[tokio::test]
async fn a_reset_restores_every_object_past_finalizers_and_webhooks() {
    let (cluster, api) = start("--controllers none");
    api.define_widgets().await;
    api.wait_for(
        "/apis/apiregistration.k8s.io/v1/apiservices",
        "v1.example.com",
        Value::is_object,
    )
    .await;
    api.create(WIDGETS, widget("kept")).await;
    api.create(SERVICES, service("kept", 20)).await;
    for name in ["changed", "deleted", "replaced", "untouched"] {
        api.create(CONFIG_MAPS, named(name)).await;
    }
    cluster.save("base").unwrap();
    let saved = all_objects(&api).await;

    api.create(WIDGETS, widget("added")).await;
    api.delete(DEFINITIONS, "widgets.example.com").await;
    api.wait_for(WIDGETS, "kept", |widget| meta::deletion_timestamp(widget).is_some())
        .await;
    api.delete(SERVICES, "kept").await;
    api.create(SERVICES, service("added", 21)).await;
    api.patch(CONFIG_MAPS, "changed", json!({"data": {"a": "b"}})).await;
    api.delete(CONFIG_MAPS, "deleted").await;
    api.delete(CONFIG_MAPS, "replaced").await;
    let mut last_version = meta::resource_version(&api.create(CONFIG_MAPS, named("replaced")).await)
        .parse::<u64>()
        .unwrap();
    let webhook = json!({"name": "down.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
        "clientConfig": {"service": {"namespace": "default", "name": "added", "port": 80}},
        "rules": [{"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*"]}]});
    let configuration = json!({"metadata": {"name": "down"}, "webhooks": [webhook]});
    api.create(
        "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations",
        configuration,
    )
    .await;
    assert_has(
        api.try_send("POST", CONFIG_MAPS, &named("refused")).await.unwrap_err(),
        "the pods are simulated",
    );
    let mut watch = api.watch(CONFIG_MAPS).await;

    cluster.reset("base").unwrap();
    let restored = all_objects(&api).await;
    for key in saved.keys().chain(restored.keys()) {
        assert_eq!(restored.get(key), saved.get(key), "{key}");
    }
    api.create(CONFIG_MAPS, named("later")).await;
    for expected in [
        "DELETED replaced",
        "ADDED replaced",
        "ADDED deleted",
        "MODIFIED changed",
        "ADDED later",
    ] {
        let event = watch.next().await;
        assert_eq!(
            format!("{} {}", text(&event["type"]), meta::name(&event["object"])),
            expected
        );
        let version = meta::resource_version(&event["object"]).parse().unwrap();
        assert!(std::mem::replace(&mut last_version, version) < version);
    }
    api.create(SERVICES, service("freed", 21)).await;
    let mut same_port = service("same-port", 20);
    same_port["spec"]["clusterIP"] = Value::Null;
    assert_has(
        api.try_send("POST", SERVICES, &same_port).await.unwrap_err(),
        "port is already allocated",
    );

    let mut watch = api.watch(WIDGETS).await;
    cluster.reset("start").unwrap();
    assert_eq!(watch.next().await["type"], "DELETED");
    assert_eq!(api.get(WIDGETS).await, Value::Null);
    assert_has(cluster.reset("absent").unwrap_err(), "kubectl get saves");
}

#[tokio::test]
async fn the_api_servers_own_controllers_never_act_on_half_a_reset() {
    let (cluster, api) = start("--controllers none");
    api.define_widgets().await;
    let api_services = "/apis/apiregistration.k8s.io/v1/apiservices";
    api.wait_for(api_services, "v1.example.com", Value::is_object).await;
    api.create(WIDGETS, widget("kept")).await;
    api.create(SERVICES, service("kept", 20)).await;
    cluster.save("base").unwrap();
    let saved = all_objects(&api).await;
    for round in 0..20 {
        // A reset deletes a terminating definition before it restores it, and its cleanup may be under way.
        api.delete(DEFINITIONS, "widgets.example.com").await;
        api.delete(SERVICES, "kept").await;
        cluster.reset("base").unwrap();
        let restored = all_objects(&api).await;
        for key in saved.keys().chain(restored.keys()) {
            assert_eq!(restored.get(key), saved.get(key), "{key} in round {round}");
        }
    }
}

#[tokio::test]
async fn the_controllers_follow_a_reset_in_the_middle_of_their_work() {
    let (cluster, api) = start("");
    let wait_for_replicas = async |count: usize| {
        api.wait_for(DEPLOYMENTS, "web", |web| web["status"]["readyReplicas"] == count)
            .await;
        let pods = api.wait_for_all(PODS, |pods| pods.len() == count).await;
        pods.iter().map(|pod| meta::uid(pod).to_owned()).collect::<Vec<_>>()
    };
    api.create(DEPLOYMENTS, deployment("web", 3)).await;
    let saved_pods = wait_for_replicas(3).await;
    cluster.save("base").unwrap();
    for deletes in [true, false, true, false] {
        if deletes {
            // The garbage collector remembers the owners that it has seen go.
            api.delete(DEPLOYMENTS, "web").await;
        } else {
            api.patch(DEPLOYMENTS, "web", json!({"spec": {"replicas": 60}})).await;
        }
        api.wait_for_all(PODS, |pods| !(3..=4).contains(&pods.len())).await;
        cluster.reset("base").unwrap();
        assert_eq!(items(&api.get(PODS).await["items"]).len(), 3);
        api.patch(DEPLOYMENTS, "web", json!({"spec": {"replicas": 4}})).await;
        let pods = wait_for_replicas(4).await;
        assert!(saved_pods.iter().all(|uid| pods.contains(uid)), "{pods:?}");
    }
}

#[tokio::test]
async fn a_file_starts_a_copy_unless_it_is_damaged() {
    let shell = Shell::new();
    let (cluster, api) = start("--nodes 2 --kubernetes 1.36");
    api.define_widgets().await;
    let original = api.create(WIDGETS, widget("kept")).await;
    let file = shell.path("base.db").display().to_string();
    cluster.run(&["save", "base", "--to", &file]).unwrap();
    assert_eq!(shell.run(0, "stat -c %a base.db"), "600\n");

    let copy = keelson_test::Cluster::start_binary(KEELSON, &["--from", &file]).unwrap();
    let api = Api::from_kubeconfig(copy.kubeconfig());
    assert_eq!(
        meta::uid(&api.get(&format!("{WIDGETS}/kept")).await),
        meta::uid(&original)
    );
    assert_eq!(api.get("/version").await["minor"], "36");
    assert_eq!(items(&api.get(NODES).await["items"]).len(), 2);
    api.create(PODS, pod("new")).await;
    api.wait_for(PODS, "new", |pod| pod["status"]["phase"] == "Running")
        .await;
    assert_has(
        shell.run(1, "keelson test up --from base.db --kubernetes 1.35"),
        "saved under Kubernetes 1.36",
    );

    let whole = std::fs::read(&file).unwrap();
    for offset in (0..whole.len() - 64).step_by(whole.len() / 7) {
        let mut flipped = whole.clone();
        flipped[offset] ^= 1;
        for damaged in [&flipped[..], &whole[..offset]] {
            shell.write("damaged.db", damaged);
            assert_has(shell.run(1, "keelson test up --from damaged.db"), "damaged.db");
        }
    }
}
