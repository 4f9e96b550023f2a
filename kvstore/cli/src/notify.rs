//! Tells systemd that the member serves (`Type=notify`).

use crate::logs;
use keelson_stdx::service_manager::notify;
use std::time::Duration;

pub fn ready() {
    logs::info("notifying init daemon").log();
    match notify("READY=1") {
        Ok(()) => logs::info("successfully notified init daemon").log(),
        Err(e) => logs::warn("failed to notify systemd for readiness")
            .with("error", e.to_string())
            .log(),
    }
}

/// The start goes on: it is not to be given up before `time` has passed again.
pub fn more_time(time: Duration) {
    // A manager that cannot be told gives up when it would have.
    let _ = notify(&format!("EXTEND_TIMEOUT_USEC={}", time.as_micros()));
}

pub fn stopping() {
    // A manager that cannot be told finds out.
    let _ = notify("STOPPING=1");
}
