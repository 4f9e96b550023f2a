//! Gives devices to a pod's containers, and turns the plugins' answers into container configuration.
use super::choice::{Choice, Unavailable};
use super::{Allocation, CALL_TIMEOUT, Endpoint, Ids, Plugins, State};
use crate::placement::Placement;
use crate::plugins::within;
use crate::pod::{PodExt, is_sidecar};
use k8s_openapi::api::core::v1::{Container, Pod};
use keelson_machinery::quantity::Quantity;
use keelson_proto::cri;
use keelson_proto_node::device_plugin as pb;
use prost::Message;

/// What one container asks of one plugin.
struct Request<'a> {
    container: &'a str,
    resource: &'a str,
    count: usize,
}

impl State {
    /// The pod's first request that has no devices yet, in the order in which containers start.
    fn unmet<'a>(&self, pod: &'a Pod) -> Option<Request<'a>> {
        pod.init_containers()
            .iter()
            .chain(&pod.spec().containers)
            .find_map(|c| {
                let limits = c.resources.as_ref()?.limits.as_ref()?;
                limits.iter().find_map(|(resource, amount)| {
                    self.resources
                        .get(resource)
                        .filter(|_| !crate::devices::comes_from_claim(pod, resource))?;
                    let count = usize::try_from(Quantity::parse(&amount.0).ok()?.value()).ok()?;
                    let met = self
                        .of_pod(pod.uid())
                        .any(|a| a.container == c.name && a.resource == *resource);
                    (count > 0 && !met).then_some(Request {
                        container: &c.name,
                        resource,
                        count,
                    })
                })
            })
    }

    fn choice(&self, pod: &Pod, request: &Request<'_>) -> Result<Choice, Unavailable> {
        let ids = |allocations: Vec<&Allocation>| -> Ids {
            let same = allocations.into_iter().filter(|a| a.resource == request.resource);
            same.flat_map(|a| a.ids.clone()).collect()
        };
        let ends_early = |a: &&Allocation| {
            pod.init_containers()
                .iter()
                .any(|c| c.name == a.container && !is_sidecar(c))
        };
        let (ended, lasting) = self.of_pod(pod.uid()).partition(ends_early);
        let reusable = &ids(ended) - &ids(lasting);
        let held = ids(self.pods.values().flatten().collect());
        Choice::new(
            request.resource,
            request.count,
            &self.healthy(request.resource),
            &held,
            &reusable,
        )
    }

    fn healthy(&self, resource: &str) -> Ids {
        self.resources
            .get(resource)
            .into_iter()
            .flat_map(|r| r.healthy().cloned())
            .collect()
    }

    fn endpoint(&self, resource: &str) -> Result<Endpoint, Unavailable> {
        let endpoint = self.resources.get(resource).and_then(|r| r.endpoint.clone());
        endpoint.ok_or_else(|| Unavailable::Unregistered(resource.to_owned()))
    }
}

impl Plugins {
    /// Before a sandbox is made: checks the devices that the pod has from before a reboot, and allocates the others.
    pub async fn admit(&self, pod: &Pod, placement: Option<&Placement>) -> Result<(), Unavailable> {
        {
            let state = self.state.lock();
            for Allocation { resource, ids, .. } in state.of_pod(pod.uid()) {
                state.endpoint(resource)?;
                if !ids.is_subset(&state.healthy(resource)) {
                    return Err(Unavailable::Failed(format!(
                        "previously allocated devices are no longer healthy; cannot allocate unhealthy devices {resource}"
                    )));
                }
            }
        }
        self.allocate(pod, placement).await
    }

    async fn allocate(&self, pod: &Pod, placement: Option<&Placement>) -> Result<(), Unavailable> {
        let unmet = || self.state.lock().unmet(pod);
        while let Some(request) = unmet() {
            let _turn = self.allocating.lock().await;
            let mut choice = self.state.lock().choice(pod, &request)?;
            if let Some(affinity) =
                placement.and_then(|placement| placement.assignment(pod.uid(), request.container)?.affinity)
            {
                let state = self.state.lock();
                choice.prefer(|id| !state.numa_nodes(request.resource, id).is_disjoint(&affinity));
            }
            let endpoint = self.state.lock().endpoint(request.resource)?;
            let allocation = endpoint.allocate(&request, choice).await.map_err(Unavailable::Failed)?;
            let record = |state: &mut State| state.pods.entry(pod.uid().to_owned()).or_default().push(allocation);
            self.state.commit(record).map_err(Unavailable::Failed)?;
        }
        Ok(())
    }

    /// Before each start of a container: lets the plugins reset its devices, and returns what they add to it.
    pub async fn before_start(&self, pod: &Pod, c: &Container) -> Result<cri::ContainerConfig, String> {
        // A plugin may have registered since the sandbox was made.
        self.allocate(pod, None).await.map_err(|e| e.to_string())?;
        let own: Vec<Allocation> = self
            .state
            .lock()
            .of_pod(pod.uid())
            .filter(|a| a.container == c.name)
            .cloned()
            .collect();
        let mut all = pb::ContainerEdits::default();
        for allocation in own {
            if allocation.pre_start {
                let mut endpoint = self
                    .state
                    .lock()
                    .endpoint(&allocation.resource)
                    .map_err(|e| e.to_string())?;
                let ids = Vec::from_iter(allocation.ids);
                let called = within(CALL_TIMEOUT, endpoint.client.pre_start_container(pb::DeviceIds { ids })).await;
                called.map_err(|e| format!("device plugin PreStartContainer rpc failed with err: {e}"))?;
            }
            let merged = hex::decode(&allocation.edits)
                .ok()
                .and_then(|bytes| all.merge(&bytes[..]).ok());
            merged.ok_or_else(|| format!("the checkpoint of {} is damaged", allocation.resource))?;
        }
        Ok(for_runtime(all))
    }
}

impl Endpoint {
    async fn allocate(mut self, request: &Request<'_>, choice: Choice) -> Result<Allocation, String> {
        let preferred = self.preference(&choice, request.count).await?;
        let ids = choice.decide(&preferred);
        let containers = vec![pb::DeviceIds {
            ids: ids.iter().cloned().collect(),
        }];
        let answer = within(CALL_TIMEOUT, self.client.allocate(pb::PerContainer { containers })).await;
        let answer = answer.map_err(|e| e.to_string())?;
        let edits = answer
            .containers
            .first()
            .ok_or("no containers return in allocation response")?;
        Ok(Allocation {
            container: request.container.to_owned(),
            resource: request.resource.to_owned(),
            ids,
            pre_start: self.options.wants_pre_start,
            edits: hex::encode(edits.encode_to_vec()),
        })
    }

    async fn preference(&mut self, choice: &Choice, count: usize) -> Result<Ids, String> {
        if !self.options.has_preference || choice.missing == 0 {
            return Ok(Ids::new());
        }
        let containers = vec![pb::Choice {
            available: choice.free.union(&choice.reused).cloned().collect(),
            must_include: choice.reused.iter().cloned().collect(),
            size: count.try_into().unwrap_or(i32::MAX),
        }];
        let call = self
            .client
            .get_preferred_allocation(pb::PreferenceRequest { containers });
        let answer = within(CALL_TIMEOUT, call).await;
        let answer = answer.map_err(|e| format!("device plugin GetPreferredAllocation rpc failed with err: {e}"))?;
        Ok(answer.containers.into_iter().take(1).flat_map(|c| c.ids).collect())
    }
}

fn for_runtime(edits: pb::ContainerEdits) -> cri::ContainerConfig {
    let mount = |m: pb::Mount| cri::Mount {
        container_path: m.container_path,
        host_path: m.host_path,
        readonly: m.read_only,
        ..Default::default()
    };
    let node = |d: pb::DeviceNode| cri::Device {
        container_path: d.container_path,
        host_path: d.host_path,
        permissions: d.permissions,
    };
    let variable = |(key, value)| cri::KeyValue { key, value };
    let cdi = |d: pb::CdiDevice| cri::CdiDevice { name: d.name };
    cri::ContainerConfig {
        envs: edits.envs.into_iter().map(variable).collect(),
        mounts: edits.mounts.into_iter().map(mount).collect(),
        devices: edits.devices.into_iter().map(node).collect(),
        annotations: edits.annotations.into_iter().collect(),
        cdi_devices: edits.cdi_devices.into_iter().map(cdi).collect(),
        ..Default::default()
    }
}
