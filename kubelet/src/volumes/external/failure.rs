//! Why a volume is not ready, when the pod's events say so, and when the next attempt is due.
use super::record::Record;
use std::fmt::Display;
use std::time::Duration;

/// Long enough for a binding to arrive, or for a driver to register with a new agent.
pub const SETTLE: Duration = Duration::from_secs(2);
/// An attachment may take this long before the user is warned.
const ATTACH: Duration = Duration::from_secs(123);
const PAUSE_MIN_WAITING: Duration = Duration::from_millis(20);
const PAUSE_MIN_FAILING: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// A failed attempt, as an event of the pod.
pub struct Failure {
    pub reason: &'static str,
    pub message: String,
    /// The failure is expected for this long, and causes no event until then.
    pub patience: Duration,
}

impl Failure {
    /// A step failed; `step` is its name in upstream's events about filesystems.
    pub fn of(step: &str, record: &Record, error: &dyn Display) -> Self {
        let (reason, operation, step) = match (record.block, step) {
            (false, step) => ("FailedMount", "MountVolume", step),
            (true, "MountDevice") => ("FailedMapVolume", "MapVolume", "SetUpDevice"),
            (true, "SetUp") => ("FailedMapVolume", "MapVolume", "MapPodDevice"),
            (true, step) => ("FailedMapVolume", "MapVolume", step),
        };
        let message = format!("{operation}.{step} failed for volume {:?} : {error}", record.name);
        Failure {
            reason,
            message,
            patience: Duration::ZERO,
        }
    }

    /// The volume's claim cannot be used.
    pub fn unresolved(volume: &str, error: &dyn Display) -> Self {
        Self::waiting([volume, "", volume], error, SETTLE)
    }

    /// The volume is not attached to the node yet.
    pub fn unattached(volume: &str, error: &dyn Display) -> Self {
        Self::waiting([volume, volume, ""], error, ATTACH)
    }

    fn waiting([unmounted, unattached, failed]: [&str; 3], error: &dyn Display, patience: Duration) -> Self {
        let message = format!(
            "Unable to attach or mount volumes: unmounted volumes=[{unmounted}], unattached volumes=[{unattached}], \
             failed to process volumes=[{failed}]: {error}"
        );
        Failure {
            reason: "FailedMount",
            message,
            patience,
        }
    }
}

/// The pause before the next attempt. It adds at most a quarter to the time that the pod has waited anyway.
pub fn pause(waited: Duration, expected: bool) -> Duration {
    let least = if expected { PAUSE_MIN_WAITING } else { PAUSE_MIN_FAILING };
    (waited / 4).clamp(least, PAUSE_MAX)
}
