//! The restart rule `RestartAllContainers`, which runs a pod from its first init container again, in the same sandbox.
//!
//! Each container is annotated with the round in which it was created. An exit that matches such a rule begins the next
//! round, and containers of earlier rounds count for nothing. So a new kubelet finds the state in the runtime, and the
//! logs of the last round stay readable.
use super::Worker;
use crate::cri::PodView;
use crate::pod::{PodExt, matching_restart_action};
use crate::status::Waiting;
use k8s_openapi::api::core::v1::Pod;
use keelson_pods::declared_features::RESTART_ALL_CONTAINERS;
use keelson_upstream::Gate;
use std::time::Duration;

impl Worker {
    /// Begins the next round if a container's exit calls for it, and marks the containers of earlier rounds.
    pub(super) fn follow_restart_rules(&mut self, pod: &Pod, view: &PodView) {
        let is_enabled = self
            .agent
            .options
            .features
            .has(Gate::RestartAllContainersOnContainerExits);
        let latest = || {
            pod.containers()
                .filter_map(|container| Some((container, view.latest(&container.name)?)))
        };
        for (container, state) in latest() {
            let restarts_all = is_enabled
                && state.exited()
                && !self.to_restart.contains(&state.id)
                && matching_restart_action(container, state.exit_code) == Some(RESTART_ALL_CONTAINERS);
            self.context.round = self.context.round.max(state.round.saturating_add(restarts_all.into()));
        }
        self.context.is_restarting_all = false;
        for (container, state) in latest().filter(|(_, state)| state.round < self.context.round) {
            self.to_restart.insert(state.id.clone());
            self.context.is_restarting_all |= state.running();
            self.context
                .waiting
                .entry(container.name.clone())
                .or_insert_with(|| Waiting {
                    reason: "RestartingAllContainers".into(),
                    message: "A container exited with a code that restarts all containers".into(),
                });
        }
    }

    /// Stops the containers of earlier rounds, without hooks and without a grace period.
    pub(super) async fn stop_earlier_rounds(&self, pod: &Pod, view: &PodView) -> crate::Result<()> {
        let latest = pod.containers().filter_map(|container| view.latest(&container.name));
        let stops = latest
            .filter(|state| state.running() && state.round < self.context.round)
            .map(|state| {
                self.agent.normal(
                    pod,
                    Some(&state.name),
                    "Killing",
                    format!("Stopping container {} to restart all containers", state.name),
                );
                self.agent.cri.stop_container(&state.id, Duration::ZERO)
            });
        futures::future::try_join_all(stops.collect::<Vec<_>>()).await.map(drop)
    }
}
