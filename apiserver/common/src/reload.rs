//! Applies a configuration file again when it changes. A file that cannot be applied leaves the last good one in force.
use crate::config_file;
use futures::future::BoxFuture;
use keelson_metrics::Registry;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A changed file has to stay the same for this long: half of a file may be valid too.
const SETTLE_TIME: Duration = Duration::from_millis(200);
/// A refused file is tried again, because the cause may have been a server that it names.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Puts the contents of a file in force.
pub type Apply<T = Vec<u8>> = Box<dyn Fn(T) -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// Follows files until the server stops.
pub struct Reloader {
    pub metrics: Registry,
    pub stop: CancellationToken,
}

impl Reloader {
    /// Calls `apply` whenever the file differs from `in_force`, and counts the outcomes in `metric`.
    pub fn follow(&self, path: PathBuf, in_force: Vec<u8>, metric: &'static str, apply: Apply) {
        self.follow_with(config_file::contents, path, in_force, metric, apply);
    }

    /// Does what [`Reloader::follow`] does for anything that `read_contents` reads, such as a directory.
    pub fn follow_with<T: Clone + PartialEq + Send + 'static>(
        &self,
        read_contents: fn(&Path) -> Result<T, String>,
        path: PathBuf,
        mut in_force: T,
        metric: &'static str,
        apply: Apply<T>,
    ) {
        let reloads = self
            .metrics
            .counters(metric, "Reloads of the configuration file.", &["status"]);
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(async move {
            let (mut refused, mut refused_at) = (None, Instant::now());
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                let read = read_contents(&path);
                let is_refused = refused.as_ref() == Some(&read) && refused_at.elapsed() < RETRY_INTERVAL;
                if is_refused || read.as_ref() == Ok(&in_force) {
                    continue;
                }
                tokio::time::sleep(SETTLE_TIME).await;
                if read_contents(&path) != read {
                    continue;
                }
                let applied = match read.clone() {
                    Ok(bytes) => apply(bytes.clone()).await.map(|()| bytes),
                    failed => failed,
                };
                match applied {
                    Ok(bytes) => {
                        in_force = bytes;
                        tracing::info!(file = %path.display(), "reloaded the configuration");
                        reloads.with(&["success"]).inc();
                    }
                    Err(error) => {
                        (refused, refused_at) = (Some(read), Instant::now());
                        tracing::error!(file = %path.display(), error, "the previous configuration stays in force");
                        reloads.with(&["failure"]).inc();
                    }
                }
            }
        }));
    }
}
