//! Pods that come from files. They start, change and end without an API server; mirror pods show them in the API.
mod folder;
mod manifest;
mod mirrors;

pub use mirrors::Mirrors;

use crate::agent::Agent;
use crate::cri::labels;
use crate::logs::watch::Watch;
use crate::pod::{CONFIG_HASH, PodExt, is_static};
use folder::Folder;
use k8s_openapi::api::core::v1::Pod;
use rustix::fs::inotify::WatchFlags;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Editors save in several steps, and the file may be missing in between.
const SETTLE: Duration = Duration::from_millis(100);
const RUNTIME_RETRY: Duration = Duration::from_millis(500);

fn name(pod: &Pod) -> (String, String) {
    (pod.namespace().to_owned(), pod.name().to_owned())
}

/// The static pods that have a worker, including those that are ending.
fn running(agent: &Agent) -> Vec<Arc<Pod>> {
    agent.pods.list().into_iter().filter(|pod| is_static(pod)).collect()
}

/// Follows the manifests for ever. `started` is cancelled when the pods of the first reading have workers.
pub async fn run(agent: &Agent, started: &CancellationToken) {
    let Some(path) = &agent.options.static_pod_path else {
        started.cancel();
        return std::future::pending().await;
    };
    let watch = Watch::empty()
        .inspect_err(|error| tracing::warn!(%error, "static pod manifests are polled only"))
        .ok();
    let mut workers = agent.pods.static_changes();
    let (mut folder, mut reported) = (Folder::default(), Vec::new());
    loop {
        let changed = next_change(watch.as_ref(), path);
        let (wanted, problems) = folder.read(path, &agent.options.node_name);
        for problem in problems.iter().filter(|problem| !reported.contains(*problem)) {
            tracing::warn!(problem, "ignoring a static pod manifest");
            agent.node_event(
                "Warning",
                "FailedValidation",
                format!("Ignoring static pod manifest {problem}"),
            );
        }
        reported = problems;
        if !started.is_cancelled() && !wanted.is_empty() {
            end_outdated(agent, &wanted).await;
        }
        reconcile(agent, &wanted);
        started.cancel();
        tokio::select! {
            Ok(()) = changed => tokio::time::sleep(SETTLE).await,
            _ = workers.changed() => {}
            () = tokio::time::sleep(agent.options.file_check_frequency) => {}
        }
    }
}

/// Watches from this call on. For a file or a missing folder, the nearest folder above it is watched.
fn next_change(watch: Option<&Watch>, path: &Path) -> impl Future<Output = std::io::Result<()>> {
    let events =
        WatchFlags::CLOSE_WRITE | WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MOVE | WatchFlags::MOVE_SELF;
    let dir = path.ancestors().find(|dir| dir.is_dir()).unwrap_or(path);
    let armed = watch.map(|watch| watch.add(dir, events).map(|()| watch));
    async move { armed.ok_or(std::io::ErrorKind::Unsupported)??.changed().await }
}

/// A changed pod starts only after its old version is gone, because both want the same ports and files.
fn reconcile(agent: &Agent, wanted: &[Arc<Pod>]) {
    let running = running(agent);
    for pod in running
        .iter()
        .filter(|pod| !wanted.iter().any(|other| other.uid() == pod.uid()))
    {
        agent.pods.remove_static(pod);
    }
    for pod in wanted
        .iter()
        .filter(|pod| !running.iter().any(|other| name(other) == name(pod)))
    {
        agent.pods.add_static(pod);
    }
}

/// Ends static pods whose manifest changed while no kubelet ran. Housekeeping would wait for the API server.
async fn end_outdated(agent: &Agent, wanted: &[Arc<Pod>]) {
    let sandboxes = loop {
        match agent.cri.list_sandboxes(None).await {
            Ok(sandboxes) => break sandboxes,
            Err(error) => tracing::debug!(%error, "static pods wait for the container runtime"),
        }
        tokio::time::sleep(RUNTIME_RETRY).await;
    };
    let uids = sandboxes.iter().filter_map(|s| {
        s.annotations
            .get(CONFIG_HASH)
            .filter(|hash| s.labels.get(labels::POD_UID) == Some(hash))
    });
    for uid in uids.filter(|uid| !wanted.iter().any(|pod| pod.uid() == *uid)) {
        if let Err(error) = crate::pod_worker::kill_orphan(agent, uid).await {
            tracing::warn!(uid, %error, "end an outdated static pod");
        }
    }
}
