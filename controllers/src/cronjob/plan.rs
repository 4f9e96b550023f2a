//! Decides what one reconcile of a CronJob does. Pure.
use super::timetable::{self, Due};
use crate::common::owner::controller_of;
use k8s_openapi::api::batch::v1::{CronJob, CronJobSpec, CronJobStatus, Job};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use k8s_openapi::jiff::Timestamp;
use keelson_client::ObjectExt;
use keelson_client::events::{controller_ref, object_ref};
use std::sync::Arc;
use std::time::Duration;

const SCHEDULED_ANNOTATION: &str = "batch.kubernetes.io/cronjob-scheduled-timestamp";

/// The steps of a reconcile, in the order in which they must be taken.
#[derive(Default)]
pub struct Plan {
    /// Active Jobs that must be gone before the new one starts.
    pub replace: Vec<Arc<Job>>,
    /// The Job to create, and the time at which it was due.
    pub start: Option<(Job, Timestamp)>,
    /// The status before the two steps above.
    pub status: CronJobStatus,
    /// Type, reason and message of each event.
    pub events: Vec<(&'static str, &'static str, String)>,
    /// Finished Jobs beyond the history limits. Until the status is written they are the only record of their runs.
    pub prune: Vec<Arc<Job>>,
    /// The time until the next run.
    pub wait: Option<Duration>,
}

/// `jobs` are those that the CronJob controls, and those of `status.active` that exist.
pub fn plan(cron: &CronJob, jobs: &[Arc<Job>], now: Timestamp) -> Plan {
    let mut plan = Plan {
        status: cron.status.clone().unwrap_or_default(),
        ..Plan::default()
    };
    let Some(spec) = &cron.spec else {
        return plan;
    };
    plan.recover_starts(cron, jobs, now);
    plan.track(jobs);
    plan.prune(cron, jobs, "Complete", spec.successful_jobs_history_limit);
    plan.prune(cron, jobs, "Failed", spec.failed_jobs_history_limit);
    if !cron.is_deleting()
        && spec.suspend != Some(true)
        && let Some(time) = plan.due(cron, spec, now)
    {
        plan.start(cron, spec, jobs, time);
    }
    plan
}

/// Records that `job` is the run that was due at `time`.
pub fn record_start(status: &mut CronJobStatus, job: &Job, time: Timestamp) {
    if !is_active(status, job) {
        status.active.get_or_insert_default().push(object_ref(job));
    }
    status.last_schedule_time = status.last_schedule_time.take().max(Some(Time(time)));
}

/// Removes a Job from `status.active`.
pub fn record_end(status: &mut CronJobStatus, uid: &Option<String>) {
    let mut active = status.active.take().unwrap_or_default();
    active.retain(|reference| reference.uid != *uid);
    status.active = (!active.is_empty()).then_some(active);
}

impl Plan {
    /// Records runs whose status write was lost. Otherwise `Forbid` and `Replace` would overlook them.
    fn recover_starts(&mut self, cron: &CronJob, jobs: &[Arc<Job>], now: Timestamp) {
        let recorded = self.status.last_schedule_time.as_ref().map(|t| t.0);
        for job in jobs {
            if let Some(time) = job.annotation(SCHEDULED_ANNOTATION).and_then(|text| text.parse().ok())
                && recorded < Some(time)
                && time <= now
                && job.name() == job_name(cron, time)
            {
                record_start(&mut self.status, job, time);
            }
        }
    }

    /// Brings `status.active` and `status.lastSuccessfulTime` up to date.
    fn track(&mut self, jobs: &[Arc<Job>]) {
        for job in jobs {
            match (end_of(job), is_active(&self.status, job)) {
                (None, false) => {
                    let message = format!("Saw a job that the controller did not create or forgot: {}", job.name());
                    self.events.push(("Warning", "UnexpectedJob", message));
                }
                (Some(end), true) => {
                    record_end(&mut self.status, &job.metadata.uid);
                    let message = format!("Saw completed job: {}, condition: {end}", job.name());
                    self.events.push(("Normal", "SawCompletedJob", message));
                }
                _ => {}
            }
            if end_of(job) == Some("Complete") {
                let completed = job.status.as_ref().and_then(|s| s.completion_time.clone());
                self.status.last_successful_time = self.status.last_successful_time.take().max(completed);
            }
        }
        for reference in self.status.active.clone().into_iter().flatten() {
            if jobs.iter().all(|job| job.metadata.uid != reference.uid) {
                record_end(&mut self.status, &reference.uid);
                let message = format!("Active job went missing: {}", reference.name.unwrap_or_default());
                self.events.push(("Normal", "MissingJob", message));
            }
        }
    }

    fn prune(&mut self, cron: &CronJob, jobs: &[Arc<Job>], end: &str, limit: Option<i32>) {
        let Some(limit) = limit.and_then(|limit| usize::try_from(limit).ok()) else {
            return;
        };
        let mut ended: Vec<&Arc<Job>> = jobs
            .iter()
            .filter(|job| end_of(job) == Some(end) && !job.is_deleting())
            .filter(|job| controller_of(&job.metadata).map(|owner| &owner.uid) == cron.metadata.uid.as_ref())
            .collect();
        ended.sort_by_key(|&job| {
            let started = job.status.as_ref().and_then(|s| s.start_time.as_ref());
            (started.map_or(Timestamp::MAX, |t| t.0), job.name())
        });
        ended.truncate(ended.len().saturating_sub(limit));
        self.prune.extend(ended.into_iter().cloned());
    }

    /// The time of the run that should start now. Also sets the timer.
    fn due(&mut self, cron: &CronJob, spec: &CronJobSpec, now: Timestamp) -> Option<Timestamp> {
        let mut warn = |reason, message| self.events.push(("Warning", reason, message));
        if spec.schedule.contains("TZ") {
            let message = format!(
                "CRON_TZ or TZ used in schedule {:?} is not officially supported, see \
                 https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details",
                spec.schedule
            );
            warn("UnsupportedSchedule", message);
        }
        let since = self
            .status
            .last_schedule_time
            .as_ref()
            .or(cron.metadata.creation_timestamp.as_ref());
        let consulted = timetable::consult(spec, since.map_or(now, |t| t.0), now);
        let (due, wait) = consulted.map_err(|(reason, message)| warn(reason, message)).ok()?;
        self.wait = Some(wait);
        match due {
            Due::Nothing => None,
            Due::TooLate(time) => {
                let time = time.strftime("%a, %d %b %Y %H:%M:%S +0000");
                warn("MissSchedule", format!("Missed scheduled time to start a job: {time}"));
                None
            }
            Due::Run { time, missed_many } => {
                if missed_many {
                    let advice = "Set or decrease .spec.startingDeadlineSeconds or check clock skew";
                    warn("TooManyMissedTimes", format!("too many missed start times. {advice}"));
                }
                Some(time)
            }
        }
    }

    /// Starts the run of `time`, as far as the concurrency policy allows.
    fn start(&mut self, cron: &CronJob, spec: &CronJobSpec, jobs: &[Arc<Job>], time: Timestamp) {
        let new = build_job(cron, spec, time);
        // `@every` can be due more than once in the minute that names a Job.
        if jobs.iter().any(|job| job.name() == new.name()) {
            return;
        }
        let active: Vec<Arc<Job>> = jobs
            .iter()
            .filter(|job| is_active(&self.status, job))
            .cloned()
            .collect();
        match spec.concurrency_policy.as_deref() {
            Some("Forbid") if !active.is_empty() => {
                let message = "Not starting job because prior execution is running and concurrency policy is Forbid";
                self.events.push(("Normal", "JobAlreadyActive", message.into()));
                return;
            }
            Some("Replace") => self.replace = active,
            _ => {}
        }
        self.start = Some((new, time));
    }
}

/// `Complete` or `Failed`, once the Job has finished.
pub fn end_of(job: &Job) -> Option<&'static str> {
    let status = job.status.as_ref()?;
    ["Complete", "Failed"]
        .into_iter()
        .find(|end| crate::job::find(status, end).is_some())
}

fn is_active(status: &CronJobStatus, job: &Job) -> bool {
    status
        .active
        .iter()
        .flatten()
        .any(|reference| reference.uid == job.metadata.uid)
}

fn job_name(cron: &CronJob, time: Timestamp) -> String {
    format!("{}-{}", cron.name(), time.as_second() / 60)
}

fn build_job(cron: &CronJob, spec: &CronJobSpec, time: Timestamp) -> Job {
    let template = spec.job_template.metadata.clone().unwrap_or_default();
    let mut annotations = template.annotations.unwrap_or_default();
    annotations.insert(SCHEDULED_ANNOTATION.into(), timetable::local_time(spec, time));
    Job {
        metadata: ObjectMeta {
            name: Some(job_name(cron, time)),
            labels: template.labels,
            annotations: Some(annotations),
            owner_references: Some(vec![controller_ref(cron)]),
            ..ObjectMeta::default()
        },
        spec: spec.job_template.spec.clone(),
        status: None,
    }
}
