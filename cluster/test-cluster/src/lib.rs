//! A cluster for tests in one unprivileged process: the production API server, controllers and scheduler, with
//! [simulated nodes](keelson_simulation).
//!
//! It is the only caller of [`Server::start_for_tests`]. It knows neither the command line nor other processes, which are
//! the business of `keelson test`.

mod components;
mod keys;
mod readiness;

pub use components::{Components, Selection, controller_client};
pub use keys::{Keys, describe_flag_error, parse_server_flags};

use ipnet::IpNet;
use keelson_apiserver::test_group::{GROUP, TestControls, VERSION};
use keelson_apiserver::{EgressNetwork, Options, Server};
use keelson_client::{Client, untyped};
use keelson_net::client::{Egress, Stream};
use keelson_simulation::{MACHINE_RANGE, POD_RANGE, SPARE_POD_RANGE};
use keelson_stdx::failure::{Context, Failure, Result};
use keelson_storage::Storage;
use serde_json::{Value, json};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use tokio_util::task::AbortOnDropHandle;

/// The Save that holds the state in which a cluster has started.
pub const FIRST_SAVE: &str = "start";
/// The endpoint of the Service `kubernetes`. It is as simulated as the pods that would use it.
pub const ADVERTISED_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);

/// Returns the path of a collection of `test.keelson.io`.
pub fn collection(plural: &str) -> String {
    format!("/apis/{GROUP}/{VERSION}/{plural}")
}

/// Returns an object of `test.keelson.io` without a spec.
pub fn object(kind: &str, name: &str) -> Value {
    json!({"apiVersion": format!("{GROUP}/{VERSION}"), "kind": kind, "metadata": {"name": name}})
}

/// Returns the least that a Node needs to come alive.
pub fn node(name: &str, zone: Option<&str>) -> Value {
    let labels =
        zone.map(|zone| json!({"topology.kubernetes.io/zone": zone, "topology.kubernetes.io/region": "simulated"}));
    json!({"metadata": {"name": name, "labels": labels}})
}

/// A running test cluster.
pub struct TestCluster {
    server: Arc<Server>,
    controls: TestControls,
    components: Components,
    running: AbortOnDropHandle<Failure>,
    /// A client in this process that may do anything.
    pub admin: Client,
}

impl TestCluster {
    /// Starts the cluster. Clients on the network wait until [`TestCluster::open`] is called.
    pub async fn start(
        mut options: Options,
        storage: Arc<dyn Storage>,
        listener: TcpListener,
        components: Components,
    ) -> Result<TestCluster> {
        if components.simulation.is_some() {
            options.kubelet.are_nodes_simulated = true;
            options
                .egress
                .set_default(EgressNetwork::Cluster, guarded_egress(&options.service_cidrs));
        }
        let controls = TestControls::default();
        let server = Server::start_for_tests(options, storage, listener, controls.clone()).await;
        let server = Arc::new(server.context(|| "start the API server")?);
        let running = components.clone().run(server.clone(), controls.components.subscribe());
        Ok(TestCluster {
            admin: Client::new(
                server.transport("system:keelson-test", &["system:masters", "system:authenticated"]),
                "keelson",
            ),
            running: AbortOnDropHandle::new(tokio::spawn(running)),
            server,
            controls,
            components,
        })
    }

    /// Creates the nodes `node-1` to `node-N` in the zones `zone-1` to `zone-M`, and waits until a pod could run on them.
    pub async fn populate(&mut self, node_count: u16, zone_count: Option<u16>) -> Result<()> {
        let mut node_names = Vec::new();
        if self.components.simulation.is_some() {
            self.create(
                "/apis/storage.k8s.io/v1/storageclasses",
                &keelson_simulation::default_storage_class(),
            )
            .await?;
        }
        for index in 0..node_count {
            let name = format!("node-{}", index + 1);
            let zone = zone_count
                .and_then(|count| index.checked_rem(count))
                .map(|zone| format!("zone-{}", zone + 1));
            if self.create("/api/v1/nodes", &node(&name, zone.as_deref())).await? {
                node_names.push(name);
            }
        }
        let admin = self.admin.clone();
        let components = self.components.clone();
        tokio::select! {
            outcome = readiness::wait(&admin, &components, &node_names) => outcome,
            failure = self.failed() => Err(failure),
        }
    }

    /// Takes the first Save, and accepts connections.
    pub async fn open(&self) -> Result<()> {
        self.create(&collection("saves"), &object("Save", FIRST_SAVE)).await?;
        self.controls.ready.cancel();
        Ok(())
    }

    /// Creates an object unless it exists, and returns whether it did.
    async fn create(&self, path: &str, object: &Value) -> Result<bool> {
        match untyped::send(&self.admin, http::Method::POST, path, Some(object)).await {
            Err(error) if error.is_already_exists() => Ok(false),
            outcome => outcome.map(|_| true).context(|| format!("POST {path}")),
        }
    }

    /// Resolves when a component cannot run.
    pub async fn failed(&mut self) -> Failure {
        (&mut self.running)
            .await
            .unwrap_or_else(|error| Failure::new(error.to_string()))
    }

    /// Stops the components, and then the API server.
    pub async fn stop(self) {
        drop(self.running);
        self.server.shutdown().await;
    }
}

/// Returns an egress that refuses simulated addresses. A real host in the user's network may have the same one.
fn guarded_egress(service_ranges: &[IpNet]) -> Egress {
    let simulated = [
        service_ranges,
        &[MACHINE_RANGE, POD_RANGE, SPARE_POD_RANGE].map(IpNet::from),
    ]
    .concat();
    Egress::through(move |address| {
        let parsed = address.parse::<SocketAddr>();
        let is_simulated = parsed.is_ok_and(|parsed| simulated.iter().any(|range| range.contains(&parsed.ip())));
        async move {
            if is_simulated {
                return Err(std::io::Error::other(
                    "the pods are simulated and accept no connections: run the server in the test, and give its URL",
                ));
            }
            let stream = tokio::net::TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Stream)
        }
    })
}
