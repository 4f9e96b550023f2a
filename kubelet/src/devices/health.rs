//! The health of a pod's devices, as `allocatedResourcesStatus` in the statuses of its containers.
use crate::agent::Agent;
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::Pod;
use keelson_upstream::Gate;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What is known of one device.
#[derive(Clone, Default, PartialEq)]
pub struct Health {
    pub is_healthy: Option<bool>,
    pub message: String,
}

/// The `allocatedResourcesStatus` of the containers that have devices, by name. It is JSON because the typed status
/// lacks the message.
pub type DeviceStatuses = BTreeMap<String, Value>;

/// Makes the pods that have devices report their status whenever the health of a device changes.
pub async fn wake_pods(agent: Arc<Agent>) {
    while agent.options.features.has(Gate::ResourceHealthStatus) {
        agent.devices.health_changed.notified().await;
        for uid in &agent.devices.plugins.pods() | &agent.devices.claims.pods() {
            agent.pods.wake(&uid);
        }
    }
}

/// Returns the health of the devices that a pod holds now.
pub fn of_pod(agent: &Agent, pod: &Pod) -> DeviceStatuses {
    let features = &agent.options.features;
    let devices = &agent.devices;
    let to_json = |(id, health): (String, Health)| {
        let word = health
            .is_healthy
            .map_or("Unknown", |is_healthy| if is_healthy { "Healthy" } else { "Unhealthy" });
        let mut json = json!({"resourceID": id, "health": word});
        if features.has(Gate::ResourceHealthStatusMessage) && !health.message.is_empty() {
            json["message"] = health.message.into();
        }
        json
    };
    let mut statuses = DeviceStatuses::new();
    for container in pod.containers().filter(|_| features.has(Gate::ResourceHealthStatus)) {
        let mut by_resource = BTreeMap::<String, BTreeMap<String, Health>>::new();
        for held in devices.plugins.of_container(pod.uid(), &container.name) {
            for id in held.ids {
                let health = Health {
                    is_healthy: devices.plugins.is_healthy(&held.resource, &id),
                    message: String::new(),
                };
                by_resource.entry(held.resource.clone()).or_default().insert(id, health);
            }
        }
        for used in devices.claims.of_container(pod, container).unwrap_or_default() {
            for device in used.devices {
                let id = device
                    .cdi_ids
                    .first()
                    .cloned()
                    .unwrap_or_else(|| format!("{}/{}/{}", device.driver, device.pool, device.name));
                by_resource
                    .entry(used.status_name.clone())
                    .or_default()
                    .insert(id, devices.claims.drivers.health(&device).unwrap_or_default());
            }
        }
        if !by_resource.is_empty() {
            let entries = by_resource.into_iter().map(|(name, devices)| json!({"name": name, "resources": Value::from_iter(devices.into_iter().map(to_json))}));
            statuses.insert(container.name.clone(), entries.collect());
        }
    }
    statuses
}

/// Adds the health of devices to the JSON of a pod's status.
pub fn add_to_status(devices: &DeviceStatuses, status: &mut Value) {
    for list in ["containerStatuses", "initContainerStatuses"] {
        for container in status.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            if let Some(health) = container["name"].as_str().and_then(|name| devices.get(name)) {
                container["allocatedResourcesStatus"] = health.clone();
            }
        }
    }
}
