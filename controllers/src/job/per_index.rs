//! backoffLimitPerIndex (KEP-3850): each index of an indexed Job fails by itself. How often it has failed travels from
//! pod to pod in an annotation, so the last failed pod of an index is held until the next one exists.
use super::indexes::Indexes;
use super::pods::{finished_at, has_finalizer};
use super::policy::{self, Verdict};
use super::tally::{completions, index_of, is_failed, pause_left, spec};
use crate::common::pods::is_active;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::jiff::Timestamp;
use keelson_client::ObjectExt;
use keelson_pods::slim::SlimPod;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

pub const FAILURES: &str = "batch.kubernetes.io/job-index-failure-count";
/// Failures that the pod failure policy ignores: they lengthen the pause, and bring the index no nearer to its limit.
pub const IGNORED_FAILURES: &str = "batch.kubernetes.io/job-index-ignored-failure-count";

/// The indexes of a Job that has backoffLimitPerIndex.
#[derive(Debug, Default)]
pub struct PerIndex {
    /// Those that get no pod any more.
    pub failed: Indexes,
    /// The last failed pod of each index that waits for another.
    waiting: HashMap<i32, Arc<SlimPod>>,
}

/// What cannot be read as a number from 0 on counts as none: users can write annotations.
fn count(pod: &SlimPod, key: &str) -> i32 {
    let text = pod.annotation(key);
    text.and_then(|t| t.parse().ok()).filter(|n| *n >= 0).unwrap_or(0)
}

fn all_failures(pod: &SlimPod) -> i32 {
    count(pod, FAILURES).saturating_add(count(pod, IGNORED_FAILURES))
}

/// Whether this failed pod was the last that its index may have.
fn exhausts(job: &Job, pod: &SlimPod, limit: i32) -> bool {
    is_failed(pod, job)
        && match policy::judge(spec(job).pod_failure_policy.as_ref(), pod) {
            Verdict::FailIndex => true,
            Verdict::Ignore => false,
            Verdict::Count | Verdict::FailJob(_) => count(pod, FAILURES) >= limit,
        }
}

impl PerIndex {
    /// `None` for Jobs without backoffLimitPerIndex. `leaving` are the uids whose finalizer is being removed.
    pub fn new(job: &Job, pods: &[Arc<SlimPod>], leaving: &HashSet<String>, succeeded: &Indexes) -> Option<Self> {
        let limit = spec(job).backoff_limit_per_index?;
        let completions = completions(job)?;
        let known = job.status.as_ref().and_then(|s| s.failed_indexes.as_deref());
        let mut failed = Indexes::parse(known.unwrap_or_default(), completions);
        let held = pods
            .iter()
            .filter(|p| has_finalizer(p))
            .filter_map(|p| Some((index_of(p).filter(|i| *i < completions)?, p)));
        for (i, _) in held.clone().filter(|(_, p)| exhausts(job, p, limit)) {
            failed.insert(i);
        }
        let active: HashSet<i32> = pods
            .iter()
            .filter(|p| is_active(p))
            .filter_map(|p| index_of(p))
            .collect();
        let mut waiting: HashMap<i32, Arc<SlimPod>> = HashMap::new();
        for (i, pod) in held {
            let uid = pod.uid();
            let over = succeeded.contains(i) || failed.contains(i) || active.contains(&i);
            if over || leaving.contains(uid) || !is_failed(pod, job) {
                continue;
            }
            let later =
                |last: &Arc<SlimPod>| all_failures(last) <= all_failures(pod) && finished_at(last) <= finished_at(pod);
            if waiting.get(&i).is_none_or(later) {
                waiting.insert(i, pod.clone());
            }
        }
        Some(PerIndex { failed, waiting })
    }

    /// Whether a failed pod must stay until its index has the next one.
    pub fn holds(&self, pod: &SlimPod) -> bool {
        index_of(pod)
            .and_then(|i| self.waiting.get(&i))
            .is_some_and(|p| p.metadata.uid == pod.metadata.uid)
    }

    /// Those of `indexes` that may have a pod now, and when the next of the others may.
    pub fn due(&self, indexes: Vec<i32>, now: Timestamp) -> (Vec<i32>, Option<Duration>) {
        let mut next: Option<Duration> = None;
        let due = indexes
            .into_iter()
            .filter(|i| {
                let last = self.waiting.get(i);
                let left = last.and_then(|p| {
                    let failures = all_failures(p).saturating_add(1).unsigned_abs();
                    pause_left(failures, finished_at(p), now)
                });
                next = next.into_iter().chain(left).min();
                left.is_none()
            })
            .collect();
        (due, next)
    }

    /// The annotations by which the next pod of `index` knows of the failures before it.
    pub fn annotations(&self, job: &Job, index: i32) -> Vec<(&'static str, String)> {
        let Some(last) = self.waiting.get(&index) else {
            return vec![(FAILURES, "0".to_owned())];
        };
        let (mut failures, mut ignored) = (count(last, FAILURES), count(last, IGNORED_FAILURES));
        match policy::judge(spec(job).pod_failure_policy.as_ref(), last) {
            Verdict::Ignore => ignored = ignored.saturating_add(1),
            _ => failures = failures.saturating_add(1),
        }
        let mut out = vec![(FAILURES, failures.to_string())];
        if ignored > 0 {
            out.push((IGNORED_FAILURES, ignored.to_string()));
        }
        out
    }
}
