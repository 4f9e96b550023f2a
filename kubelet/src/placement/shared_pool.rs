//! Keeps every running container on the CPUs that it should have, as Guaranteed pods come and go.
use super::Placement;
use crate::agent::Agent;
use crate::cri::labels;
use keelson_proto::cri::{ContainerState, LinuxContainerResources};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// What the runtime was last told, by the id of the container.
type Applied = HashMap<String, LinuxContainerResources>;

/// Runs until it is dropped. It returns at once if no manager is on.
pub async fn run(agent: Arc<Agent>) {
    let Some(placement) = &agent.devices.placement else {
        return;
    };
    let mut applied = Applied::new();
    loop {
        match update_containers(&agent, placement, &mut applied).await {
            Ok(()) => placement.changed.notified().await,
            Err(error) => {
                tracing::warn!(%error, "cannot move a container to its CPUs");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

async fn update_containers(agent: &Agent, placement: &Placement, applied: &mut Applied) -> crate::Result<()> {
    let mut containers = agent.cri.list_containers(None).await?;
    containers.retain(|container| container.state == ContainerState::ContainerRunning as i32);
    let before = std::mem::take(applied);
    let mut result = Ok(());
    for container in containers {
        let Some((uid, name)) = container
            .labels
            .get(labels::POD_UID)
            .zip(container.labels.get(labels::CONTAINER_NAME))
        else {
            continue;
        };
        // A runtime leaves alone what an update does not set.
        let mut wanted = LinuxContainerResources::default();
        placement.confine(uid, name, &mut wanted);
        if !wanted.cpuset_cpus.is_empty()
            && before.get(&container.id) != Some(&wanted)
            && let Err(error) = agent.cri.update_resources(&container.id, wanted.clone()).await
        {
            result = Err(error);
            continue;
        }
        applied.insert(container.id, wanted);
    }
    result
}
