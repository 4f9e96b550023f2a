//! The spec and the status of a HorizontalPodAutoscaler in `autoscaling/v2`.
use crate::common::time::now;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, Time};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub const ABLE_TO_SCALE: &str = "AbleToScale";
pub const SCALING_ACTIVE: &str = "ScalingActive";
pub const SCALING_LIMITED: &str = "ScalingLimited";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Spec {
    pub scale_target_ref: Reference,
    pub min_replicas: i32,
    pub max_replicas: i32,
    pub metrics: Vec<Metric>,
    pub behavior: Option<Behavior>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Reference {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub api_version: String,
    pub kind: String,
    pub name: String,
}

#[derive(Deserialize)]
pub struct Metric {
    #[serde(rename = "type")]
    pub kind: SourceKind,
    /// Validation admits only the field that `type` names.
    #[serde(
        rename = "resource",
        alias = "containerResource",
        alias = "pods",
        alias = "object",
        alias = "external"
    )]
    pub source: Source,
}

#[derive(Clone, Copy, Debug, Deserialize)]
pub enum SourceKind {
    Resource,
    ContainerResource,
    Pods,
    Object,
    External,
}

/// The fields of all five kinds of source.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Source {
    /// The resource: `cpu` or `memory`.
    pub name: String,
    pub container: Option<String>,
    pub metric: Identifier,
    pub described_object: Reference,
    pub target: Target,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Identifier {
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<LabelSelector>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Target {
    #[serde(rename = "type")]
    pub kind: String,
    pub value: Value,
    pub average_value: Value,
    pub average_utilization: Option<i64>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Behavior {
    pub scale_up: Rules,
    pub scale_down: Rules,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Rules {
    pub stabilization_window_seconds: Option<u64>,
    pub select_policy: String,
    pub policies: Vec<Policy>,
    pub tolerance: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Policy {
    #[serde(rename = "type")]
    pub kind: String,
    pub value: i32,
    pub period_seconds: u64,
}

#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Status {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    pub last_scale_time: Option<Time>,
    pub current_replicas: i32,
    pub desired_replicas: i32,
    pub current_metrics: Option<Vec<Value>>,
    conditions: Vec<Condition>,
}

#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
struct Condition {
    #[serde(rename = "type")]
    kind: String,
    status: String,
    last_transition_time: Option<Time>,
    reason: String,
    message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    observed_generation: Option<i64>,
}

impl Status {
    /// Returns whether a condition is true.
    pub fn holds(&self, kind: &str) -> bool {
        self.conditions
            .iter()
            .any(|condition| condition.kind == kind && condition.status == "True")
    }

    /// Removes a condition.
    pub fn remove(&mut self, kind: &str) {
        self.conditions.retain(|condition| condition.kind != kind);
    }

    pub fn set(&mut self, kind: &str, holds: bool, reason: &str, message: impl Into<String>) {
        let new = Condition {
            kind: kind.into(),
            status: if holds { "True" } else { "False" }.into(),
            last_transition_time: Some(now()),
            reason: reason.into(),
            message: message.into(),
            observed_generation: self.observed_generation,
        };
        match self.conditions.iter_mut().find(|c| c.kind == kind) {
            Some(old) if old.status == new.status => {
                *old = Condition {
                    last_transition_time: old.last_transition_time.take(),
                    ..new
                }
            }
            Some(old) => *old = new,
            None => self.conditions.push(new),
        }
    }
}
