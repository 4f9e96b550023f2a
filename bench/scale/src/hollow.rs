//! Hollow nodes, and what they count together. Each sends the reports of `keelson-simulation`, with the connection and
//! the watches of a real worker.

use crate::Result;
use crate::connection::{Connection, MERGE_PATCH, STRATEGIC_PATCH, Server, Write};
use crate::objects;
use crate::pod_requests::{PodReference, START_EVENTS, STOP_EVENT};
use crate::stock_lease::StockLease;
use crate::stream::{self, after};
use crate::watches::{self, Watch};
use ipnet::Ipv4Net;
use keelson_bench_load::histogram::Histogram;
use keelson_simulation::node_status;
use keelson_stdx::Backoff;
use parking_lot::Mutex;
use serde_json::json;
use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::SetOnce;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
const LEASE_PERIOD: Duration = Duration::from_secs(10);
/// The pauses of a stock kubelet between attempts to renew its Lease.
const STOCK_LEASE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(7));
const STATUS_PERIOD: Duration = Duration::from_secs(300);
/// The addresses of pods within the smallest range of a node.
const HOSTS: std::ops::Range<u32> = 16..128;
const RETRY: Duration = Duration::from_secs(1);
/// A kubelet tries a volume again after this time.
const TOKEN_RETRY: Duration = Duration::from_millis(500);

/// What all hollow nodes share.
#[derive(Default)]
pub struct Fleet {
    /// Whether the server is upstream's.
    pub is_stock: bool,
    /// Whether the cluster has the roles of Keelson's components.
    pub impersonates: bool,
    /// Whether the nodes watch and renew as a stock kubelet does, without the extensions that only Keelson has.
    pub has_plain_watches: bool,
    /// Watches that have not had their first list yet.
    pub opening_watches: AtomicUsize,
    pub renewals: AtomicUsize,
    /// Watches that are open and have had their list.
    pub current_watches: AtomicUsize,
    /// Watches that ended with an error, and listed again.
    pub relists: AtomicUsize,
    /// Received in the watches that are the same on many nodes.
    pub broadcast_bytes: AtomicUsize,
    /// Pods that were reported as running, and of these the ones that are gone.
    pub started: AtomicUsize,
    pub ended: AtomicUsize,
    /// The tokens that pods have got, and the Events that the server has taken.
    pub tokens: AtomicUsize,
    pub events: AtomicUsize,
    /// How often a living node saw itself marked as lost.
    pub marked_lost: AtomicUsize,
    /// The time of writes and reads of one object, with their retries.
    pub calls: Mutex<Histogram>,
    /// When each pod was reported as running, while a phase wants to know.
    pub running_at: Mutex<Option<HashMap<String, Instant>>>,
    pub last_error: Mutex<String>,
}

impl Fleet {
    pub fn note(&self, error: &impl ToString) {
        *self.last_error.lock() = error.to_string();
    }

    /// Writes until the server takes it.
    pub async fn write(&self, connection: &Connection, write: Write) -> Option<String> {
        let began = Instant::now();
        loop {
            match Box::pin(connection.write(&write)).await {
                Ok(response) => {
                    self.calls.lock().add(began.elapsed());
                    return response;
                }
                Err(error) => self.note(&error),
            }
            sleep(RETRY).await;
        }
    }
}

type Task = AbortOnDropHandle<Option<()>>;

struct Pod {
    /// Its address within the node's range.
    host: u32,
    is_deleting: bool,
    is_running: bool,
    _watches: Vec<Arc<Task>>,
}

/// What is there once for the nodes on one connection.
#[derive(Default)]
pub struct Rack {
    /// An administrator's, if there is more than one node.
    connection: Option<Connection>,
    has_common_watches: AtomicBool,
    /// When in the first period its nodes renew their Leases.
    phase: f64,
    peers: SharedWatches,
}

type SharedWatches = Mutex<HashMap<String, Weak<Task>>>;

impl Rack {
    pub fn new(server: &Server, is_shared: bool) -> Result<Arc<Rack>> {
        let connection = is_shared.then(|| server.client("rack", "system:masters")).transpose()?;
        Ok(Arc::new(Rack {
            connection,
            phase: rand::random(),
            ..Rack::default()
        }))
    }
}

/// A worker without containers.
pub struct Node {
    number: usize,
    name: String,
    connection: Connection,
    fleet: Arc<Fleet>,
    range: SetOnce<Ipv4Net>,
    /// By their paths.
    pods: Mutex<HashMap<String, Pod>>,
    rack: Arc<Rack>,
    root_cas: SharedWatches,
    /// Held for the one of them that stays open.
    root_ca_turn: tokio::sync::Mutex<()>,
    stop: CancellationToken,
}

impl Node {
    /// A node that runs until `stop`.
    pub fn new(
        number: usize,
        server: &Server,
        rack: Arc<Rack>,
        fleet: Arc<Fleet>,
        stop: CancellationToken,
    ) -> Result<Arc<Node>> {
        let name = objects::node_name(number);
        let user = format!("system:node:{name}");
        let connection = match &rack.connection {
            Some(shared) => shared.lend_to(user),
            None => server.client(&user, "system:nodes")?,
        };
        Ok(Arc::new(Node {
            number,
            name,
            connection,
            fleet,
            range: SetOnce::new(),
            pods: Mutex::default(),
            rack,
            root_cas: Mutex::default(),
            root_ca_turn: Default::default(),
            stop,
        }))
    }

    /// Creates its Node, Lease and CSINode.
    pub async fn register(&self) {
        let created = self
            .write(Write::create("/api/v1/nodes", &objects::node(&self.name, self.number)))
            .await
            .unwrap_or_default();
        let owner =
            json!({"apiVersion": "v1", "kind": "Node", "name": self.name, "uid": after(&created, "\"uid\":\"")});
        let metadata = json!({"name": self.name, "ownerReferences": [owner]});
        self.write(Write::create(
            LEASES,
            &json!({"metadata": metadata, "spec": node_status::lease_spec(&self.name)}),
        ))
        .await;
        self.write(Write::create(
            "/apis/storage.k8s.io/v1/csinodes",
            &json!({"metadata": metadata, "spec": {}}),
        ))
        .await;
    }

    /// Begins to renew its Lease.
    pub fn start_heartbeats(self: &Arc<Self>) {
        self.spawn(self.clone().beat()).detach();
    }

    /// Begins to report its status.
    pub fn start_reports(self: &Arc<Self>) {
        self.spawn(self.clone().keep_reporting()).detach();
    }

    /// Opens its watches, and returns when it has seen its pod range.
    pub async fn watch(self: &Arc<Self>) {
        let mut handlers = [Node::on_pod, Node::on_node].into_iter();
        let is_first = !self.rack.has_common_watches.swap(true, Relaxed);
        let watches = if self.fleet.has_plain_watches {
            watches::of_stock_kubelet(&self.name)
        } else {
            watches::of_worker(&self.name)
        };
        for watch in watches {
            if is_first || watch.selector.ends_with(&self.name) {
                self.follow(watch, handlers.next()).detach();
            }
        }
        self.range.wait().await;
    }

    /// How many pods it has.
    pub fn pods(&self) -> usize {
        self.pods.lock().len()
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) -> Task {
        AbortOnDropHandle::new(tokio::spawn(self.stop.clone().run_until_cancelled_owned(work)))
    }

    async fn write(&self, write: Write) -> Option<String> {
        self.fleet.write(&self.connection, write).await
    }

    fn follow(self: &Arc<Self>, watch: Watch, on_event: Option<fn(&Arc<Node>, &str)>) -> Task {
        let node = self.clone();
        self.spawn(async move {
            let node = &node;
            let handler = on_event.map(|on_event| move |line: &str| on_event(node, line));
            stream::follow(
                &node.connection,
                &node.fleet,
                &watch,
                handler.as_ref().map(|handler| handler as _),
            )
            .await;
        })
    }

    async fn beat(self: Arc<Self>) {
        sleep(LEASE_PERIOD.mul_f64(self.rack.phase)).await;
        let path = format!("{LEASES}/{}", self.name);
        let mut stock_lease = StockLease::new(&path);
        loop {
            if self.fleet.has_plain_watches {
                self.renew_as_stock(&mut stock_lease).await;
            } else {
                let renewal = json!({"spec": node_status::lease_spec(&self.name)});
                self.write(Write::patch(path.clone(), MERGE_PATCH, &{ renewal })).await;
            }
            self.fleet.renewals.fetch_add(1, Relaxed);
            sleep(LEASE_PERIOD).await;
        }
    }

    async fn renew_as_stock(&self, lease: &mut StockLease) {
        let began = Instant::now();
        let mut backoff = STOCK_LEASE_BACKOFF;
        while let Err(error) = Box::pin(lease.renew(&self.connection)).await {
            self.fleet.note(&error);
            sleep(backoff.next_pause()).await;
        }
        self.fleet.calls.lock().add(began.elapsed());
    }

    async fn keep_reporting(self: Arc<Self>) {
        sleep(STATUS_PERIOD.mul_f64(rand::random())).await;
        loop {
            self.clone().report().await;
            sleep(STATUS_PERIOD).await;
        }
    }

    async fn report(self: Arc<Self>) {
        let status = json!({"status": {"conditions": objects::node_conditions()}});
        self.write(Write::patch(
            format!("/api/v1/nodes/{}/status", self.name),
            STRATEGIC_PATCH,
            &status,
        ))
        .await;
    }

    fn on_node(self: &Arc<Self>, line: &str) {
        if let Some(Ok(range)) = after(line, "\"podCIDR\":\"").map(str::parse) {
            // Every later event has it too.
            let _ = self.range.set(range);
        }
        if line.contains("\"status\":\"Unknown\"") {
            self.fleet.marked_lost.fetch_add(1, Relaxed);
            self.spawn(self.clone().report()).detach();
        }
    }

    fn on_pod(self: &Arc<Self>, line: &str) {
        let reference = PodReference::from_event(line);
        let namespace = reference.namespace.as_str();
        let path = reference.path();
        let mut pods = self.pods.lock();
        if line.starts_with("{\"type\":\"DELETED") {
            self.fleet
                .ended
                .fetch_add(pods.remove(&path).is_some_and(|pod| pod.is_running).into(), Relaxed);
            return;
        }
        if !pods.contains_key(&path) {
            // Those of a copied cluster run already.
            let address = after(line, "\"podIP\":\"").and_then(|address| address.parse::<Ipv4Addr>().ok());
            let is_running = address.is_some();
            let is_free = |host: &u32| pods.values().all(|pod| pod.host != *host);
            let host = address
                .map(|address| address.to_bits() % HOSTS.end)
                .or_else(|| { HOSTS }.find(is_free))
                .unwrap_or_default();
            let mut _watches = vec![share(&self.root_cas, namespace, || {
                self.follow_root_ca(namespace, is_running)
            })];
            if line.contains(objects::GUARDED) && !self.fleet.has_plain_watches {
                _watches.push(share(&self.rack.peers, namespace, || {
                    self.follow(watches::peers(namespace), None)
                }));
            }
            pods.insert(
                path.clone(),
                Pod {
                    host,
                    is_deleting: false,
                    is_running,
                    _watches,
                },
            );
            if is_running {
                self.fleet.started.fetch_add(1, Relaxed);
            } else {
                self.spawn(self.clone().start_pod(reference.clone(), host)).detach();
            }
        }
        if let Some(pod) = pods
            .get_mut(&path)
            .filter(|pod| !pod.is_deleting && line.contains("\"deletionTimestamp\""))
        {
            pod.is_deleting = true;
            self.spawn(self.clone().stop_pod(reference)).detach();
        }
    }

    fn follow_root_ca(self: &Arc<Self>, namespace: &str, is_read: bool) -> Task {
        let mut watch = watches::root_ca(namespace);
        if self.fleet.has_plain_watches {
            return self.follow(watch, None);
        }
        let node = self.clone();
        self.spawn(async move {
            if !is_read && node.root_ca_turn.try_lock().is_err() {
                watch.is_brief = true;
                Box::pin(stream::follow(&node.connection, &node.fleet, &watch, None)).await;
            }
            let _turn = node.root_ca_turn.lock().await;
            watch.is_brief = false;
            Box::pin(stream::follow(&node.connection, &node.fleet, &watch, None)).await;
        })
    }

    /// Sends a request once, and counts it if the server takes it.
    async fn try_write(&self, write: Write, taken: &AtomicUsize) -> bool {
        match Box::pin(self.connection.write(&write)).await {
            Ok(response) => {
                taken.fetch_add(response.is_some().into(), Relaxed);
                true
            }
            Err(error) => {
                self.fleet.note(&error);
                false
            }
        }
    }

    async fn stop_pod(self: Arc<Self>, reference: PodReference) {
        self.try_write(reference.event(&self.name, STOP_EVENT), &self.fleet.events)
            .await;
        self.write(Write::delete(reference.path(), &json!({"gracePeriodSeconds": 0})))
            .await;
    }

    async fn start_pod(self: Arc<Self>, reference: PodReference, host: u32) {
        let path = reference.path();
        // The authorizer may not know of the pod yet, or no longer.
        while !self.try_write(reference.token_request(), &self.fleet.tokens).await {
            sleep(TOKEN_RETRY).await;
            if !self.pods.lock().contains_key(&path) {
                return;
            }
        }
        for event in START_EVENTS {
            self.try_write(reference.event(&self.name, event), &self.fleet.events)
                .await;
        }
        let address = (self.range.wait().await.network().to_bits() + host).into();
        let status = Write::patch(
            format!("{path}/status"),
            STRATEGIC_PATCH,
            &objects::running(address, self.number),
        );
        if self.write(status).await.is_some()
            && let Some(pod) = self.pods.lock().get_mut(&path)
        {
            pod.is_running = true;
            if let Some(times) = &mut *self.fleet.running_at.lock() {
                times.insert(reference.name, Instant::now());
            }
            self.fleet.started.fetch_add(1, Relaxed);
        }
    }
}

/// A watch that ends with the last pod that holds it.
fn share(all: &SharedWatches, namespace: &str, start: impl FnOnce() -> Task) -> Arc<Task> {
    let mut all = all.lock();
    let known = all.entry(namespace.to_owned()).or_default();
    let task = known.upgrade().unwrap_or_else(|| start().into());
    *known = Arc::downgrade(&task);
    task
}
