//! Jobs: pods that run to completion, each counted once.
mod advance;
mod finalizers;
mod indexes;
mod per_index;
mod pods;
mod policy;
mod tally;
#[cfg(test)]
mod tests;
mod track;

use crate::common::owned::{Look, Owned, Owner, Reconcile};
use crate::common::owner::owner_key;
use crate::common::{Context, Outcome, key};
use k8s_openapi::api::batch::v1::Job;
use keelson_client::{Event, ObjectExt, WorkQueue};
use keelson_machinery::labels::Selector;
use keelson_pods::slim::SlimPod;
use parking_lot::Mutex;
use pods::has_finalizer;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use tally::{Backoff, is_finished};

pub use tally::{find, is_finished as job_is_finished};

/// Pods created or deleted in one reconcile (upstream `MaxPodCreateDeletePerSync`).
const PODS_PER_SYNC_MAX: usize = 500;
const MANAGED_BY: &str = "kubernetes.io/job-controller";

impl Owner for Job {
    type Child = SlimPod;
    const FINALIZER: Option<&'static str> = Some(pods::FINALIZER);

    fn selector(&self) -> Option<Selector> {
        Selector::from_structured(self.spec.as_ref()?.selector.as_ref()?).ok()
    }
}

struct Controller {
    ctx: Context,
    frame: Arc<Owned<Job>>,
    /// Pods without a Job that counts them: only their finalizer is left to remove.
    orphans: WorkQueue<String>,
    /// Pods whose finalizer is gone or going, by Job, until their event says so.
    leaving: Mutex<HashMap<String, HashSet<String>>>,
    backoffs: Mutex<HashMap<String, Backoff>>,
}

pub async fn run(ctx: Context) {
    let frame = Owned::follow(ctx.clone(), "job");
    let controller = Arc::new(Controller {
        ctx: ctx.clone(),
        frame: frame.clone(),
        orphans: WorkQueue::new("job_orphan_pod"),
        leaving: Mutex::default(),
        backoffs: Mutex::default(),
    });
    let handler = controller.clone();
    ctx.factory
        .informer::<Job>()
        .on_event(move |event| handler.on_job(event));
    let handler = controller.clone();
    ctx.factory
        .informer::<SlimPod>()
        .on_event(move |event| handler.on_pod(event));
    frame.wait_synced().await;
    let handler = controller.clone();
    let orphans = ctx.work(&controller.orphans, move |pod| {
        let handler = handler.clone();
        async move { handler.release_orphan(&pod).await }
    });
    tokio::join!(frame.run(controller.clone()), orphans);
}

impl Reconcile<Job> for Controller {
    async fn reconcile(&self, look: &Look<Job>) -> Outcome {
        let (k, job) = (look.key.as_str(), &*look.owner);
        if tally::spec(job).managed_by.as_deref().is_some_and(|m| m != MANAGED_BY) {
            return Ok(None);
        }
        if is_finished(job) {
            self.backoffs.lock().remove(k);
            // Pods that appeared late, and those of Jobs ended by others, must not be held.
            return self.let_go(k, self.frame.controlled_by(job)).await;
        }
        // Read before the pods are: otherwise a pod that loses its finalizer in between would be counted twice.
        let leaving = self.leaving.lock().get(k).cloned().unwrap_or_default();
        let pods = self.frame.claim(look).await?;
        if job.is_deleting() {
            // A Job that is being deleted releases nothing any more, and does not count what it no longer selects.
            let mut strays = self.frame.controlled_by(job);
            strays.retain(|p| !look.selector.matches_map(p.metadata.labels.as_ref()));
            self.let_go(k, strays).await?;
        }
        self.advance(look, pods, leaving).await
    }

    fn forget(&self, key: &str) {
        self.leaving.lock().remove(key);
        self.backoffs.lock().remove(key);
    }
}

impl Controller {
    fn on_job(&self, event: &Event<Job>) {
        let gone = match event {
            Event::Deleted(j) => j,
            // Deleted and made again while nobody watched.
            Event::Updated(old, new) if old.metadata.uid != new.metadata.uid => old,
            _ => return,
        };
        for p in self.frame.controlled_by(gone) {
            self.orphans.add(key(&p.metadata));
        }
    }

    /// Whether the Job that controls the pod is there to count it.
    fn counts(&self, pod: &SlimPod) -> bool {
        self.frame.controller_key(&pod.metadata).is_some()
    }

    /// Follows the finalizers of pods.
    fn on_pod(&self, event: &Event<SlimPod>) {
        let pod = event.object();
        let job = owner_key::<Job>(&pod.metadata);
        if let Event::Updated(old, _) = event
            && let Some(k) = owner_key::<Job>(&old.metadata)
            && job.as_ref() != Some(&k)
        {
            self.observe_left(&k, old);
        }
        let held = has_finalizer(pod) && !matches!(event, Event::Deleted(_));
        if held && !self.counts(pod) {
            self.orphans.add(key(&pod.metadata));
        } else if !held && let Some(k) = job {
            self.observe_left(&k, pod);
        }
    }

    fn observe_left(&self, k: &str, pod: &SlimPod) {
        let mut leaving = self.leaving.lock();
        if let Some(set) = leaving.get_mut(k) {
            set.remove(pod.uid());
            if set.is_empty() {
                leaving.remove(k);
            }
        }
    }

    /// Takes the finalizer off those of `pods` that have it, uncounted.
    async fn let_go(&self, k: &str, mut pods: Vec<Arc<SlimPod>>) -> Outcome {
        pods.retain(|p| has_finalizer(p));
        self.release(k, &pods).await.1.map_or(Ok(None), |e| Err(e.into()))
    }
}
