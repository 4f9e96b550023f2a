//! The controllers crash after every write, or every second or third, and still do each thing once and in order.
use crate::replication;
use crate::statefulsets::{self, Journal, template};
use crate::world::{World, until};
use k8s_openapi::api::apps::v1::{ControllerRevision, Deployment, ReplicaSet};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use keelson_client::Client;
use keelson_client::transport::{Body, BoxError, Transport};
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

const CONTROLLERS: [&str; 6] = [
    "statefulset",
    "replicationcontroller",
    "replicaset",
    "deployment",
    "job",
    "serviceaccount",
];

/// Passes a number of writes on. The last one takes effect, but the crash comes before its answer.
struct Crashing {
    server: Arc<dyn Transport>,
    writes_left: Mutex<usize>,
    crash: CancellationToken,
}

#[async_trait::async_trait]
impl Transport for Crashing {
    async fn send(&self, request: http::Request<Body>) -> Result<http::Response<Body>, BoxError> {
        if request.method() == http::Method::GET || request.uri().path().contains("/events") {
            return self.server.send(request).await;
        }
        let mut left = self.writes_left.lock().await;
        if *left > 0 {
            let response = self.server.send(request).await?;
            *left -= usize::from(response.status().is_success());
            if *left > 0 {
                return Ok(response);
            }
        }
        self.crash.cancel();
        std::future::pending().await
    }
}

async fn crash_again_and_again(w: &World, writes: usize, crashes: &AtomicUsize) {
    loop {
        let crash = CancellationToken::new();
        let transport = Arc::new(Crashing {
            server: w.server.transport("admin", &["system:masters"]),
            writes_left: Mutex::new(writes),
            crash: crash.clone(),
        });
        let options = keelson_controllers::Options {
            controllers: CONTROLLERS.map(|name| format!("{name}-controller")).into(),
            ..Default::default()
        };
        keelson_controllers::run(options, move |name| Client::new(transport.clone(), name), crash)
            .await
            .unwrap();
        crashes.fetch_add(1, Ordering::Relaxed);
    }
}

async fn stateful_set(w: &World) {
    let journal = Journal::start(w).await;
    let spec = json!({"replicas": 3, "persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}});
    statefulsets::create(w, spec).await;
    statefulsets::settled(w, 3, 3).await;
    statefulsets::change(w, json!({"replicas": 2, "template": template("web", "v2")})).await;
    statefulsets::settled(w, 2, 2).await;
    journal.expect("+0:v1 +1:v1 +2:v1 -2 -1 +1:v2 -0 +0:v2").await;
    assert_eq!(w.objects::<ControllerRevision>().list().await.len(), 2);
    let claims = w.objects::<PersistentVolumeClaim>().list().await;
    let owned: Vec<_> = claims.iter().map(|c| c.metadata.owner_references.is_some()).collect();
    assert_eq!(owned, [false, false, true]);
}

async fn deployment(w: &World) {
    let spec = json!({"replicas": 1, "selector": {"matchLabels": {"app": "d"}}, "template": template("d", "v1")});
    let api = w.objects::<Deployment>();
    api.create(json!({"metadata": {"name": "d"}, "spec": spec})).await;
    for image in ["v1", "v2"] {
        w.objects::<Deployment>()
            .merge("d", json!({"spec": {"template": template("d", image)}}))
            .await;
        until("the Deployment has rolled", || async {
            let d = api.get("d").await;
            let s = d.status.filter(|s| s.observed_generation == d.metadata.generation)?;
            ([s.replicas?, s.updated_replicas?, s.available_replicas?] == [1; 3]).then_some(())
        })
        .await;
    }
    assert_eq!(w.objects::<ReplicaSet>().list().await.len(), 2);
}

async fn job(w: &World) {
    let mut template = template("j", "v1");
    template["metadata"]["annotations"] = json!({"test.keelson.io/behavior": "exit: 0"});
    template["spec"]["restartPolicy"] = "Never".into();
    let job = json!({"metadata": {"name": "j"}, "spec": {"completions": 3, "parallelism": 2, "template": template}});
    w.objects::<Job>().create(job).await;
    let status = until("the Job is complete", || async {
        w.objects::<Job>()
            .list()
            .await
            .pop()?
            .status
            .filter(|s| s.completion_time.is_some())
    })
    .await;
    assert_eq!((status.succeeded, status.failed), (Some(3), None));
}

#[tokio::test]
async fn workloads_converge_wherever_the_controllers_crash() {
    for writes in 1..=3 {
        let w = World::without_components().await;
        w.node("n").await;
        let crashes = AtomicUsize::new(0);
        let workloads = async {
            stateful_set(&w).await;
            deployment(&w).await;
            job(&w).await;
            replication::create(&w, 3, template("rc", "v1")).await;
            replication::settled(&w, 3).await;
        };
        tokio::select! {
            () = crash_again_and_again(&w, writes, &crashes) => unreachable!(),
            () = workloads => {}
        }
        assert!(crashes.into_inner() >= 30 / writes);
        w.stop().await;
    }
}
