//! The CSI drivers that are registered on this node.
use super::{TIMEOUT, driver_spec, node_info};
use crate::agent::Agent;
use crate::plugins::{Handler, Plugin, within};
use crate::volumes::external::record::Record;
use crate::{Error, Result};
use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::Node;
use keelson_proto_node::csi::{self as pb, Feature, node_client::NodeClient};
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tonic::service::interceptor::{InterceptedService, Interceptor};
use tonic::transport::Channel;

/// Between attempts to take a driver out of the API.
const RETRY: Duration = Duration::from_secs(2);
/// The API's lower bound of `nodeAllocatableUpdatePeriodSeconds`.
const UPDATE_SECONDS_MIN: u64 = 10;

type Client = NodeClient<InterceptedService<Channel, Deadline>>;

/// Sends the timeout with each call. Drivers bound their own waiting by it.
#[derive(Clone)]
pub struct Deadline;

impl Interceptor for Deadline {
    fn call(&mut self, mut request: tonic::Request<()>) -> Result<tonic::Request<()>, tonic::Status> {
        request.set_timeout(TIMEOUT);
        Ok(request)
    }
}

pub struct Driver {
    plugin: Plugin,
    info: Mutex<pb::NodeInfo>,
}

impl Driver {
    /// A new connection: the driver's container may have restarted without its registrar.
    pub fn client(&self) -> Client {
        NodeClient::with_interceptor(keelson_grpc::unix_channel(&self.plugin.endpoint), Deadline)
    }

    /// A new connection, and what the driver supports.
    pub async fn connect(&self) -> Result<(Client, Vec<Feature>)> {
        let mut client = self.client();
        let answer = within(TIMEOUT, client.node_get_capabilities(pb::Empty {})).await;
        // Not passed on as a gRPC status, which could mean that the volume may have been mounted.
        let answer = answer.map_err(|e| Error::Config(format!("failed to get the driver's capabilities: {e}")))?;
        Ok((
            client,
            answer
                .capabilities
                .iter()
                .filter_map(|c| c.rpc)
                .map(|rpc| rpc.r#type())
                .collect(),
        ))
    }

    async fn read_info(&self) -> Result<()> {
        let info = within(TIMEOUT, self.client().node_get_info(pb::Empty {})).await?;
        if info.node_id.is_empty() {
            return Err(Error::Config(
                "error adding CSI driver node info: driverNodeID must not be empty".into(),
            ));
        }
        *self.info.lock() = info;
        Ok(())
    }
}

#[derive(Default)]
pub struct Drivers {
    /// During an update two sockets may announce one name; the later one is used.
    all: Mutex<Vec<Arc<Driver>>>,
    node_exists: CancellationToken,
    /// Orders the writes of the Node and the CSINode.
    writing: tokio::sync::Mutex<()>,
}

impl Drivers {
    fn find(&self, name: &str) -> Option<Arc<Driver>> {
        self.all.lock().iter().rfind(|d| d.plugin.name == name).cloned()
    }

    /// The driver of a volume.
    pub(super) fn get(&self, record: &Record) -> Result<Arc<Driver>> {
        let name = &record.driver;
        self.find(name).ok_or_else(|| {
            Error::Config(format!(
                "driver name {name} not found in the list of registered CSI drivers"
            ))
        })
    }
}

/// Makes the API show the driver `name` as it is registered now, or not at all.
async fn publish(agent: &Agent, name: &str) -> Result<()> {
    let drivers = &agent.volumes.drivers;
    drivers.node_exists.cancelled().await;
    let _writing = drivers.writing.lock().await;
    let info = drivers.find(name).map(|d| d.info.lock().clone());
    node_info::write(agent, name, info.as_ref()).await
}

/// Creates the CSINode. A Node that was deleted and registered again gets its drivers back.
pub async fn node_registered(agent: &Agent, node: &Node) -> Result<()> {
    let drivers = &agent.volumes.drivers;
    node_info::csi_node(agent, node.metadata.uid.as_deref().unwrap_or_default()).await?;
    drivers.node_exists.cancel();
    let all = drivers.all.lock().clone();
    for driver in all {
        // A driver must not keep the node from becoming Ready.
        if let Err(error) = publish(agent, &driver.plugin.name).await {
            tracing::warn!(driver = driver.plugin.name, %error, "add a CSI driver to the node");
        }
    }
    Ok(())
}

/// Reads the volume limit of the driver `name` again, and shows it in the CSINode.
pub async fn update_limit(agent: &Agent, name: &str) -> Result<()> {
    if let Some(driver) = agent.volumes.drivers.find(name) {
        driver.read_info().await?;
    }
    publish(agent, name).await
}

/// Asks for the volume limit again, as often as the CSIDriver says, until the driver is deregistered.
async fn follow_limit(agent: Arc<Agent>, driver: Weak<Driver>) {
    while let Some(driver) = driver.upgrade() {
        let mut pause = agent.options.sync_frequency;
        let name = &driver.plugin.name;
        let update = async {
            let Some(seconds) = driver_spec(&agent, name).await?["nodeAllocatableUpdatePeriodSeconds"].as_u64() else {
                return Ok(());
            };
            pause = Duration::from_secs(seconds.max(UPDATE_SECONDS_MIN));
            driver.read_info().await?;
            publish(&agent, name).await
        };
        if let Err(error) = update.await {
            tracing::warn!(driver = name, %error, "update the volume limit");
        }
        drop(driver);
        tokio::time::sleep(pause).await;
    }
}

/// Takes plugins of the type `CSIPlugin`.
pub struct Registration(pub Arc<Agent>);

impl Handler for Registration {
    fn plugin_type(&self) -> &'static str {
        "CSIPlugin"
    }

    fn register<'a>(&'a self, plugin: &'a Plugin) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let (agent, Plugin { name, versions, .. }) = (&self.0, plugin);
            if !versions.iter().any(|v| v.trim_start_matches('v').starts_with("1.")) {
                return Err(format!(
                    "none of the versions {versions:?} of CSI driver {name:?} is supported: 1.x is needed"
                ));
            }
            let driver = Arc::new(Driver {
                plugin: plugin.clone(),
                info: Mutex::default(),
            });
            driver.read_info().await.map_err(|e| e.to_string())?;
            agent.volumes.drivers.all.lock().push(driver.clone());
            if let Err(error) = publish(agent, name).await {
                self.deregister(plugin).await;
                return Err(error.to_string());
            }
            let follow = follow_limit(agent.clone(), Arc::downgrade(&driver));
            tokio::spawn(agent.stop.clone().run_until_cancelled_owned(follow));
            Ok(())
        })
    }

    fn deregister<'a>(&'a self, plugin: &'a Plugin) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            {
                let mut all = self.0.volumes.drivers.all.lock();
                if let Some(index) = all.iter().position(|d| d.plugin == *plugin) {
                    all.remove(index);
                }
            }
            while let Err(error) = publish(&self.0, &plugin.name).await {
                tracing::warn!(driver = plugin.name, %error, "remove a CSI driver from the node");
                tokio::time::sleep(RETRY).await;
            }
        })
    }
}
