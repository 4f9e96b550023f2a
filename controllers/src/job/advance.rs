//! One look at a Job that is not over: pods come and go, and its status says so.
use super::tally::{self, Tally, condition, is_indexed, is_suspended};
use super::{Controller, PODS_PER_SYNC_MAX, has_finalizer, pods, track};
use crate::common::Outcome;
use crate::common::bounded::join_bounded;
use crate::common::owned::Look;
use crate::common::pods::is_ready;
use k8s_openapi::api::batch::v1::{Job, JobStatus};
use k8s_openapi::jiff::Timestamp;
use keelson_client::ObjectExt;
use keelson_pods::slim::SlimPod;
use keelson_upstream::Gate;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

impl Controller {
    pub(super) async fn advance(&self, look: &Look<Job>, pods: Vec<Arc<SlimPod>>, leaving: HashSet<String>) -> Outcome {
        let (k, job, now) = (look.key.as_str(), &*look.owner, Timestamp::now());
        let backoff = self.backoffs.lock().get(k).copied().unwrap_or_default();
        let mut tally = Tally::new(job, &pods, &leaving, backoff);
        let mut status = job.status.clone().unwrap_or_default();
        status.uncounted_terminated_pods.get_or_insert_default();
        if status.start_time.is_none() && !is_suspended(job) {
            status.start_time = Some(crate::common::time::truncate(now));
        }
        let (mut finish, mut again) = tally.verdict(job, &pods, now);
        let mut active = tally.active.len() as i32;
        let mut failure = None;
        if finish.is_some() {
            let (gone, ready, e) = self.delete(job, &tally.active, false).await;
            if gone != tally.active.len() || !look.expectations_met {
                finish = None;
            }
            active -= gone as i32;
            tally.terminating += gone as i32;
            tally.ready -= ready as i32;
            failure = e;
        } else {
            let managed = look.expectations_met && !job.is_deleting();
            if managed {
                let (now_active, e, wait) = self.manage(job, &mut tally, &pods, now).await;
                active = now_active;
                failure = e;
                again = again.into_iter().chain(wait).min();
            }
            if tally.is_complete(job, active) {
                finish = Some(condition(
                    "SuccessCriteriaMet",
                    "True",
                    "CompletionsReached",
                    "Reached expected number of succeeded pods",
                    now,
                ));
            } else if managed {
                self.suspension(job, &mut status, now);
            }
        }
        status.active = (active != 0).then_some(active);
        status.ready = Some(tally.ready);
        status.terminating = Some(tally.terminating);
        self.track(k, job, status, &pods, &leaving, finish, &tally).await?;
        match failure {
            Some(e) => Err(e.into()),
            None => Ok(again),
        }
    }

    /// The Suspended condition, and the start time: it stays while the Job is suspended, and begins anew with its resume.
    fn suspension(&self, job: &Job, status: &mut JobStatus, now: Timestamp) {
        if is_suspended(job) {
            if track::ensure(
                status,
                condition("Suspended", "True", "JobSuspended", "Job suspended", now),
            ) {
                self.ctx.event(job, "Normal", "Suspended", "Job suspended".into());
                if self
                    .ctx
                    .options
                    .features
                    .has(Gate::MutableSchedulingDirectivesForSuspendedJobs)
                {
                    status.start_time = None;
                }
            }
        } else if track::ensure(
            status,
            condition("Suspended", "False", "JobResumed", "Job resumed", now),
        ) {
            status.start_time = Some(crate::common::time::truncate(now));
            self.ctx.event(job, "Normal", "Resumed", "Job resumed".into());
        }
    }

    /// Creates or deletes pods. Returns how many are active then, what failed, and when to look again.
    async fn manage(
        &self,
        job: &Job,
        tally: &mut Tally,
        pods: &[Arc<SlimPod>],
        now: Timestamp,
    ) -> (i32, Option<keelson_client::Error>, Option<Duration>) {
        let active = tally.active.len() as i32;
        let wanted = if is_suspended(job) { 0 } else { tally.wanted(job) };
        let limit = tally::completions(job).filter(|_| is_indexed(job));
        let surplus = usize::try_from(active - wanted).unwrap_or(0);
        let mut victims = pods::to_delete(&tally.active, limit, surplus);
        victims.truncate(PODS_PER_SYNC_MAX);
        if !victims.is_empty() {
            let (gone, ready, e) = self.delete(job, &victims, true).await;
            tally.terminating += gone as i32;
            tally.ready -= ready as i32;
            return (active - gone as i32, e, None);
        }
        let terminating = if tally::replaces_only_failed(job) {
            tally.terminating
        } else {
            0
        };
        let missing = usize::try_from(wanted - terminating - active).unwrap_or(0);
        if missing == 0 {
            return (active, None, None);
        }
        let mut wait = None;
        if tally.per_index.is_none() {
            wait = tally.backoff.remaining(now);
            if wait.is_some() {
                return (active, None, wait);
            }
        }
        let mut count = missing.min(PODS_PER_SYNC_MAX);
        let mut indexes = Vec::new();
        if is_indexed(job) {
            indexes = tally.pending_indexes(job, pods, count);
            if let Some(per_index) = &tally.per_index {
                (indexes, wait) = per_index.due(indexes, now);
            }
            count = indexes.len();
        }
        let new = |i: usize| match indexes.get(i) {
            Some(index) => pods::build_indexed(job, *index, tally.per_index.as_ref()),
            None => pods::build(job),
        };
        let (created, e) = self.frame.pods(job).create(count, new).await;
        (active + created as i32, e, wait)
    }

    /// Deletes pods; `uncounted` takes their finalizers too, so that their end does not count. Returns how many
    /// went, how many of those were ready, and what failed.
    async fn delete(
        &self,
        job: &Job,
        victims: &[Arc<SlimPod>],
        uncounted: bool,
    ) -> (usize, usize, Option<keelson_client::Error>) {
        let freed = join_bounded(victims.iter().map(|p| async move {
            if uncounted && has_finalizer(p) {
                self.remove_finalizer(p).await?;
            }
            Ok(p.clone())
        }))
        .await;
        let victims: Vec<_> = freed.iter().flatten().cloned().collect();
        let (gone, failure) = self.frame.pods(job).delete(&victims).await;
        let ready = gone.iter().filter(|p| is_ready(p)).count();
        (gone.len(), ready, failure.or(freed.into_iter().find_map(Result::err)))
    }
}
