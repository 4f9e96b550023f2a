//! The outside of a worker: what it is told, and the task that keeps it alive.
use super::{Ending, RETRY, Worker};
use crate::admission::Turn;
use crate::agent::Agent;
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::{Pod, PodStatus};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

/// What the pod's source and the node want of the pod.
#[derive(Clone, Debug)]
pub struct Desired {
    pub pod: Arc<Pod>,
    /// The API object or the manifest is gone.
    pub deleted: bool,
    pub ending: Option<Ending>,
    /// The API object that shows the status of a static pod.
    pub mirror: Option<Arc<Pod>>,
    /// Grows when more than the status changed.
    pub revision: u64,
}

impl Desired {
    pub fn must_stop(&self) -> bool {
        self.must_be_removed() || self.ending.is_some()
    }

    pub fn must_be_removed(&self) -> bool {
        self.deleted || self.pod.terminating()
    }

    /// Seconds that the containers get, at least one. A pod that vanished gets its own grace period.
    pub fn grace_seconds(&self) -> i64 {
        let own = self.pod.grace_seconds();
        let limit = self
            .ending
            .as_ref()
            .and_then(|ending| ending.grace_seconds_max)
            .unwrap_or(i64::MAX);
        self.pod
            .metadata
            .deletion_grace_period_seconds
            .unwrap_or(own)
            .min(limit)
            .max(1)
    }
}

/// What a worker tells its handle.
#[derive(Default)]
pub struct Progress {
    /// Cancelled when the containers have ended, and volumes and cgroup are gone.
    pub cleaned_up: CancellationToken,
    /// The status of a static pod, which its source does not carry.
    pub status: Mutex<Option<Box<PodStatus>>>,
}

/// Cheap to clone.
#[derive(Clone)]
pub struct WorkerHandle {
    pub(super) desired: watch::Sender<Desired>,
    pub(super) wake: Arc<Notify>,
    pub(super) progress: Arc<Progress>,
}

impl WorkerHandle {
    /// `turn` is the pod's place in the order of admission. `on_end` is called when nothing of the pod is left.
    pub fn spawn(
        agent: Arc<Agent>,
        pod: Arc<Pod>,
        mut turn: Option<Turn>,
        on_end: impl FnOnce() + Send + 'static,
    ) -> Self {
        let desired = Desired {
            pod,
            deleted: false,
            ending: None,
            mirror: None,
            revision: 1,
        };
        let handle = WorkerHandle {
            desired: watch::Sender::new(desired),
            wake: Arc::default(),
            progress: Arc::default(),
        };
        let own = handle.clone();
        tokio::spawn(async move {
            loop {
                let mut task = tokio::spawn(Worker::new(agent.clone(), &own, turn.take()).run());
                match agent.stop.run_until_cancelled(&mut task).await {
                    None => return task.abort(),
                    Some(Ok(())) => return on_end(),
                    // A defect of ours: the pod is adopted anew, as after a restart of the agent.
                    Some(Err(e)) => tracing::error!(error = %e, "a pod's worker has failed: it is started again"),
                }
                tokio::time::sleep(RETRY).await;
            }
        });
        handle
    }

    pub fn update(&self, pod: Arc<Pod>) {
        self.desired.send_modify(|d| {
            if !only_status_changed(&d.pod, &pod) {
                d.revision += 1;
            }
            d.pod = pod;
        });
    }

    pub fn deleted(&self, pod: Arc<Pod>) {
        self.desired.send_modify(|d| {
            d.revision += 1;
            d.deleted = true;
            // The last state tells the grace period.
            d.pod = pod;
        });
    }

    /// Ends the pod. A later request can only shorten the grace period. The token is cancelled after the clean-up.
    pub fn end(&self, ending: Ending) -> CancellationToken {
        self.desired.send_modify(|d| {
            d.revision += 1;
            let limit = ending.grace_seconds_max;
            let first = d.ending.get_or_insert(ending);
            first.grace_seconds_max = first.grace_seconds_max.into_iter().chain(limit).min();
        });
        self.progress.cleaned_up.child_token()
    }

    pub fn set_mirror(&self, mirror: Option<Arc<Pod>>) {
        self.desired
            .send_if_modified(|d| std::mem::replace(&mut d.mirror, mirror) != d.mirror);
    }

    pub fn wake(&self) {
        self.wake.notify_one();
    }

    /// The pod with its last known status.
    pub fn pod(&self) -> Arc<Pod> {
        let mut pod = self.desired.borrow().pod.clone();
        if let Some(status) = self.progress.status.lock().as_deref() {
            Arc::make_mut(&mut pod).status = Some(status.clone());
        }
        pod
    }
}

fn only_status_changed(old: &Pod, new: &Pod) -> bool {
    let quiet = |p: &Pod| {
        let mut m = p.metadata.clone();
        m.resource_version = None;
        m.managed_fields = None;
        m
    };
    old.spec == new.spec && quiet(old) == quiet(new)
}
