//! The pod-resources API: monitoring agents and network plugins ask it which container has which device.
use crate::agent::Agent;
use crate::placement::settings::MemoryAmounts;
use crate::pod::{PodExt, is_sidecar};
use k8s_openapi::api::core::v1::{Container, Pod};
use keelson_proto_node::pod_resources as pb;
use pb::pod_resources_lister_server::{PodResourcesLister, PodResourcesListerServer};
use std::sync::Arc;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

pub fn routes(agent: Arc<Agent>) -> Routes {
    Routes::new(PodResourcesListerServer::new(Lister { agent }))
}

struct Lister {
    agent: Arc<Agent>,
}

impl Lister {
    fn pod(&self, pod: &Pod) -> pb::Pod {
        let sidecars = pod.init_containers().iter().filter(|c| is_sidecar(c));
        pb::Pod {
            name: pod.name().to_owned(),
            namespace: pod.namespace().to_owned(),
            containers: sidecars
                .chain(&pod.spec().containers)
                .map(|c| self.container(pod, c))
                .collect(),
        }
    }

    fn container(&self, pod: &Pod, c: &Container) -> pb::Container {
        // Claims that are not prepared yet have no devices to list.
        let claims = self.agent.devices.claims.of_container(pod, c).unwrap_or_default();
        let claims = claims.into_iter().map(|used| pb::Claim {
            name: used.claim_name,
            namespace: pod.namespace().to_owned(),
            devices: used.devices.into_iter().map(claim_device).collect(),
        });
        let placement = self.agent.devices.placement.as_ref();
        let assignment = placement
            .and_then(|placement| placement.assignment(pod.uid(), &c.name))
            .unwrap_or_default();
        pb::Container {
            cpu_ids: assignment.cpus.into_iter().map(i64::from).collect(),
            memory: memory_blocks(assignment.memory),
            name: c.name.clone(),
            devices: self.agent.devices.plugins.of_container(pod.uid(), &c.name),
            claims: claims.collect(),
        }
    }
}

/// Returns one block for each resource, with its sum over the NUMA nodes.
fn memory_blocks(nodes: impl IntoIterator<Item = (u16, MemoryAmounts)>) -> Vec<pb::Memory> {
    let mut topology = pb::Topology::default();
    let mut sums = MemoryAmounts::new();
    for (id, amounts) in nodes {
        topology.nodes.push(pb::NumaNode { id: id.into() });
        for (resource, bytes) in amounts.into_iter().filter(|(_, bytes)| *bytes > 0) {
            *sums.entry(resource).or_default() += bytes;
        }
    }
    sums.into_iter()
        .map(|(resource, bytes)| pb::Memory {
            resource,
            bytes: bytes.unsigned_abs(),
            topology: Some(topology.clone()),
        })
        .collect()
}

fn claim_device(device: super::dra::Device) -> pb::ClaimDevice {
    pb::ClaimDevice {
        cdi_devices: device.cdi_ids.into_iter().map(|name| pb::CdiDevice { name }).collect(),
        driver: device.driver,
        pool: device.pool,
        name: device.name,
        share_id: device.share_id,
    }
}

#[tonic::async_trait]
impl PodResourcesLister for Lister {
    async fn list(&self, _: Request<pb::Empty>) -> Result<Response<pb::PodList>, Status> {
        let active = self.agent.admission.active_pods().into_iter();
        let pods = active.map(|pod| self.pod(&pod)).collect();
        Ok(Response::new(pb::PodList { pods }))
    }

    async fn get(&self, request: Request<pb::PodName>) -> Result<Response<pb::GetResponse>, Status> {
        let pb::PodName { name, namespace } = request.get_ref();
        match self.agent.pods.find(namespace, name).map(|pod| self.pod(&pod)) {
            None => Err(Status::unknown(format!(
                "pod {name} in namespace {namespace} not found"
            ))),
            pod => Ok(Response::new(pb::GetResponse { pod })),
        }
    }

    async fn get_allocatable_resources(&self, _: Request<pb::Empty>) -> Result<Response<pb::Allocatable>, Status> {
        let devices = self.agent.devices.plugins.allocatable();
        let mut allocatable = pb::Allocatable {
            devices,
            ..Default::default()
        };
        if let Some(placement) = &self.agent.devices.placement {
            allocatable.cpu_ids = placement.allocatable_cpus().into_iter().map(i64::from).collect();
            allocatable.memory = placement
                .allocatable_memory()
                .into_iter()
                .flat_map(|node| memory_blocks([node]))
                .collect();
        }
        Ok(Response::new(allocatable))
    }
}
