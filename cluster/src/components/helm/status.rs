//! The status of a HelmChart. It also holds the count and the time of retries, so that they outlast a restart.

use jiff::Timestamp;
use keelson_machinery::meta;
use keelson_machinery::tree::{items, text};
use keelson_stdx::Backoff;
use serde_json::{Value, json};
use std::time::Duration;

const RETRY_FIRST: Duration = Duration::from_secs(2);
const RETRY_MAX: Duration = Duration::from_secs(5 * 60);
const MESSAGE_CHARACTERS_MAX: usize = 2000;

/// What has become of a HelmChart. Its name is the reason of the conditions and of the Event.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Outcome {
    Running,
    Installed,
    /// `helm` cannot run, because a field, an input or the program is missing or invalid.
    Refused,
    HelmFailed,
}

/// The attempts with one set of inputs.
#[derive(Debug, PartialEq)]
pub enum Attempts {
    None,
    Succeeded,
    Failed { count: u32, wait: Duration },
}

impl Attempts {
    /// Reads the attempts with the inputs that have this digest.
    pub fn from_chart(chart: &Value, digest: &str) -> Attempts {
        let status = &chart["status"];
        if status["inputDigest"] != digest {
            return Attempts::None;
        }
        let count = status["failures"].as_u64().unwrap_or_default();
        if count == 0 {
            return Attempts::Succeeded;
        }
        let retry_time: Timestamp = text(&status["retryTime"]).parse().unwrap_or_default();
        let wait = Duration::try_from(retry_time.duration_since(Timestamp::now())).unwrap_or_default();
        Attempts::Failed {
            count: count.try_into().unwrap_or(u32::MAX),
            // The clock may have been set back.
            wait: if wait > 2 * RETRY_MAX { Duration::ZERO } else { wait },
        }
    }

    pub fn failures(&self) -> u32 {
        match self {
            Attempts::Failed { count, .. } => *count,
            _ => 0,
        }
    }
}

/// Returns the fields of the status that record an attempt. `failures` includes that attempt, and is 0 for a success.
pub fn attempt(digest: &str, failures: u32) -> Value {
    let pause = Backoff::new(RETRY_FIRST, RETRY_MAX).delay(failures.saturating_sub(1));
    let retry_time = Timestamp::now().checked_add(pause).ok().filter(|_| failures > 0);
    json!({
        "inputDigest": digest,
        "failures": failures,
        "retryTime": retry_time.map(|time| time.to_string()),
        "jobName": null,
    })
}

/// Returns the conditions `Ready` and `Failed`, which is the one that k3s has.
pub fn conditions(chart: &Value, outcome: Outcome, message: &str) -> Value {
    let message: String = message.chars().take(MESSAGE_CHARACTERS_MAX).collect();
    let condition = |name: &str, is_true: bool| {
        json!({
            "type": name,
            "status": if is_true { "True" } else { "False" },
            "reason": format!("{outcome:?}"),
            "message": message,
            "observedGeneration": meta::generation(chart),
        })
    };
    json!([
        condition("Ready", outcome == Outcome::Installed),
        condition("Failed", matches!(outcome, Outcome::Refused | Outcome::HelmFailed)),
    ])
}

/// Returns whether k3s has installed the chart, and nothing has been tried here.
pub fn is_from_k3s(chart: &Value) -> bool {
    let status = &chart["status"];
    let is_changed = |condition: &Value| {
        condition["observedGeneration"]
            .as_i64()
            .is_some_and(|generation| generation != meta::generation(chart))
    };
    !text(&status["jobName"]).is_empty() && !items(&status["conditions"]).iter().any(is_changed)
}
