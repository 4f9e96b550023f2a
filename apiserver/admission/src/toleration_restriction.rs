//! The plugin PodTolerationRestriction, which gives pods the default tolerations of their namespace and limits the others.

use crate::{Operation, Plugin, Request, core_object};
use keelson_api_common::config_file;
use keelson_kinds::objects::Objects;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::set;
use keelson_pods::Qos;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;

pub const NAME: &str = "PodTolerationRestriction";
const DEFAULT_ANNOTATION: &str = "scheduler.alpha.kubernetes.io/defaultTolerations";
const ALLOWED_ANNOTATION: &str = "scheduler.alpha.kubernetes.io/tolerationsWhitelist";
/// The most tolerations of one pod. Each is compared with all others.
const TOLERATIONS_MAX: usize = 500;

#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
struct Toleration {
    #[serde(skip_serializing_if = "String::is_empty")]
    key: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    operator: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    value: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    effect: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    toleration_seconds: Option<i64>,
}

impl Toleration {
    /// Returns whether this tolerates every taint that `other` does, for at least as long.
    fn covers(&self, other: &Toleration) -> bool {
        let covers_taints = match self.operator.as_str() {
            "Exists" => self.key.is_empty() || self.key == other.key,
            "Equal" | "" => other.operator == "Equal" && self.key == other.key && self.value == other.value,
            _ => false,
        };
        let covers_effect = self.effect.is_empty() || self.effect == other.effect;
        let seconds = |toleration: &Toleration| toleration.toleration_seconds.unwrap_or(i64::MAX);
        let covers_time = self.effect != "NoExecute" || seconds(self) >= seconds(other);
        self == other || (covers_taints && covers_effect && covers_time)
    }
}

/// Returns the tolerations without those that another one covers.
fn without_redundant(tolerations: Vec<Toleration>) -> Vec<Toleration> {
    let mut kept: Vec<Toleration> = Vec::new();
    for toleration in tolerations {
        if !kept.iter().any(|earlier| earlier.covers(&toleration)) {
            kept.retain(|earlier| !toleration.covers(earlier));
            kept.push(toleration);
        }
    }
    kept
}

/// The tolerations for namespaces that have no annotation of their own.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Configuration {
    default: Vec<Toleration>,
    #[serde(rename = "whitelist")]
    allowed: Vec<Toleration>,
}

impl Configuration {
    /// Parses the plugin's section of the admission configuration.
    pub fn parse(section: &Value) -> Result<Configuration, String> {
        config_file::from_value(
            section.clone(),
            "Configuration",
            &["podtolerationrestriction.admission.k8s.io/v1alpha1"],
        )
    }
}

/// The plugin that adds and checks the tolerations of pods.
pub struct TolerationRestriction {
    pub objects: Arc<dyn Objects>,
    pub configuration: Configuration,
}

/// Returns the pod's tolerations followed by `additional`.
fn tolerations_of(
    request: &Request<'_>,
    pod: &Value,
    additional: Vec<Toleration>,
) -> Result<Vec<Toleration>, ApiError> {
    let own = Option::<Vec<Toleration>>::deserialize(&pod["spec"]["tolerations"]);
    let mut tolerations = own
        .map_err(|error| ApiError::bad_request(format!("spec.tolerations: {error}")))?
        .unwrap_or_default();
    tolerations.extend(additional);
    if tolerations.len() > TOLERATIONS_MAX {
        return Err(request.forbidden(pod, &format!("{NAME} allows at most {TOLERATIONS_MAX} tolerations")));
    }
    Ok(tolerations)
}

impl TolerationRestriction {
    async fn annotated(&self, namespace: &str, annotation: &str) -> Result<Option<Vec<Toleration>>, ApiError> {
        let object = core_object(&self.objects, "namespaces", "", namespace).await?;
        let object = object.ok_or_else(|| ApiError::not_found("", "namespaces", namespace))?;
        match meta::annotation(&object, annotation) {
            None => Ok(None),
            Some("") => Ok(Some(Vec::new())),
            Some(list) => serde_json::from_str(list).map_err(|error| {
                ApiError::internal(format!("annotation {annotation} of namespace {namespace}: {error}"))
            }),
        }
    }
}

#[async_trait::async_trait]
impl Plugin for TolerationRestriction {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn mutate(&self, request: &Request<'_>, pod: &mut Value) -> Result<(), ApiError> {
        if !request.writes_pod() {
            return Ok(());
        }
        let mut additional = Vec::new();
        if request.operation == Operation::Create {
            let of_namespace = self.annotated(request.namespace, DEFAULT_ANNOTATION).await?;
            additional = of_namespace.unwrap_or_else(|| self.configuration.default.clone());
        }
        if Qos::of(&*pod) != Qos::BestEffort {
            additional.push(Toleration {
                key: "node.kubernetes.io/memory-pressure".into(),
                operator: "Exists".into(),
                effect: "NoSchedule".into(),
                ..Toleration::default()
            });
        }
        if !additional.is_empty() {
            let merged = without_redundant(tolerations_of(request, pod, additional)?);
            set(pod, "spec", "tolerations", json!(merged));
        }
        Ok(())
    }

    async fn validate(&self, request: &Request<'_>, pod: &Value) -> Result<(), ApiError> {
        if !request.writes_pod() {
            return Ok(());
        }
        let of_namespace = self.annotated(request.namespace, ALLOWED_ANNOTATION).await?;
        let allowed = of_namespace.as_ref().unwrap_or(&self.configuration.allowed);
        let is_allowed = |toleration: &Toleration| allowed.iter().any(|entry| entry.covers(toleration));
        if allowed.is_empty() || tolerations_of(request, pod, Vec::new())?.iter().all(is_allowed) {
            return Ok(());
        }
        let scope = if of_namespace.is_some() { "namespace" } else { "cluster" };
        let message = format!(
            "pod tolerations (possibly merged with namespace default tolerations) conflict with its {scope} whitelist"
        );
        // Upstream's plugin returns a plain error, which reaches the client so.
        Err(ApiError::new(500, "", message))
    }
}
