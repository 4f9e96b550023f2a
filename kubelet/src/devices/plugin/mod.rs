//! Device plugins: what they offer, and which container holds what (upstream: pkg/kubelet/cm/devicemanager).
mod allocate;
mod choice;
mod registrar;

pub use choice::Unavailable;
pub use registrar::Registrar;

use super::checkpoint::Checkpoint;
use crate::placement::{CpuSet, DeviceSupplies, Supply};
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::{NodeStatus, Pod};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use keelson_proto_node::device_plugin::{self as pb, device_plugin_client::DevicePluginClient};
use keelson_proto_node::pod_resources::{PluginDevices, Topology};
use prost::Message;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Below the root folder.
pub const FOLDER: &str = "device-plugins";
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

type Ids = BTreeSet<String>;

/// A connected plugin.
#[derive(Clone)]
struct Endpoint {
    socket: PathBuf,
    client: DevicePluginClient<tonic::transport::Channel>,
    options: pb::Options,
    deregistered: CancellationToken,
}

/// Only the name of a resource survives a restart: its plugin lists the devices again.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Resource {
    /// By id.
    #[serde(skip)]
    devices: Arc<BTreeMap<String, pb::Device>>,
    /// `None` until the plugin has sent a list, and after it is gone.
    #[serde(skip)]
    endpoint: Option<Endpoint>,
    /// Ends the task that owns this entry, when the resource is registered again.
    #[serde(skip)]
    replaced: CancellationToken,
}

impl Resource {
    fn healthy(&self) -> impl Iterator<Item = &String> {
        let usable = |device: &&pb::Device| self.endpoint.is_some() && device.health == "Healthy";
        self.devices.values().filter(usable).map(|device| &device.id)
    }
}

/// The devices of one resource in one container.
#[derive(Clone, Serialize, Deserialize)]
struct Allocation {
    container: String,
    resource: String,
    ids: Ids,
    /// Whether the plugin wants a call before each start. Without that, the container restarts while the plugin is away.
    pre_start: bool,
    /// The plugin's answer, an encoded [`pb::ContainerEdits`] in hexadecimal.
    edits: String,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct State {
    resources: BTreeMap<String, Resource>,
    /// By uid.
    pods: BTreeMap<String, Vec<Allocation>>,
}

impl State {
    fn of_pod(&self, uid: &str) -> impl Iterator<Item = &Allocation> {
        self.pods.get(uid).into_iter().flatten()
    }

    /// Returns the NUMA nodes that a device is close to, if its plugin says so.
    fn numa_nodes(&self, resource: &str, id: &str) -> CpuSet {
        let encoded = self.describe(resource, id).topology.unwrap_or_default();
        let nodes = Topology::decode(&*encoded).unwrap_or_default().nodes;
        nodes.into_iter().filter_map(|node| node.id.try_into().ok()).collect()
    }

    fn describe(&self, resource: &str, id: &str) -> PluginDevices {
        let device = self.resources.get(resource).and_then(|r| r.devices.get(id));
        PluginDevices {
            resource: resource.to_owned(),
            ids: vec![id.to_owned()],
            topology: device.and_then(|d| d.topology.clone()),
        }
    }
}

pub struct Plugins {
    state: Checkpoint<State>,
    /// Held from choosing devices until they are recorded, so that no two pods choose the same.
    allocating: tokio::sync::Mutex<()>,
}

impl Plugins {
    pub fn open(root: &Path) -> crate::Result<Self> {
        Ok(Plugins {
            state: Checkpoint::open(root.join("device-allocations.json"))?,
            allocating: Default::default(),
        })
    }

    /// Adds the resources to the Node's status: all devices are capacity, and the healthy ones are allocatable.
    pub fn advertise(&self, status: &mut NodeStatus) {
        for (name, resource) in &self.state.lock().resources {
            for (list, count) in [
                (&mut status.capacity, resource.devices.len()),
                (&mut status.allocatable, resource.healthy().count()),
            ] {
                list.get_or_insert_default()
                    .insert(name.clone(), Quantity(count.to_string()));
            }
        }
    }

    /// Returns whether a device plugin provides this resource, or has provided it.
    pub fn advertises(&self, resource: &str) -> bool {
        self.state.lock().resources.contains_key(resource)
    }

    /// The healthy devices, whether in use or not.
    pub fn allocatable(&self) -> Vec<PluginDevices> {
        let state = &*self.state.lock();
        let all = state.resources.iter();
        all.flat_map(|(name, resource)| resource.healthy().map(|id| state.describe(name, id)))
            .collect()
    }

    pub fn of_container(&self, uid: &str, container: &str) -> Vec<PluginDevices> {
        let state = &*self.state.lock();
        let own = state.of_pod(uid).filter(|a| a.container == container);
        own.flat_map(|a| a.ids.iter().map(|id| state.describe(&a.resource, id)))
            .collect()
    }

    /// Returns where the devices are that a pod could get. A resource whose plugin names no NUMA node is left out.
    pub fn supplies(&self, pod: &Pod) -> DeviceSupplies {
        let state = &*self.state.lock();
        let mut all = DeviceSupplies::new();
        for (name, resource) in state
            .resources
            .iter()
            .filter(|(name, _)| !super::comes_from_claim(pod, name))
        {
            let mut free: BTreeSet<_> = resource.healthy().collect();
            let others = state
                .pods
                .iter()
                .filter(|(uid, _)| *uid != pod.uid())
                .flat_map(|(_, allocations)| allocations);
            for id in others
                .filter(|allocation| allocation.resource == *name)
                .flat_map(|allocation| &allocation.ids)
            {
                free.remove(id);
            }
            for id in resource.devices.keys() {
                let numa_nodes = state.numa_nodes(name, id);
                if !numa_nodes.is_empty() {
                    all.entry(name.clone()).or_default().push(Supply {
                        numa_nodes,
                        total: 1,
                        free: free.contains(id).into(),
                    });
                }
            }
        }
        all
    }

    /// Returns whether a device is healthy, or `None` if its plugin has not listed it.
    pub fn is_healthy(&self, resource: &str, id: &str) -> Option<bool> {
        let state = self.state.lock();
        let resource = state.resources.get(resource)?;
        Some(resource.devices.get(id)?.health == "Healthy" && resource.endpoint.is_some())
    }

    /// Uids of the pods that hold devices.
    pub fn pods(&self) -> BTreeSet<String> {
        self.state.lock().pods.keys().cloned().collect()
    }

    /// Frees the pod's devices. The next allocation writes that down; after a crash before it, they are freed again.
    pub fn release(&self, uid: &str) {
        self.state.lock().pods.remove(uid);
    }
}
