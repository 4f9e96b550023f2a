//! Gives a mounted volume to its pod's `fsGroup`, and reports it if that is slow or incomplete.
use super::plugin::Job;
use crate::pod::PodExt;
use crate::volumes::{blocking, fs_group, tree};
use crate::{Error, Result};
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A change that takes longer than this becomes an event, and again after each `REPORT_EVERY`.
const REPORT_AFTER: Duration = Duration::from_secs(30);
const REPORT_EVERY: Duration = Duration::from_secs(60);
/// As upstream, the pod starts on a filesystem that refuses, such as NFS with root_squash.
const REFUSALS: [ErrorKind; 5] = [
    ErrorKind::PermissionDenied,
    ErrorKind::ReadOnlyFilesystem,
    ErrorKind::Unsupported,
    ErrorKind::InvalidInput,
    ErrorKind::QuotaExceeded,
];

/// Does nothing without an `fsGroup`, and to read-only and block volumes.
pub async fn apply(job: &Job<'_>) -> Result<()> {
    let Some(group) = fs_group(job.pod).filter(|_| !job.record.read_only && !job.record.block) else {
        return Ok(());
    };
    let context = job.pod.security_context();
    let on_root_mismatch = context.and_then(|s| s.fs_group_change_policy.as_deref()) == Some("OnRootMismatch");
    let (name, visited) = (&job.record.name, Arc::new(AtomicU64::new(0)));
    let counter = visited.clone();
    let change = blocking("set the group of", job.target(), move |dir| {
        tree::set_group(dir, group, on_root_mismatch, &counter)
    });
    let report = || {
        let files = visited.load(Ordering::Relaxed);
        let message = format!(
            "Setting volume ownership for {name} is taking longer than expected, processed {files} files. \
             With fsGroupChangePolicy: OnRootMismatch it is done only once."
        );
        job.agent
            .warning(job.pod, None, "VolumePermissionChangeInProgress", message);
    };
    match reporting(change, REPORT_AFTER, REPORT_EVERY, report).await {
        Err(Error::Io { source, .. }) if REFUSALS.contains(&source.kind()) => {
            let message = format!("fsGroup was not applied to all of volume {name:?}: {source}");
            job.agent
                .warning(job.pod, None, "VolumePermissionChangeFailed", message);
            Ok(())
        }
        other => other,
    }
}

/// Waits for `work`, and calls `report` while it lasts.
async fn reporting<T>(work: impl Future<Output = T>, after: Duration, every: Duration, report: impl Fn()) -> T {
    let mut work = std::pin::pin!(work);
    let mut wait = after;
    loop {
        if let Ok(outcome) = tokio::time::timeout(wait, &mut work).await {
            return outcome;
        }
        report();
        wait = every;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn slow_work_is_reported_until_it_ends() {
        for expected in [0, 1, 3] {
            let (reports, mut seen) = tokio::sync::watch::channel(0);
            let work = async { seen.wait_for(|count| *count == expected).await.is_ok() };
            let pause = Duration::from_millis(1);
            assert!(reporting(work, pause, pause, || reports.send_modify(|count| *count += 1)).await);
            assert_eq!(*reports.borrow(), expected);
        }
    }
}
