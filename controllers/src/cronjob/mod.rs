//! CronJobs: a Job at each time of a schedule.
//!
//! A Job is named after the minute at which it was due, so a run cannot start twice and no expectations are needed.
mod plan;
#[cfg(test)]
mod tests;
mod timetable;

use crate::common::keyed::{Reconcile, end_delays_of_deleted, serve};
use crate::common::owner::{controller_of, owner_key};
use crate::common::pod_control::namespace_terminating;
use crate::common::status::write_status;
use crate::common::written::Written;
use crate::common::{Context, Error, Outcome, key};
use k8s_openapi::api::batch::v1::{CronJob, CronJobStatus, Job};
use k8s_openapi::jiff::Timestamp;
use keelson_client::informer::OWNER_INDEX;
use keelson_client::{DeleteParams, Event, ObjectExt, Propagation, Store, WorkQueue};
use plan::{Plan, end_of, plan};
use std::sync::Arc;

struct Controller {
    ctx: Context,
    crons: Store<CronJob>,
    jobs: Store<Job>,
    queue: WorkQueue<String>,
    /// With an old `lastScheduleTime`, a run whose Job is pruned already would start again.
    written: Written,
}

/// Runs the controller until the future is dropped.
pub async fn run(ctx: Context) {
    let (crons, jobs) = (ctx.factory.informer::<CronJob>(), ctx.factory.informer::<Job>());
    let queue = WorkQueue::new("cronjob");
    let controller = Arc::new(Controller {
        ctx: ctx.clone(),
        crons: crons.store(),
        jobs: jobs.store(),
        queue: queue.clone(),
        written: Written::default(),
    });
    let handler = controller.clone();
    crons.on_event(move |event| handler.on_cron(event));
    let handler = controller.clone();
    jobs.on_event(move |event| handler.on_job(event));
    end_delays_of_deleted(&crons, &queue);
    crons.wait_synced().await;
    jobs.wait_synced().await;
    serve(&ctx, &queue, controller).await;
}

impl Controller {
    /// As upstream, a changed schedule waits for its next time and does not catch up at once.
    fn on_cron(&self, event: &Event<CronJob>) {
        let times = |cron: &CronJob| cron.spec.as_ref().map(|s| (s.schedule.clone(), s.time_zone.clone()));
        let delay = match event {
            Event::Updated(old, new) if times(old) != times(new) => plan(new, &[], Timestamp::now()).wait,
            _ => None,
        };
        self.queue
            .add_after(key(&event.object().metadata), delay.unwrap_or_default());
    }

    fn on_job(&self, event: &Event<Job>) {
        let enqueue = |job: &Job| {
            if let Some(key) = owner_key::<CronJob>(&job.metadata) {
                self.queue.add(key);
            }
        };
        if let Event::Updated(old, new) = event {
            let same_owner = controller_of(&old.metadata) == controller_of(&new.metadata);
            if same_owner && old.metadata.uid == new.metadata.uid && end_of(old) == end_of(new) {
                return;
            }
            enqueue(old);
        }
        enqueue(event.object());
    }

    /// The Jobs that `cron` controls or lists as active. The server is asked for those that the cache lacks.
    async fn jobs_of(&self, cron: &CronJob) -> Result<Vec<Arc<Job>>, Error> {
        let mut jobs = self.jobs.by_index(OWNER_INDEX, cron.uid());
        jobs.retain(|job| job.metadata.namespace == cron.metadata.namespace);
        for reference in cron
            .status
            .as_ref()
            .and_then(|s| s.active.as_deref())
            .unwrap_or_default()
        {
            if jobs.iter().all(|job| job.metadata.uid != reference.uid)
                && let Some(name) = &reference.name
                && let Some(job) = self.ctx.api_beside::<Job>(cron).get_opt(name).await?
                && job.metadata.uid == reference.uid
            {
                jobs.push(Arc::new(job));
            }
        }
        Ok(jobs)
    }

    /// Deletes the Jobs to be replaced, creates the new one, and records in `status` how far it got.
    async fn start(&self, cron: &CronJob, plan: &Plan, status: &mut CronJobStatus) -> Result<(), Error> {
        let Some((job, time)) = &plan.start else {
            return Ok(());
        };
        for old in &plan.replace {
            self.delete(cron, old).await?;
            plan::record_end(status, &old.metadata.uid);
        }
        match self.ctx.api_beside(cron).create(job).await {
            Ok(created) => {
                self.ctx.event(
                    cron,
                    "Normal",
                    "SuccessfulCreate",
                    format!("Created job {}", job.name()),
                );
                plan::record_start(status, &created, *time);
                Ok(())
            }
            // If the existing Job is ours, its event is on the way, and the next plan records it.
            Err(e) if e.is_already_exists() || namespace_terminating(&e) => Ok(()),
            Err(e) => {
                self.ctx
                    .event(cron, "Warning", "FailedCreate", format!("Error creating job: {e}"));
                Err(e.into())
            }
        }
    }

    async fn delete(&self, cron: &CronJob, job: &Job) -> Result<(), Error> {
        let params = DeleteParams {
            propagation: Some(Propagation::Background),
            precondition_uid: job.metadata.uid.clone(),
            ..DeleteParams::default()
        };
        match self.ctx.api_beside::<Job>(cron).delete(job.name(), &params).await {
            Ok(()) => self.ctx.event(
                cron,
                "Normal",
                "SuccessfulDelete",
                format!("Deleted job {}", job.name()),
            ),
            Err(e) if e.is_not_found() => {}
            Err(e) => {
                self.ctx
                    .event(cron, "Warning", "FailedDelete", format!("Deleted job: {e}"));
                return Err(e.into());
            }
        }
        Ok(())
    }
}

impl Reconcile for Controller {
    async fn reconcile(&self, key: &str) -> Outcome {
        let Some(cron) = self.crons.get(key) else {
            self.written.forget(key);
            return Ok(None);
        };
        if self.written.is_behind(&cron.metadata) {
            return Err(Error::Behind);
        }
        let plan = plan(&cron, &self.jobs_of(&cron).await?, Timestamp::now());
        // Set here, so that the backoff after a failure cannot delay the next run.
        if let Some(wait) = plan.wait {
            self.queue.add_after(key.to_owned(), wait);
        }
        let mut status = plan.status.clone();
        let started = self.start(&cron, &plan, &mut status).await;
        match write_status(&self.ctx.api_beside(&*cron), &*cron, |c| &mut c.status, status).await {
            Ok(Some(written)) => self.written.note(&written.metadata),
            Err(e) if !e.is_not_found() => return Err(e.into()),
            _ => {}
        }
        for (kind, reason, message) in plan.events {
            self.ctx.event(&*cron, kind, reason, message);
        }
        for job in &plan.prune {
            self.delete(&cron, job).await?;
        }
        started.map(|()| None)
    }
}
