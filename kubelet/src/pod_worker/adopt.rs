//! What a new agent takes over from the one before it: containers run on, and what the API last said of their
//! health stands until a probe says otherwise.
use super::Worker;
use crate::cri::PodView;
use crate::pod::PodExt;
use crate::probes::results::Kind;
use k8s_openapi::api::core::v1::Pod;
use keelson_pods::status::container_statuses;
use std::sync::Arc;

impl Worker {
    pub(super) fn adopt(&mut self, pod: &Arc<Pod>, view: &PodView) {
        self.resizing.adopt(pod, view, &self.agent);
        if view.ready_sandbox().is_some() {
            let mounts = pod.containers().flat_map(|c| c.volume_mounts.iter().flatten());
            self.volumes.checked.extend(mounts.map(|mount| mount.name.clone()));
        }
        for c in pod.containers() {
            let Some(v) = view.latest(&c.name).filter(|v| v.running()) else {
                continue;
            };
            let told =
                container_statuses(pod).find(|s| s.container_id.as_deref().is_some_and(|id| id.ends_with(&v.id)));
            if told.is_some_and(|s| s.started == Some(true)) {
                self.agent.probes.set(&v.id, Kind::Startup, true);
            }
            if c.readiness_probe.is_some() && told.is_some_and(|s| s.ready) {
                self.agent.probes.set(&v.id, Kind::Readiness, true);
            }
        }
    }
}
