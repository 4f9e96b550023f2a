//! Keeps systemd's watchdog (`WatchdogSec=`) from restarting a kubelet that works.

use keelson_kubelet::Handle;
use std::time::Duration;

/// Returns after how long a silence systemd restarts this process, if it watches it.
fn timeout() -> Option<Duration> {
    if std::env::var("WATCHDOG_PID").is_ok_and(|pid| pid != std::process::id().to_string()) {
        return None;
    }
    let microseconds: u64 = std::env::var("WATCHDOG_USEC").ok()?.parse().ok()?;
    (microseconds > 0).then(|| Duration::from_micros(microseconds))
}

/// Notifies systemd for as long as the kubelet's tasks run and its pods can be read.
pub async fn run(kubelet: Handle) {
    let Some(timeout) = timeout() else { return };
    loop {
        let message = format!("WATCHDOG=1\nSTATUS=running {} pods", kubelet.pod_count());
        if let Err(error) = keelson_stdx::service_manager::notify(&message) {
            tracing::warn!(%error, "notify systemd's watchdog");
        }
        tokio::time::sleep(timeout / 2).await;
    }
}
