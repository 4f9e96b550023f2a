//! Simulated nodes: they report what a kubelet would, and run nothing.
//!
//! [`node_status`] and [`pod_status`] compute those reports, without I/O. [`run`] writes them for the nodes of a cluster,
//! and also provisions volumes and gives load balancers an address. Test clusters and the controllers' tests use
//! [`run`]. `bench/scale` sends the same reports over a connection of its own for each node.
//!
//! All state is in the API, apart from the time for which a container has been in its state. So a new run continues where
//! another has stopped.

mod addresses;
mod behavior;
mod load_balancers;
pub mod node_status;
mod nodes;
pub mod pod_status;
mod pods;
mod references;
mod volumes;

pub use addresses::{MACHINE_RANGE, POD_RANGE, SPARE_POD_RANGE};
pub use behavior::{BEHAVIOR_ANNOTATION, Behavior, Rules};
pub use volumes::default_storage_class;

use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::Node;
use keelson_client::api::Object;
use keelson_client::informer::{InformerHandle, key_of};
use keelson_client::{Api, Client, Error, Informer, ListParams, WorkQueue, untyped};
use keelson_upstream::Features;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// The label of every simulated Node and PersistentVolume.
pub const SIMULATED_LABEL: &str = "test.keelson.io/simulated";
/// The annotation that switches a Node off, with the value `off`.
pub const POWER_ANNOTATION: &str = "test.keelson.io/power";
/// The annotation with which a test keeps the simulation away from a Node, Pod, claim or Service, with the value `true`.
pub const MANUAL_ANNOTATION: &str = "test.keelson.io/manual";
/// The user who watches the cluster for the nodes, provisions volumes and assigns the addresses of load balancers.
const USER: &str = "system:keelson-simulation";
/// The number of objects of one kind that are written at once.
const WORKERS: usize = 4;

/// Returns a client that acts as the named user, and may do anything.
pub type ClientFactory = Arc<dyn Fn(&str) -> Client + Send + Sync>;
/// The outcome of a reconciliation: when the object is due again, even if it does not change.
type Outcome = Result<Option<Duration>, Error>;

/// The settings of a simulation.
#[derive(Clone)]
pub struct Options {
    pub features: Features,
    /// How pods behave.
    pub rules: Arc<Rules>,
    /// Simulates only this node and its pods, and neither volumes nor load balancers.
    pub only_node: Option<String>,
    /// The time between two renewals of a node's Lease.
    pub lease_period: Duration,
    /// The first pause before a crashed container starts again.
    pub restart_delay: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            features: Features::default(),
            rules: Arc::default(),
            only_node: None,
            lease_period: Duration::from_secs(10),
            restart_delay: Duration::from_secs(10),
        }
    }
}

/// What the parts of a running simulation share.
#[derive(Clone)]
struct Simulation {
    options: Options,
    client: Client,
    client_factory: ClientFactory,
    stop: CancellationToken,
}

impl Simulation {
    fn node_client(&self, node_name: &str) -> Client {
        (self.client_factory)(&format!("system:node:{node_name}"))
    }

    /// Watches a kind, and returns when its objects are known. The queue gets the key of each object that changes.
    async fn watch<K: Object>(&self, params: ListParams) -> (InformerHandle<K>, WorkQueue<String>) {
        let queue = WorkQueue::new(K::KIND);
        let informer = Informer::new(Api::<K>::all(self.client.clone()), params);
        let changed = queue.clone();
        informer.on_event(move |event| changed.add(key_of(&**event.object())));
        let informer = informer.run(self.stop.clone());
        informer.wait_synced().await;
        (informer, queue)
    }
}

/// Runs the simulation until the future is dropped.
#[inline(never)]
pub fn run(options: Options, client_factory: ClientFactory) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let simulation = Simulation {
            options,
            client: client_factory(USER),
            client_factory,
            stop: CancellationToken::new(),
        };
        let _stop = simulation.stop.clone().drop_guard();
        let only_node = simulation.options.only_node.as_ref();
        let selection = only_node.map(|name| ListParams::fields(format!("metadata.name={name}")));
        let (nodes, node_queue) = simulation.watch::<Node>(selection.unwrap_or_default()).await;
        let infrastructure = async {
            if only_node.is_none() {
                tokio::join!(volumes::run(&simulation), load_balancers::run(&simulation));
            }
        };
        tokio::join!(
            nodes::run(&simulation, nodes.store(), node_queue),
            pods::run(&simulation, &nodes),
            infrastructure
        );
    })
}

fn is_manual(object: &Value) -> bool {
    object["metadata"]["annotations"][MANUAL_ANNOTATION] == "true"
}

/// Sends a merge patch that applies only to this version of an object, and returns whether it did. Any other version
/// comes with an event.
async fn patch_version(client: &Client, path: &str, object: &Value, mut patch: Value) -> Result<bool, Error> {
    patch["metadata"]["resourceVersion"] = json!(object["metadata"]["resourceVersion"]);
    match untyped::send(client, http::Method::PATCH, path, Some(&patch)).await {
        Err(error) if error.is_outdated() => Ok(false),
        outcome => outcome.map(|_| true),
    }
}

/// Creates an object, unless it exists.
async fn create_once(client: &Client, collection: &str, object: &Value) -> Result<(), Error> {
    match untyped::send(client, http::Method::POST, collection, Some(object)).await {
        Err(error) if !error.is_already_exists() => Err(error),
        _ => Ok(()),
    }
}

/// Deletes this very object without a grace period.
async fn delete_now(client: &Client, path: &str, object: &Value) -> Result<(), Error> {
    let options = json!({"gracePeriodSeconds": 0, "preconditions": {"uid": object["metadata"]["uid"]}});
    match untyped::send(client, http::Method::DELETE, path, Some(&options)).await {
        Err(error) if !error.is_outdated() => Err(error),
        _ => Ok(()),
    }
}

/// Returns 64 hexadecimal digits that depend on a text, for the IDs that a real machine would have.
fn identifier(text: &str) -> String {
    format!("{:x}", <sha2::Sha256 as sha2::Digest>::digest(text))
}
