//! What a simulated node reports about a pod.

mod containers;
mod stage;
#[cfg(test)]
mod tests;

pub(crate) use stage::{Stage, has_started};

use crate::Behavior;
use jiff::Timestamp;
use keelson_machinery::time;
use keelson_machinery::tree::{by_key, items, text};
use serde_json::{Value, json};
use std::time::Duration;

/// Why the containers of a pod cannot start.
#[derive(Clone, Debug, PartialEq)]
pub enum Obstacle {
    /// A volume cannot be mounted, for this reason.
    Volume(String),
    /// The environment cannot be built, for this reason.
    Configuration(String),
    Image,
}

/// All that a pod's next status depends on, beside the pod.
#[derive(Default)]
pub struct Situation<'a> {
    pub behavior: Behavior,
    pub obstacle: Option<Obstacle>,
    pub host_address: Option<&'a str>,
    pub pod_address: Option<&'a str>,
    pub now: Timestamp,
    /// The time since the containers last started or ended.
    pub time_in_state: Duration,
    /// The first pause before a crashed container starts again.
    pub restart_delay: Duration,
}

/// The next status of a pod.
pub struct Report {
    /// The fields of the status that a kubelet writes.
    pub status: Value,
    pub(crate) stage: Stage,
    /// The time until the status changes by itself.
    pub(crate) next_change: Option<Duration>,
}

/// Returns the status that follows a pod's present one. It is equal to that one while nothing is due.
pub fn report(pod: &Value, situation: &Situation<'_>) -> Report {
    let now = time::format(situation.now);
    let start_time = pod["status"]["startTime"].as_str().unwrap_or(&now);
    let age = situation
        .now
        .duration_since(time::parse(start_time).unwrap_or(situation.now));
    let deadline = pod["spec"]["activeDeadlineSeconds"].as_u64().map(Duration::from_secs);
    let time_left = deadline.map(|deadline| deadline.saturating_sub(age.try_into().unwrap_or_default()));
    let is_past_deadline = time_left == Some(Duration::ZERO);
    let (stage, next_change) = stage::next(pod, situation, is_past_deadline);
    let phase = match &stage {
        Stage::Waiting(_) => "Pending",
        Stage::Running { .. } | Stage::BackingOff(..) => "Running",
        Stage::Ended(exit) if exit.code == 0 => "Succeeded",
        Stage::Ended(_) => "Failed",
    };
    let mut status = json!({
        "phase": phase,
        "startTime": start_time,
        "observedGeneration": pod["metadata"]["generation"],
        "conditions": conditions(pod, &stage, &now),
    });
    for list in ["container", "initContainer", "ephemeralContainer"] {
        status[format!("{list}Statuses")] = containers::statuses(pod, list, &stage, &now).into();
    }
    for (field, address) in [("hostIP", situation.host_address), ("podIP", situation.pod_address)] {
        if let Some(address) = address {
            status[field] = address.into();
            status[format!("{field}s")] = json!([{"ip": address}]);
        }
    }
    if is_past_deadline {
        status["reason"] = "DeadlineExceeded".into();
        status["message"] = "Pod was active on the node longer than the specified deadline".into();
    }
    let time_left = time_left.filter(|_| !is_past_deadline);
    Report {
        status,
        stage,
        next_change: next_change.into_iter().chain(time_left).min(),
    }
}

/// Returns all conditions of a pod, with those that others have written.
fn conditions(pod: &Value, stage: &Stage, now: &str) -> Vec<Value> {
    let previous = by_key(&pod["status"]["conditions"], "type");
    let names = |list: &str| {
        let names: Vec<_> = items(&pod["spec"][list])
            .iter()
            .map(|container| text(&container["name"]))
            .collect();
        names.join(" ")
    };
    let holds = || json!({"status": "True"});
    let fails =
        |reason: &str, message: Option<String>| json!({"status": "False", "reason": reason, "message": message});
    let has_sandbox = match stage {
        Stage::Waiting(Obstacle::Volume(_)) | Stage::Ended(_) => json!({"status": "False"}),
        _ => holds(),
    };
    let initialized = match stage {
        Stage::Waiting(_) if !names("initContainers").is_empty() => fails(
            "ContainersNotInitialized",
            Some(format!(
                "containers with incomplete status: [{}]",
                names("initContainers")
            )),
        ),
        _ => holds(),
    };
    let containers_ready = match stage {
        Stage::Running { is_ready: true } => holds(),
        Stage::Ended(exit) if exit.code == 0 => fails("PodCompleted", None),
        Stage::Ended(_) => fails("PodFailed", None),
        _ => fails(
            "ContainersNotReady",
            Some(format!("containers with unready status: [{}]", names("containers"))),
        ),
    };
    let mut gates = items(&pod["spec"]["readinessGates"])
        .iter()
        .map(|gate| text(&gate["conditionType"]));
    let ready = match gates.find(|gate| previous.get(gate).is_none_or(|condition| condition["status"] != "True")) {
        Some(gate) if containers_ready == holds() => fails(
            "ReadinessGatesNotReady",
            Some(format!("the status of pod readiness gate {gate:?} is not \"True\"")),
        ),
        _ => containers_ready.clone(),
    };
    let own = [
        ("PodReadyToStartContainers", has_sandbox),
        ("Initialized", initialized),
        ("Ready", ready),
        ("ContainersReady", containers_ready),
        ("PodScheduled", holds()),
    ];
    let mut conditions = items(&pod["status"]["conditions"]).to_vec();
    conditions.retain(|condition| own.iter().all(|(kind, _)| condition["type"] != *kind));
    for (kind, mut condition) in own {
        let unchanged = previous
            .get(kind)
            .filter(|previous| previous["status"] == condition["status"]);
        condition["lastTransitionTime"] = unchanged
            .and_then(|previous| previous["lastTransitionTime"].as_str())
            .unwrap_or(now)
            .into();
        condition["type"] = kind.into();
        condition["observedGeneration"] = pod["metadata"]["generation"].clone();
        conditions.push(condition);
    }
    conditions
}
