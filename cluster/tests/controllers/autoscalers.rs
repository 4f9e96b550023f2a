//! The autoscaler on a custom kind, with metrics APIs that the test plays.
use crate::plain::{BOATS, boat, define_boats, delete, get, patch, post, shows};
use crate::world::{World, now, until};
use keelson_client::transport::{BoxError, full};
use keelson_client::{Body, Client, Transport};
use keelson_upstream::{Features, KubernetesVersion};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::{CancellationToken, DropGuard};

const AUTOSCALERS: &str = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers";
const AUTOSCALER: &str = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers/web";
const TARGET: &str = "/apis/example.com/v1/namespaces/default/boats/web";
const CUSTOM: &str = "/apis/custom.metrics.k8s.io/v1beta2/namespaces/default";
const QUEUE: &str = "/apis/external.metrics.k8s.io/v1beta1/namespaces/default/queue";

/// Documents by path and query.
type Answers = Arc<Mutex<HashMap<String, Value>>>;

/// Answers what the API server has authorized but does not serve.
struct Adapter(Arc<dyn Transport>, Answers);

#[async_trait::async_trait]
impl Transport for Adapter {
    async fn send(&self, request: http::Request<Body>) -> Result<http::Response<Body>, BoxError> {
        let uri = request.uri().to_string();
        let response = self.0.send(request).await?;
        Ok(match self.1.lock().get(&uri) {
            Some(answer) if response.status() == 404 => http::Response::new(full(answer.to_string())),
            _ => response,
        })
    }
}

/// A world in which only the autoscaler runs, with the Boat `web` and its two ready pods.
async fn start() -> (World, Answers, DropGuard) {
    start_with(Features::default()).await
}

async fn start_with(features: Features) -> (World, Answers, DropGuard) {
    let w = World::with_only_the_api(features).await;
    define_boats(&w).await;
    post(&w, BOATS, boat("web")).await;
    let core = "/api/v1/namespaces/default";
    post(
        &w,
        &format!("{core}/serviceaccounts"),
        json!({"metadata": {"name": "default"}}),
    )
    .await;
    for name in ["a", "b"] {
        let containers =
            ["app", "log"].map(|c| json!({"name": c, "image": "i", "resources": {"requests": {"cpu": "1"}}}));
        let pod = json!({"metadata": {"name": name, "labels": {"app": "web"}}, "spec": {"containers": containers}});
        post(&w, &format!("{core}/pods"), pod).await;
        let status = json!({"phase": "Running", "startTime": "2020-01-01T00:00:00Z",
            "conditions": [{"type": "Ready", "status": "True"}]});
        patch(&w, &format!("{core}/pods/{name}/status"), json!({"status": status})).await;
    }
    let (answers, stop) = (Answers::default(), CancellationToken::new());
    let (server, shared) = (w.server.clone(), answers.clone());
    let client_for = move |name: &str| {
        let user = match name {
            "kube-controller-manager" => format!("system:{name}"),
            _ => format!("system:serviceaccount:kube-system:{name}"),
        };
        Client::new(
            Arc::new(Adapter(
                server.transport(&user, &["system:authenticated"]),
                shared.clone(),
            )),
            name,
        )
    };
    let options = keelson_controllers::Options {
        features,
        controllers: vec!["horizontal-pod-autoscaler-controller".into()],
        autoscaler: keelson_controllers::AutoscalerOptions {
            sync_period: Duration::from_millis(100),
            downscale_stabilization: Duration::ZERO,
            ..Default::default()
        },
        ..Default::default()
    };
    tokio::spawn(keelson_controllers::run(options, client_for, stop.clone()));
    (w, answers, stop.drop_guard())
}

async fn create(w: &World, name: &str, metrics: Value) {
    let target = json!({"apiVersion": "example.com/v1", "kind": "Boat", "name": "web"});
    let spec = json!({"scaleTargetRef": target, "maxReplicas": 10, "metrics": metrics});
    post(w, AUTOSCALERS, json!({"metadata": {"name": name}, "spec": spec})).await;
}

/// Waits for a condition with this reason, and returns its message.
async fn condition(w: &World, reason: &str) -> Value {
    until(reason, || async {
        let object = get(w, AUTOSCALER).await;
        let found = object["status"]["conditions"]
            .as_array()?
            .iter()
            .find(|c| c["reason"] == reason)?;
        Some(found["message"].clone())
    })
    .await
}

fn average(value: &str) -> Value {
    json!({"type": "AverageValue", "averageValue": value})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_kind_of_metric_scales_the_target() {
    let (w, answers, _running) = start().await;
    let usage = ["a", "b"].map(|pod| {
        let containers = ["app", "log"].map(|c| json!({"name": c, "usage": {"cpu": "750m", "memory": "2Mi"}}));
        json!({"metadata": {"name": pod}, "timestamp": now(), "window": "1m0.5s", "containers": containers})
    });
    let hits = ["a", "b"].map(|pod| json!({"describedObject": {"name": pod}, "value": "25"}));
    let lists = [
        (
            "/apis/metrics.k8s.io/v1beta1/namespaces/default/pods?labelSelector=app%3Dweb".into(),
            json!(usage),
        ),
        (
            format!("{CUSTOM}/pods/*/hits?labelSelector=app%3Dweb&metricLabelSelector=a%3Db"),
            json!(hits),
        ),
        (
            format!("{CUSTOM}/ingresses.networking.k8s.io/in/hits"),
            json!([{"value": "30"}]),
        ),
        (format!("{CUSTOM}/metrics/hits"), json!([{"value": "70"}])),
        (
            format!("{QUEUE}?labelSelector=a%3Db"),
            json!([{"value": "1"}, {"value": "2500m"}]),
        ),
    ];
    answers
        .lock()
        .extend(lists.map(|(uri, items)| (uri, json!({"items": items}))));
    answers.lock().insert(
        "/apis/custom.metrics.k8s.io".into(),
        json!({"versions": [{"version": "v1beta2"}]}),
    );

    // The default metric is 80 % of the requested CPU, and 75 % is within the tolerance.
    create(&w, "web", json!([])).await;
    shows(&w, AUTOSCALER, "/status/desiredReplicas", json!(2)).await;
    let (selector, ten) = (
        json!({"matchLabels": {"a": "b"}}),
        json!({"type": "Value", "value": "10"}),
    );
    let ingress = json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "name": "in"});
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "name": "other"});
    for (field, source, replicas, current) in [
        (
            "resource",
            json!({"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}),
            3,
            json!({"averageUtilization": 75, "averageValue": "1500m"}),
        ),
        (
            "containerResource",
            json!({"name": "memory", "container": "log", "target": average("1Mi")}),
            4,
            json!({"averageValue": "2Mi"}),
        ),
        (
            "pods",
            json!({"metric": {"name": "hits", "selector": selector}, "target": average("10")}),
            5,
            json!({"averageValue": "25"}),
        ),
        (
            "object",
            json!({"metric": {"name": "hits"}, "describedObject": ingress, "target": ten}),
            6,
            json!({"value": "30"}),
        ),
        (
            "object",
            json!({"metric": {"name": "hits"}, "describedObject": namespace, "target": average("10")}),
            7,
            json!({"averageValue": "35"}),
        ),
        (
            "external",
            json!({"metric": {"name": "queue", "selector": selector}, "target": ten}),
            1,
            json!({"value": "3500m"}),
        ),
    ] {
        let kind = field[..1].to_uppercase() + &field[1..];
        patch(
            &w,
            AUTOSCALER,
            json!({"spec": {"metrics": [{"type": kind, field: source}]}}),
        )
        .await;
        shows(
            &w,
            AUTOSCALER,
            &format!("/status/currentMetrics/0/{field}/current"),
            current,
        )
        .await;
        shows(&w, TARGET, "/spec/replicas", json!(replicas)).await;
    }
    until("the event of the first change", || async {
        let events = get(&w, "/api/v1/namespaces/default/events").await.to_string();
        events.find("New size: 3; reason: cpu resource utilization (percentage of request) above target")
    })
    .await;
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conditions_say_why_the_target_is_left_alone() {
    let (w, answers, _running) = start().await;
    let set_queue = |length: &str| {
        answers
            .lock()
            .insert(QUEUE.into(), json!({"items": [{"value": length}]}))
    };
    let queue = json!({"type": "External", "external": {"metric": {"name": "queue"}, "target": average("10")}});
    let broken = json!({"type": "Pods", "pods": {"metric": {"name": "hits"}, "target": average("1")}});

    // With one metric failing, the other scales up but not down.
    set_queue("1");
    create(&w, "web", json!([broken, queue])).await;
    let message = condition(&w, "FailedGetPodsMetric").await.to_string();
    assert!(message.contains("no custom metrics API"), "{message}");
    assert_eq!(get(&w, TARGET).await["spec"]["replicas"], 2);
    set_queue("21");
    condition(&w, "ValidMetricFound").await;
    assert_eq!(get(&w, TARGET).await["spec"]["replicas"], 2);
    patch(
        &w,
        AUTOSCALER,
        json!({"spec": {"behavior": {"scaleUp": {"tolerance": "0.01"}}}}),
    )
    .await;
    shows(&w, TARGET, "/spec/replicas", json!(3)).await;
    set_queue("500");
    condition(&w, "ScaleUpLimit").await;
    patch(&w, AUTOSCALER, json!({"spec": {"maxReplicas": 4}})).await;
    shows(&w, TARGET, "/spec/replicas", json!(4)).await;
    condition(&w, "TooManyReplicas").await;

    create(&w, "rival", json!([queue])).await;
    let message = condition(&w, "AmbiguousSelector").await;
    assert_eq!(
        message,
        "pods by selector app=web are controlled by multiple HPAs: [default/rival default/web]"
    );
    delete(&w, &format!("{AUTOSCALERS}/rival")).await;
    condition(&w, "ValidMetricFound").await;

    patch(&w, TARGET, json!({"status": {"selector": null}})).await;
    condition(&w, "InvalidSelector").await;
    patch(&w, TARGET, json!({"spec": {"replicas": 0}})).await;
    condition(&w, "ScalingDisabled").await;
    patch(&w, AUTOSCALER, json!({"spec": {"scaleTargetRef": {"kind": "Raft"}}})).await;
    let message = condition(&w, "FailedGetScale").await.to_string();
    assert!(message.contains("no matches for kind"), "{message}");
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn too_many_metrics_are_not_read() {
    let (w, _, _running) = start().await;
    let metric = json!({"type": "Pods", "pods": {"metric": {"name": "hits"}, "target": average("1")}});
    create(&w, "web", vec![metric; 101].into()).await;
    let message = condition(&w, "LimitExceeded").await;
    assert_eq!(message, "the autoscaler's metrics exceed the limit of 100; use fewer");
    w.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_autoscaler_leaves_only_the_zero_that_it_has_set() {
    let (world, answers, _running) = start_with(Features::new(KubernetesVersion::V1_37)).await;
    let set_queue = |length: &str| {
        answers
            .lock()
            .insert(QUEUE.into(), json!({"items": [{"value": length}]}))
    };
    set_queue("0");
    let queue = json!({"type": "External", "external": {"metric": {"name": "queue"}, "target": average("10")}});
    create(&world, "web", json!([queue])).await;
    patch(&world, AUTOSCALER, json!({"spec": {"minReplicas": 0}})).await;
    condition(&world, "ScaledToZero").await;
    shows(&world, TARGET, "/spec/replicas", json!(0)).await;
    shows(&world, AUTOSCALER, "/status/conditions/0/observedGeneration", json!(2)).await;
    set_queue("30");
    shows(&world, TARGET, "/spec/replicas", json!(3)).await;
    patch(&world, TARGET, json!({"spec": {"replicas": 0}})).await;
    condition(&world, "ScalingDisabled").await;
    world.stop().await;
}
