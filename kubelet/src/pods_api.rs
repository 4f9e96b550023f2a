//! The local gRPC API from which programs on the node read its pods, also while the API server is away.
//!
//! Only root can open its socket. A pod has the status that the kubelet has computed, which may not be written yet.
use crate::agent::Agent;
use crate::devices::health::{self, DeviceStatuses};
use crate::devices::socket;
use crate::pod::PodExt;
use futures::stream::{self, BoxStream, StreamExt};
use k8s_openapi::api::core::v1::{Pod, PodStatus};
use keelson_machinery::{codec, resources};
use keelson_proto_node::pods::pods_server::{Pods, PodsServer};
use keelson_proto_node::pods::{self as pb, Change};
use keelson_upstream::Gate;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;
use tokio_util::task::TaskTracker;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

/// A pod with what its worker has last reported.
#[derive(PartialEq)]
struct ReportedPod {
    pod: Arc<Pod>,
    status: PodStatus,
    devices: DeviceStatuses,
}

/// The pods by uid.
type Snapshot = BTreeMap<String, Arc<ReportedPod>>;

/// The newest reports of all workers. A slow watcher skips states, and so needs no queue.
#[derive(Default)]
pub struct PodFeed {
    reports: watch::Sender<Snapshot>,
    is_complete: AtomicBool,
}

impl PodFeed {
    /// Records a worker's report.
    pub fn publish(&self, pod: Arc<Pod>, status: &PodStatus, devices: &DeviceStatuses) {
        let report = Arc::new(ReportedPod {
            pod,
            status: status.clone(),
            devices: devices.clone(),
        });
        self.reports
            .send_modify(|reports| drop(reports.insert(report.pod.uid().to_owned(), report)));
    }

    /// Records that a pod is gone.
    pub fn remove(&self, uid: &str) {
        self.reports.send_modify(|reports| drop(reports.remove(uid)));
    }

    /// Notes that all sources of pods have been read.
    pub fn mark_complete(&self) {
        self.is_complete.store(true, Ordering::Release);
    }
}

impl ReportedPod {
    fn encode(&self) -> Result<Vec<u8>, Status> {
        let failure = |error: &dyn std::fmt::Display| Status::internal(format!("failed to marshal pod: {error}"));
        let mut pod = Pod::clone(&self.pod);
        let stored = pod.status.take().unwrap_or_default();
        let status = pod.status.insert(self.status.clone());
        status.resource_claim_statuses = stored.resource_claim_statuses;
        status.extended_resource_claim_status = stored.extended_resource_claim_status;
        let conditions = status.conditions.get_or_insert_default();
        for condition in stored.conditions.into_iter().flatten() {
            if conditions.iter().all(|own| own.type_ != condition.type_) {
                conditions.push(condition);
            }
        }
        let mut json = keelson_client::json::to_value(&pod).map_err(|error| failure(&error))?;
        health::add_to_status(&self.devices, &mut json["status"]);
        let resource = resources::by_resource("", "v1", "pods").ok_or_else(|| failure(&"unknown kind"))?;
        let mut encoded = Vec::new();
        codec::value_to_proto(resource.type_id, &json, &mut encoded).map_err(|error| failure(&error))?;
        Ok(encoded)
    }
}

/// Returns the events that lead from one snapshot to the next.
fn events(before: &Snapshot, now: &Snapshot) -> Vec<Result<pb::Event, Status>> {
    let written = now.iter().filter_map(|(uid, pod)| match before.get(uid) {
        None => Some((Change::Added, pod)),
        Some(old) => (!Arc::ptr_eq(old, pod) && old != pod).then_some((Change::Modified, pod)),
    });
    let deleted = before
        .iter()
        .filter(|(uid, _)| !now.contains_key(*uid))
        .map(|(_, pod)| (Change::Deleted, pod));
    deleted
        .chain(written)
        .map(|(change, pod)| {
            Ok(pb::Event {
                change: change.into(),
                pod: pod.encode()?,
            })
        })
        .collect()
}

/// Opens the socket, if the feature is on.
pub fn start(agent: &Arc<Agent>, tasks: &TaskTracker) {
    if agent.options.features.has(Gate::PodsAPI) {
        let routes = Routes::new(PodsServer::new(Server(agent.clone())));
        socket::start(
            &agent.options.root_dir.join("pods-api"),
            "pods-api.sock",
            routes,
            tasks,
            &agent.stop,
        );
    }
}

#[derive(Clone)]
struct Server(Arc<Agent>);

impl Server {
    fn snapshot(&self) -> Result<Snapshot, Status> {
        let feed = &self.0.pod_feed;
        if !feed.is_complete.load(Ordering::Acquire) {
            return Err(Status::failed_precondition(
                "the kubelet has not read all sources of pods yet",
            ));
        }
        let mut snapshot = feed.reports.borrow().clone();
        // A worker that has just started has not reported yet.
        for pod in self.0.pods.list() {
            snapshot.entry(pod.uid().to_owned()).or_insert_with(|| {
                Arc::new(ReportedPod {
                    status: pod.status.clone().unwrap_or_default(),
                    pod,
                    devices: DeviceStatuses::new(),
                })
            });
        }
        Ok(snapshot)
    }
}

#[tonic::async_trait]
impl Pods for Server {
    type WatchPodsStream = BoxStream<'static, Result<pb::Event, Status>>;

    async fn list_pods(&self, _: Request<pb::Empty>) -> Result<Response<pb::PodList>, Status> {
        let pods = self
            .snapshot()?
            .values()
            .map(|pod| pod.encode())
            .collect::<Result<_, _>>()?;
        Ok(Response::new(pb::PodList { pods }))
    }

    async fn get_pod(&self, request: Request<pb::PodUid>) -> Result<Response<pb::OnePod>, Status> {
        let uid = &request.get_ref().uid;
        let pod = self
            .snapshot()?
            .remove(uid)
            .ok_or_else(|| Status::not_found(format!("pod with UID {uid} not found")))?;
        Ok(Response::new(pb::OnePod { pod: pod.encode()? }))
    }

    async fn watch_pods(&self, _: Request<pb::Empty>) -> Result<Response<Self::WatchPodsStream>, Status> {
        let changes = self.0.pod_feed.reports.subscribe();
        let snapshot = self.snapshot()?;
        let mut initial = events(&Snapshot::new(), &snapshot);
        initial.push(Ok(pb::Event {
            change: Change::InitialSyncComplete.into(),
            pod: Vec::new(),
        }));
        let later = stream::unfold(
            (self.clone(), changes, snapshot),
            |(server, mut changes, before)| async move {
                changes.changed().await.ok()?;
                let now = server.snapshot().ok()?;
                Some((stream::iter(events(&before, &now)), (server, changes, now)))
            },
        );
        Ok(Response::new(stream::iter(initial).chain(later.flatten()).boxed()))
    }
}
