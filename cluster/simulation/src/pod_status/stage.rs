//! The stages through which the containers of a simulated pod go together.

use super::{Obstacle, Situation};
use keelson_machinery::meta;
use keelson_machinery::tree::text;
use keelson_stdx::Backoff;
use serde_json::Value;
use std::time::Duration;

/// The longest pause before a restart, as a multiple of the first.
const RESTART_DELAY_FACTOR_MAX: u32 = 30;

/// How containers end.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Exit {
    pub code: u8,
    pub reason: &'static str,
}

const OUT_OF_MEMORY: Exit = Exit {
    code: 137,
    reason: "OOMKilled",
};
const TERMINATED: Exit = Exit {
    code: 143,
    reason: "Error",
};
pub const COMPLETED: Exit = Exit {
    code: 0,
    reason: "Completed",
};

/// What the main containers of a pod are doing.
#[derive(Clone, Debug, PartialEq)]
pub enum Stage {
    /// They have not started yet.
    Waiting(Obstacle),
    Running {
        is_ready: bool,
    },
    /// They have ended, and start again after this pause.
    BackingOff(Exit, Duration),
    Ended(Exit),
}

/// Returns whether the containers of a pod have ever started.
pub fn has_started(pod: &Value) -> bool {
    let status = &pod["status"]["containerStatuses"][0];
    status["state"]["running"].is_object() || status["lastState"]["terminated"].is_object()
}

/// Returns the stage that follows a pod's status, and the time until the one after it, if that comes by itself.
pub fn next(pod: &Value, situation: &Situation<'_>, is_past_deadline: bool) -> (Stage, Option<Duration>) {
    if meta::deletion_timestamp(pod).is_some() || is_past_deadline {
        return (Stage::Ended(TERMINATED), None);
    }
    let behavior = &situation.behavior;
    let obstacle = situation
        .obstacle
        .clone()
        .or(behavior.pull_error.then_some(Obstacle::Image));
    if let Some(obstacle) = obstacle.filter(|_| !has_started(pod)) {
        return (Stage::Waiting(obstacle), None);
    }
    let status = &pod["status"]["containerStatuses"][0];
    let is_running = status["state"]["running"].is_object();
    let running_for = if is_running {
        situation.time_in_state
    } else {
        Duration::ZERO
    };
    let exit = match behavior.exit {
        Some(0) => Some(COMPLETED),
        Some(code) => Some(Exit { code, reason: "Error" }),
        None => behavior.oom.then_some(OUT_OF_MEMORY),
    };
    if let Some(exit) = exit {
        let pause = restart_pause(status, situation.restart_delay);
        if is_running && running_for >= behavior.after {
            return match (text(&pod["spec"]["restartPolicy"]), exit.code) {
                ("Never", _) | ("OnFailure", 0) => (Stage::Ended(exit), None),
                _ => (Stage::BackingOff(exit, pause), Some(pause)),
            };
        }
        if !is_running && has_started(pod) && situation.time_in_state < pause {
            return (Stage::BackingOff(exit, pause), Some(pause - situation.time_in_state));
        }
    }
    // A container that crashes at once must not let a rollout go on.
    let becomes_ready = !behavior.never_ready && (exit.is_none() || behavior.ready_after < behavior.after);
    let is_ready = becomes_ready && (status["ready"] == true || running_for >= behavior.ready_after);
    let next_change = if becomes_ready && !is_ready {
        Some(behavior.ready_after)
    } else {
        exit.map(|_| behavior.after)
    };
    (
        Stage::Running { is_ready },
        next_change.map(|time| time.saturating_sub(running_for)),
    )
}

/// Returns the pause before a container's next start. A kubelet makes none before the first restart.
fn restart_pause(status: &Value, first: Duration) -> Duration {
    let backoff = Backoff::new(first, first * RESTART_DELAY_FACTOR_MAX);
    match status["restartCount"].as_u64().unwrap_or(0) {
        0 => Duration::ZERO,
        count => backoff.delay(u32::try_from(count - 1).unwrap_or(u32::MAX)),
    }
}
