//! Ends a pod: containers, sandbox, final status, volumes, and last its API object.
use super::{Desired, Next, RETRY, Worker, ending, kill};
use crate::agent::Agent;
use crate::cri::PodView;
use crate::logs::archive;
use crate::pod::{PodExt, is_static};
use crate::volumes;
use k8s_openapi::api::core::v1::Pod;
use keelson_client::{Api, DeleteParams};
use std::sync::Arc;
use std::time::Instant;

impl Worker {
    /// For pods that are deleted, failed for a reason of their own, or were over before this agent started.
    pub(super) async fn terminate(&mut self, desired: &Desired) -> Next {
        let pod = &self.as_agreed(&desired.pod);
        let view = match self.agent.cri.pod_view(pod.uid()).await {
            Ok(v) => v,
            Err(e) => {
                tracing::warn!(pod = pod.full_name(), error = %e, "ask the runtime about the pod");
                return Next::Wait(Some(Instant::now() + RETRY));
            }
        };
        if !std::mem::replace(&mut self.adopted, true) {
            self.adopt(pod, &view);
        }
        self.sync_probes(pod, &view, true);
        self.last_view = view.clone();
        if view.any_running() {
            self.report(pod, &view);
            self.kill_and_report(pod, &view, desired.grace_seconds()).await;
            return Next::Again;
        }
        if let Err(next) = self.release_devices(pod, &view).await {
            return next;
        }
        self.end(pod, &view);
        self.wind_down(desired, view).await
    }

    /// Nothing runs any more, and nothing will. The node has room for others before anyone hears of it.
    pub(super) fn end(&mut self, pod: &Pod, view: &PodView) {
        self.agent.admission.release(pod.uid());
        self.probes.stop();
        self.context.terminal = true;
        self.context.waiting.clear();
        self.report(pod, view);
    }

    /// Keeps the status current while the containers end. Returns early when the grace period was shortened.
    pub(super) async fn kill_and_report(&mut self, pod: &Arc<Pod>, view: &PodView, grace: i64) {
        let (agent, wake, mut changes) = (self.agent.clone(), self.wake.clone(), self.desired.clone());
        let report = async {
            loop {
                wake.notified().await;
                match agent.cri.pod_view(pod.uid()).await {
                    // The final status follows at once.
                    Ok(now) if !now.any_running() => {}
                    Ok(now) => {
                        self.sync_probes(pod, &now, true);
                        self.report(pod, &now);
                    }
                    Err(e) => tracing::warn!(pod = pod.full_name(), error = %e, "ask the runtime about the pod"),
                }
            }
        };
        tokio::select! {
            () = kill::kill_view(&agent, pod, view, grace) => {}
            _ = changes.wait_for(|d| d.grace_seconds() < grace) => {}
            () = report => {}
        }
    }

    /// Waits until the API has the status. Evictions, shutdowns and static pods must go on without an API server.
    async fn flush_status(&self, desired: &Desired) {
        if desired.ending.is_none() && !is_static(&desired.pod) {
            return self.writer.flush().await;
        }
        if tokio::time::timeout(RETRY, self.writer.flush()).await.is_err() {
            tracing::info!(
                pod = desired.pod.full_name(),
                "cleaning up before the final status is written"
            );
        }
    }

    /// Nothing runs any more.
    pub(super) async fn wind_down(&mut self, desired: &Desired, view: PodView) -> Next {
        let pod = &desired.pod;
        if !self.torn_down {
            // A sandbox that has died keeps its address until it is stopped. If that fails, its removal frees it.
            for s in view.sandboxes.iter().filter(|s| s.ready || !pod.over()) {
                if let Err(e) = self.agent.cri.stop_sandbox(&s.id).await {
                    tracing::warn!(sandbox = s.id, error = %e, "stop sandbox");
                    if s.ready {
                        return Next::Wait(Some(Instant::now() + RETRY));
                    }
                }
            }
            self.announce_addresses(pod, &[]);
            self.flush_status(desired).await;
            if let Err(e) = volumes::teardown(&self.agent, pod.uid()).await {
                tracing::warn!(pod = pod.full_name(), error = %e, "remove the pod's volumes");
                return Next::Wait(Some(Instant::now() + RETRY));
            }
            self.agent.cgroups.remove_pod(pod.uid()).await;
            self.agent.objects.set(pod.uid(), &std::collections::BTreeSet::new());
            self.torn_down = true;
        }
        let now = self.desired.borrow().clone();
        // The writable layers and logs of an evicted pod may be what fills the disk.
        let evicted = self.last_status.reason.as_deref() == Some(ending::EVICTED);
        if evicted && !self.remove_remains(pod, &view).await {
            return Next::Wait(Some(Instant::now() + RETRY));
        }
        self.progress.cleaned_up.cancel();
        if !now.must_be_removed() {
            // Succeeded or failed: containers and logs stay until someone deletes the pod.
            return Next::Wait(None);
        }
        if !now.deleted {
            self.writer.flush().await;
        }
        if (now.deleted || self.delete_object(pod).await) && self.remove_remains(pod, &view).await {
            return Next::Done;
        }
        Next::Wait(Some(Instant::now() + RETRY))
    }

    /// Removes containers, sandboxes and logs. Returns whether that succeeded.
    async fn remove_remains(&self, pod: &Pod, view: &PodView) -> bool {
        if let Err(e) = remove(&self.agent, view).await {
            tracing::warn!(pod = pod.full_name(), error = %e, "remove the pod's containers");
            return false;
        }
        let dir = super::log_dir(&self.agent.options.pod_logs_dir, pod.namespace(), pod.name(), pod.uid());
        let is_evicted = self.last_status.reason.as_deref() == Some(ending::EVICTED);
        let room = if is_evicted {
            archive::EVICTED_BYTES_MAX
        } else {
            archive::POD_BYTES_MAX
        };
        self.agent.log_archive.keep(Some(pod), &dir, "", room).await;
        crate::logs::links::remove(&self.agent.options, &dir);
        if let Err(e) = std::fs::remove_dir_all(&dir)
            && e.kind() != std::io::ErrorKind::NotFound
        {
            tracing::warn!(dir = %dir.display(), error = %e, "remove the pod's logs");
        }
        for c in &view.containers {
            self.agent.probes.forget(&c.id);
        }
        true
    }

    /// The last word on a pod: only now may another of its name exist.
    async fn delete_object(&self, pod: &Pod) -> bool {
        let api = Api::<Pod>::namespaced(self.agent.client.clone(), pod.namespace());
        let params = DeleteParams {
            grace_period_seconds: Some(0),
            precondition_uid: Some(pod.uid().to_owned()),
            ..Default::default()
        };
        match api.delete(pod.name(), &params).await {
            Ok(()) => true,
            Err(e) if e.is_outdated() => true,
            Err(e) => {
                tracing::warn!(pod = pod.full_name(), error = %e, "delete the pod's API object");
                false
            }
        }
    }
}

/// Removes containers and sandboxes that have ended.
pub async fn remove(agent: &Agent, view: &PodView) -> crate::Result<()> {
    for c in &view.containers {
        ignore_missing(agent.cri.remove_container(&c.id).await)?;
    }
    for s in &view.sandboxes {
        ignore_missing(agent.cri.remove_sandbox(&s.id).await)?;
    }
    Ok(())
}

fn ignore_missing(r: crate::Result<()>) -> crate::Result<()> {
    match r {
        Err(e) if e.is_cri_not_found() => Ok(()),
        r => r,
    }
}
