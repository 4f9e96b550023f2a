//! Takes the finalizers off pods: of those that ended once they are counted, of the others once no Job counts them.
use super::tally::{self, Tally};
use super::{Controller, has_finalizer, pods, track};
use crate::common::bounded::join_bounded;
use crate::common::keyed::done;
use crate::common::owner::{controller_of, owner_key};
use crate::common::{Error, Outcome};
use k8s_openapi::api::batch::v1::{Job, JobCondition, JobStatus};
use k8s_openapi::jiff::Timestamp;
use keelson_client::{ObjectExt, Patch, PatchParams};
use keelson_pods::slim::SlimPod;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::sync::Arc;

impl Controller {
    #[allow(clippy::too_many_arguments)]
    pub(super) async fn track(
        &self,
        k: &str,
        job: &Job,
        status: JobStatus,
        pods: &[Arc<SlimPod>],
        leaving: &HashSet<String>,
        finish: Option<JobCondition>,
        tally: &Tally,
    ) -> Result<(), Error> {
        let now = Timestamp::now();
        let step = track::step(job, status, pods, leaving, tally.per_index.as_ref(), finish, now);
        let mut current = job.clone();
        if let Some(new) = self
            .frame
            .write_status(job, |j| &mut j.status, step.status.clone())
            .await?
        {
            current = new;
        }
        self.backoffs.lock().insert(k.to_owned(), tally.backoff);
        let (released, failure) = self.release(k, &step.release).await;
        let mut left = leaving.clone();
        left.extend(released);
        let mut status = step.status.clone();
        track::settle(&mut status, &track::holding(pods, &left));
        let end = step.finish.as_ref().filter(|_| !step.more && failure.is_none());
        let finished = track::finish(&mut status, end, tally.terminating, now);
        self.frame
            .write_status(&current, |j| &mut j.status, status.clone())
            .await?;
        if let (true, Some(end)) = (finished, end) {
            self.tell_end(job, &status, end);
        }
        failure.map_or(Ok(()), |e| Err(e.into()))
    }

    fn tell_end(&self, job: &Job, status: &JobStatus, end: &JobCondition) {
        let text = |t: &Option<String>| t.clone().unwrap_or_default();
        if end.type_ != "Complete" {
            let reason = text(&end.reason);
            return self.ctx.event(job, "Warning", &reason, text(&end.message));
        }
        if tally::completions(job).is_some_and(|c| status.succeeded.unwrap_or(0) > c) {
            let message = "Too many succeeded pods running after completion count reached";
            self.ctx.event(job, "Warning", "TooManySucceededPods", message.into());
        }
        self.ctx.event(job, "Normal", "Completed", "Job completed".into());
    }

    /// Removes the finalizers; returns the uids that are free, and a failure.
    pub(super) async fn release(&self, k: &str, pods: &[Arc<SlimPod>]) -> (Vec<String>, Option<keelson_client::Error>) {
        if pods.is_empty() {
            return (Vec::new(), None);
        }
        self.leaving
            .lock()
            .entry(k.to_owned())
            .or_default()
            .extend(pods.iter().filter_map(|p| p.metadata.uid.clone()));
        let results = join_bounded(pods.iter().map(|p| self.remove_finalizer(p))).await;
        let (mut free, mut failure) = (Vec::new(), None);
        for (p, r) in pods.iter().zip(results) {
            match r {
                Err(e) => {
                    self.observe_left(k, p);
                    failure = Some(e);
                }
                Ok(found) => {
                    if !found {
                        // No event will come for a pod that is not there.
                        self.observe_left(k, p);
                    }
                    free.extend(p.metadata.uid.clone());
                }
            }
        }
        (free, failure)
    }

    /// False when the pod was gone.
    pub(super) async fn remove_finalizer(&self, pod: &SlimPod) -> Result<bool, keelson_client::Error> {
        let patch = json!({"metadata": {
            "uid": pod.metadata.uid,
            "$deleteFromPrimitiveList/finalizers": [pods::FINALIZER],
        }});
        match self.patch_pod(pod, patch).await {
            Ok(_) => Ok(true),
            // Gone, or another pod of the name.
            Err(e) if e.is_outdated() => Ok(false),
            Err(e) => Err(e),
        }
    }

    async fn patch_pod(&self, pod: &SlimPod, patch: Value) -> Result<SlimPod, keelson_client::Error> {
        let api = self.ctx.api_beside::<SlimPod>(pod);
        api.patch(pod.name(), &PatchParams::default(), &Patch::Strategic(patch))
            .await
    }

    /// Takes the finalizer off a pod that no Job counts any more: its Job is gone, or gave it up.
    pub(super) async fn release_orphan(&self, k: &str) -> Outcome {
        let Some(pod) = self.frame.children.get(k).filter(|p| has_finalizer(p)) else {
            return Ok(None);
        };
        if controller_of(&pod.metadata).is_some() && (owner_key::<Job>(&pod.metadata).is_none() || self.counts(&pod)) {
            return Ok(None);
        }
        // Only as it was read: a Job that adopts it at this moment needs the finalizer.
        let patch = json!({"metadata": {
            "uid": pod.metadata.uid,
            "resourceVersion": pod.metadata.resource_version,
            "$deleteFromPrimitiveList/finalizers": [pods::FINALIZER],
        }});
        done(self.patch_pod(&pod, patch).await)
    }
}
