//! Whatever the API server accepts, the controllers and the scheduler read; what is damaged costs only itself.
#[path = "../../../apiserver/tests/api/generated/changes.rs"]
#[allow(dead_code, reason = "the API server's tests use the rest")]
mod changes;
#[path = "../../../apiserver/tests/api/generated/extremes.rs"]
mod extremes;

use crate::flows::deployment;
use crate::plain::get;
use crate::pointer::set;
use crate::world::{World, until};
use changes::Generator;
use http::Method;
use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet};
use k8s_openapi::api::core::v1::{Event, Namespace, Pod};
use keelson_client::ObjectExt;
use keelson_upstream::{Features, KubernetesVersion};
use rand::prelude::*;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::path::Path;

/// Cases of each kind that run by default; `KEELSON_TEST_ALL=1` runs all, and `KEELSON_SEED` chooses others.
const SAMPLE_PER_KIND: usize = 12;
/// Cases that share a cluster. More would keep its controllers busy for minutes.
const CASES_PER_CLUSTER: usize = 600;
/// Only the API server reads these, and many of them would disturb it.
const SERVERS_OWN: [&str; 4] = [
    "admissionregistration",
    "apiextensions",
    "apiregistration",
    "flowcontrol",
];
const JSON: &str = "application/json";

async fn send(w: &World, method: Method, path: &str, object: &Value) -> keelson_client::Result<Value> {
    let body = w
        .admin
        .exchange(method, path, JSON, JSON, Some(extremes::body(object)))
        .await?;
    keelson_client::json::decode(path, &body)
}

/// Creates a Deployment, and returns it once its pod runs.
async fn deploy(w: &World, namespace: &str, object: &Value) -> Value {
    let collection = format!("/apis/apps/v1/namespaces/{namespace}/deployments");
    send(w, Method::POST, &collection, object).await.unwrap();
    let path = format!("{collection}/{}", object["metadata"]["name"].as_str().unwrap());
    until(&path, || async {
        Some(get(w, &path).await).filter(|d| d["status"]["availableReplicas"] == 1)
    })
    .await
}

async fn namespace(w: &World, name: &str) {
    let namespace = json!({"metadata": {"name": name}});
    w.objects_in::<Namespace>("").create(namespace).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deployment_with_any_time_gets_its_pods_and_keeps_the_time() {
    let w = World::with_node("n1").await;
    let times = [
        "0000-01-01T00:00:00+23:00",
        "0000-01-01T00:00:00Z",
        "9999-12-31T00:00:00Z",
        "9999-12-31T23:59:59Z",
        "9999-12-31T23:59:59-23:00",
    ];
    for (n, time) in times.into_iter().enumerate() {
        let mut object = deployment(&format!("d{n}"), 1);
        object["spec"]["template"]["metadata"]["creationTimestamp"] = time.into();
        let running = deploy(&w, "default", &object).await;
        let sets = get(&w, &format!("/apis/apps/v1/replicasets?labelSelector=app%3Dd{n}")).await;
        assert_eq!(sets["items"].as_array().unwrap().len(), 1, "{time}");
        for object in [&running, &sets["items"][0]] {
            assert_eq!(object["spec"]["template"]["metadata"]["creationTimestamp"], time);
        }
    }
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_object_is_neither_replaced_nor_orphaned_and_goes_with_its_namespace() {
    let w = World::with_node("n1").await;
    namespace(&w, "team").await;
    deploy(&w, "team", &deployment("web", 1)).await;
    let pods = async || {
        let pods = w.objects_in::<Pod>("team").labelled("app=web").await;
        pods.into_iter()
            .map(|pod| (pod.metadata.uid, pod.metadata.deletion_timestamp))
            .collect::<Vec<_>>()
    };
    let before = pods().await;
    let sets = w.objects_in::<ReplicaSet>("team").list().await;
    let name = sets[0].name();
    w.damage(&format!("/registry/replicasets/team/{name}")).await;
    let named = format!("reason=Unreadable,involvedObject.name={name}");
    until("an Event", || async {
        w.objects_in::<Event>("team").with_fields(&named).await.pop()
    })
    .await;
    let reported = ("replicasets.apps".to_owned(), format!("team/{name}"));
    assert!(w.health.unreadable().contains_key(&reported));

    deploy(&w, "team", &deployment("other", 1)).await;
    assert_eq!(pods().await, before);
    assert_eq!(w.objects_in::<ReplicaSet>("team").list().await.len(), 1);

    // The only one of its kind there.
    w.damage("/registry/secrets/team/s").await;
    let namespaces = w.objects_in::<Namespace>("");
    namespaces.delete("team").await;
    until("the namespace is gone", || async {
        let is_gone = namespaces.0.get_opt("team").await.unwrap().is_none();
        (is_gone && w.health.unreadable().is_empty()).then_some(())
    })
    .await;
    assert_eq!(get(&w, "/api/v1/secrets?includeDamaged=true").await["items"], json!([]));
    assert!(w.objects_in::<Deployment>("team").list().await.is_empty());
    w.stop().await;
}

/// The collection and a valid object of each kind.
fn kinds() -> Vec<(String, Value)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../apiserver/tests/api/cases");
    let mut files: Vec<_> = std::fs::read_dir(folder).unwrap().map(|f| f.unwrap().path()).collect();
    files.sort();
    let read = |file| serde_saphyr::from_str::<Vec<Value>>(&std::fs::read_to_string(file).unwrap()).unwrap();
    let all = files.iter().flat_map(read);
    let all = all.map(|kind| (kind["path"].as_str().unwrap().to_owned(), kind["object"].clone()));
    let mut seen = HashSet::new();
    all.filter(|(path, _)| !SERVERS_OWN.iter().any(|group| path.contains(group)) && seen.insert(path.clone()))
        .collect()
}

/// A collection, a valid object of it, and a change.
type Case = (String, Value, changes::Change);

#[tokio::test(flavor = "multi_thread")]
async fn the_components_read_the_extreme_values_of_every_kind() {
    let w = World::with_only_the_api(Features::new(KubernetesVersion::NEWEST)).await;
    let seed = std::env::var("KEELSON_SEED").map_or(1, |seed| seed.parse().unwrap());
    let (mut rng, mut cases) = (StdRng::seed_from_u64(seed), Vec::new());
    for (collection, base) in kinds() {
        let api_version = base["apiVersion"].as_str().unwrap();
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let id = keelson_machinery::resources::type_of(group, version, base["kind"].as_str().unwrap()).unwrap();
        let root = if group.is_empty() { "api" } else { "apis" };
        let schemas = get(&w, &format!("/openapi/v3/{root}/{api_version}")).await["components"]["schemas"].take();
        let mut changes = Generator::of_extremes(&schemas, &base).changes(id, &base);
        // These would be billions of pods, or an object without a name.
        changes.retain(|c| !["/spec/replicas", "/spec/parallelism", "/metadata"].contains(&c.pointer.as_str()));
        if !std::env::var("KEELSON_TEST_ALL").is_ok_and(|all| all == "1") {
            changes.shuffle(&mut rng);
            changes.truncate(SAMPLE_PER_KIND);
        }
        cases.extend(
            changes
                .into_iter()
                .map(|change| (collection.clone(), base.clone(), change)),
        );
    }
    w.stop().await;
    cases.shuffle(&mut rng);
    for cases in cases.chunks(CASES_PER_CLUSTER) {
        run_components_on(cases).await;
    }
}

async fn run_components_on(cases: &[Case]) {
    let w = World::with_only_the_api(Features::new(KubernetesVersion::NEWEST)).await;
    let account = json!({"metadata": {"name": "default"}});
    send(&w, Method::POST, "/api/v1/namespaces/default/serviceaccounts", &account)
        .await
        .unwrap();
    let mut accepted = 0;
    for (n, (collection, base, change)) in cases.iter().enumerate() {
        let (name, mut object) = (format!("case-{n}"), base.clone());
        object["metadata"]["name"] = name.as_str().into();
        let (mut method, mut path) = (Method::POST, collection.clone());
        if change.pointer.starts_with("/status") {
            let Ok(created) = send(&w, method, &path, &object).await else {
                continue;
            };
            (method, path, object) = (Method::PUT, format!("{path}/{name}/status"), created);
        }
        set(&mut object, &change.pointer, &change.value);
        accepted += usize::from(send(&w, method, &path, &object).await.is_ok());
    }
    assert!(accepted >= cases.len() / 4, "{accepted} of {}", cases.len());

    let options = keelson_controllers::Options {
        features: Features::new(KubernetesVersion::NEWEST),
        ..Default::default()
    };
    let metrics = options.metrics.clone();
    w.components(options);
    w.node("n1").await;
    namespace(&w, "team").await;
    let mut witness = deployment("witness", 1);
    // Generated pods may have taken the node's room.
    witness["spec"]["template"]["spec"]["priorityClassName"] = "system-node-critical".into();
    deploy(&w, "team", &witness).await;
    assert!(w.health.unreadable().is_empty(), "{:?}", w.health.unreadable());
    let page = metrics.render();
    let mut restarts = page
        .lines()
        .filter(|line| line.starts_with("keelson_controller_restarts_total"));
    assert_eq!(restarts.find(|line| !line.ends_with(" 0")), None);
    w.stop().await;
}
