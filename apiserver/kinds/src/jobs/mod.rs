//! Jobs and CronJobs (upstream: pkg/apis/batch/validation, pkg/registry/batch).
mod cronjob;
mod indexes;
mod job;
mod spec;
mod status;

pub use cronjob::CronJob;
pub use job::Job;
