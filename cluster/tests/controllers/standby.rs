//! All controllers and the scheduler stand by with watches that hang, and take over without a list or a second try.
use crate::statefulsets::template;
use crate::world::{World, until};
use futures::{FutureExt, StreamExt};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use k8s_openapi::api::apps::v1::ReplicaSet;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Node, Pod};
use keelson_client::Client;
use keelson_client::leader::{LeaderElection, Leadership};
use keelson_client::transport::{Body, BoxError, Transport};
use parking_lot::Mutex;
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// Records the requests of one master.
struct Master {
    server: Arc<dyn Transport>,
    requests: Mutex<Vec<String>>,
    /// Watches of pods and nodes that are open then deliver nothing more.
    hang: CancellationToken,
    /// How many lists of pods it has read to their end.
    pod_lists: Arc<Mutex<usize>>,
    stop: CancellationToken,
}

#[async_trait::async_trait]
impl Transport for Master {
    async fn send(&self, request: http::Request<Body>) -> Result<http::Response<Body>, BoxError> {
        let line = format!("{} {}", request.method(), request.uri());
        self.requests.lock().push(line.clone());
        let response = self.server.send(request).await?;
        let is_of_pods = line.starts_with("GET /api/v1/pods?");
        if self.hang.is_cancelled() || !(is_of_pods || line.starts_with("GET /api/v1/nodes?")) {
            return Ok(response);
        }
        let lists = self.pod_lists.clone();
        Ok(response.map(|body| {
            let frames = BodyStream::new(body)
                .inspect(move |frame| {
                    *lists.lock() += usize::from(is_of_pods && format!("{frame:?}").contains("initial-events-end"))
                })
                .take_until(self.hang.clone().cancelled_owned());
            BodyExt::boxed(StreamBody::new(frames.chain(futures::stream::pending())))
        }))
    }
}

impl Master {
    fn start(w: &World, name: &str) -> Arc<Master> {
        let master = Arc::new(Master {
            server: w.server.transport("admin", &["system:masters"]),
            requests: Mutex::default(),
            hang: CancellationToken::new(),
            pod_lists: Arc::default(),
            stop: CancellationToken::new(),
        });
        let (election, client) = (
            LeaderElection::new("default", "masters", name),
            Client::new(master.clone(), name),
        );
        let (admin, stop) = (w.admin.clone(), master.stop.clone());
        tokio::spawn(async move {
            election
                .run_with_standby(admin, stop, &|leadership| work(client.clone(), leadership).boxed())
                .await
        });
        master
    }

    fn count(&self, parts: &[&str]) -> usize {
        self.requests
            .lock()
            .iter()
            .filter(|line| parts.iter().all(|part| line.contains(part)))
            .count()
    }
}

async fn work(client: Client, leadership: Leadership) {
    let (client, stop) = (leadership.guard(client), leadership.lost());
    let options = keelson_controllers::Options {
        cluster_cidr: Some("10.244.0.0/16".into()),
        ..Default::default()
    };
    let (controllers, scheduler) = tokio::join!(
        keelson_controllers::run(options, |_| client.clone(), stop.clone()),
        keelson_scheduler::run(Default::default(), client.clone(), stop.clone())
    );
    controllers.unwrap();
    scheduler.unwrap();
}

/// Waits until so many pods are bound, and as many nodes have different ranges.
async fn await_size(w: &World, size: usize) {
    until("pods and ranges", || async {
        let pods = w.objects::<Pod>().with_fields("spec.nodeName!=").await;
        let nodes = w.objects_in::<Node>("").list().await;
        let ranges = BTreeSet::from_iter(nodes.into_iter().filter_map(|node| node.spec?.pod_cidr));
        (pods.len() >= size && ranges.len() == size).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_goes_on_where_the_leader_has_ended() {
    /// The controllers', the garbage collector's and the scheduler's.
    const POD_LISTS: usize = 3;
    let w = World::without_components().await;
    // The leader's Lease is long, so that a slow machine does not end it.
    let leases = w.objects::<Lease>();
    leases.create(json!({"metadata": {"name": "masters"}, "spec": {"holderIdentity": "leader", "leaseDurationSeconds": 3600}})).await;
    let leadership = Leadership::unopposed(CancellationToken::new());
    let leader = tokio::spawn(work(w.admin.clone(), leadership.clone()));
    let standby = Master::start(&w, "standby");
    until("the standby has listed", || async {
        (*standby.pod_lists.lock() == POD_LISTS).then_some(())
    })
    .await;

    standby.hang.cancel();
    w.node("a").await;
    let (sets, template) = (w.objects::<ReplicaSet>(), template("web", "v1"));
    let selector = json!({"matchLabels": template["metadata"]["labels"]});
    sets.create(json!({"metadata": {"name": "web"}, "spec": {"selector": selector, "template": template}}))
        .await;
    await_size(&w, 1).await;
    leadership.lost().cancel();
    leader.await.unwrap();
    w.node("b").await;
    sets.merge("web", json!({"spec": {"replicas": 2}})).await;
    assert_eq!(
        ["POST ", "PUT ", "PATCH ", "DELETE "].map(|method| standby.count(&[method])),
        [0; 4]
    );

    leases.merge("masters", json!({"spec": {"holderIdentity": ""}})).await;
    await_size(&w, 2).await;
    assert_eq!(w.objects::<Pod>().list().await.len(), 2);
    assert_eq!(standby.count(&["DELETE", "/pods"]), 0);
    assert_eq!(standby.count(&["GET /api/v1/pods?", "sendInitialEvents"]), POD_LISTS);
    standby.stop.cancel();
    w.stop().await;
}
