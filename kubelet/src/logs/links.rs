//! The links in `/var/log/containers`. Log collectors take the pod, namespace and container from their names.
use crate::Options;
use crate::pod::PodExt;
use crate::pod_worker::log_dir;
use k8s_openapi::api::core::v1::Pod;
use std::fs;
use std::path::Path;

/// A file name has at most 255 bytes, with `.log`.
const STEM_LEN_MAX: usize = 251;

/// Links to the log of the container `id`. `log_path` is relative to the pod's log directory.
pub fn add(options: &Options, pod: &Pod, container: &str, id: &str, log_path: &str) {
    let Some(dir) = &options.container_logs_dir else { return };
    let target = log_dir(&options.pod_logs_dir, pod.namespace(), pod.name(), pod.uid()).join(log_path);
    let stem = format!("{}_{}_{container}-{id}", pod.name(), pod.namespace());
    let link = dir.join(format!("{stem:.STEM_LEN_MAX$}.log"));
    if let Err(error) = fs::create_dir_all(dir).and_then(|()| std::os::unix::fs::symlink(target, &link)) {
        tracing::warn!(link = %link.display(), %error, "link to a container's log");
    }
}

/// Removes the links to the log file `logs`, or to the logs in that directory.
pub fn remove(options: &Options, logs: &Path) {
    // A container that the runtime reports without a log has the empty path.
    let dir = options.container_logs_dir.as_ref().filter(|_| logs.is_absolute());
    for link in dir
        .into_iter()
        .flat_map(fs::read_dir)
        .flatten()
        .flatten()
        .map(|e| e.path())
    {
        if fs::read_link(&link).is_ok_and(|target| target.starts_with(logs))
            && let Err(error) = fs::remove_file(&link)
        {
            tracing::warn!(link = %link.display(), %error, "remove the link to a container's log");
        }
    }
}
