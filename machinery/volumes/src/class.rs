//! A StorageClass.

use crate::annotation;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use keelson_machinery::well_known::DEFAULT_STORAGE_CLASS;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The fields of a StorageClass that components read.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct StorageClass {
    pub metadata: ObjectMeta,
    pub provisioner: String,
    pub parameters: BTreeMap<String, String>,
    pub mount_options: Option<Vec<String>>,
    pub reclaim_policy: Option<String>,
    volume_binding_mode: String,
    allowed_topologies: Vec<Topology>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Topology {
    match_label_expressions: Vec<Expression>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Expression {
    key: String,
    values: Vec<String>,
}

impl StorageClass {
    /// Whether it is marked as a default class.
    pub fn is_default(&self) -> bool {
        DEFAULT_STORAGE_CLASS
            .iter()
            .any(|mark| annotation(&self.metadata, mark) == Some("true"))
    }

    /// Whether its claims are bound only once the scheduler has chosen a node.
    pub fn waits_for_consumer(&self) -> bool {
        self.volume_binding_mode == "WaitForFirstConsumer"
    }

    /// Whether it makes volumes for some nodes only.
    pub fn has_topologies(&self) -> bool {
        !self.allowed_topologies.is_empty()
    }

    /// Whether it can make a volume for a node with these labels.
    pub fn provisions_for<'a>(&self, label: impl Fn(&str) -> Option<&'a str>) -> bool {
        let holds = |e: &Expression| label(&e.key).is_some_and(|value| e.values.iter().any(|v| v == value));
        let mut terms = self.allowed_topologies.iter().map(|term| &term.match_label_expressions);
        !matches!(self.provisioner.as_str(), "" | "kubernetes.io/no-provisioner")
            && (!self.has_topologies() || terms.any(|all| !all.is_empty() && all.iter().all(holds)))
    }
}
