//! PodSecurity: applies the standards that a namespace's labels choose. Pods can be rejected. Workloads with a pod
//! template only cause warnings and audit annotations.

mod config;
mod namespaces;

pub use config::Config;

use super::{Operation, Plugin, Request};
use keelson_api_common::audit;
use keelson_kinds::objects::Objects;

use keelson_machinery::status::{ApiError, FieldError};
use keelson_pod_security::{BadLabel, LABEL_PREFIX, Policy, Standard, evaluate, is_significant_update};
use serde_json::Value;
use std::fmt::Display;
use std::sync::Arc;

pub struct PodSecurity {
    objects: Arc<dyn Objects>,
    defaults: Policy,
    exemptions: config::Exemptions,
}

fn annotate(key: &str, value: &dyn Display) {
    if audit::is_enabled() {
        audit::annotate(format!("{LABEL_PREFIX}{key}"), value.to_string());
    }
}

fn field_error(bad: &BadLabel) -> FieldError {
    FieldError::invalid(
        format!("metadata.labels[{}]", bad.key),
        &bad.value.as_str().into(),
        bad.why,
    )
}

/// The pod or the pod template that a request writes.
fn pod_of<'a>(request: &Request<'_>, object: &'a Value) -> Option<&'a Value> {
    let pod = match (&*request.resource.group, &*request.resource.plural, request.subresource) {
        ("", "pods", "status" | "binding" | "eviction") => return None,
        ("", "pods", _) => object,
        ("", "podtemplates", "") => &object["template"],
        ("", "replicationcontrollers", "")
        | ("apps", "daemonsets" | "deployments" | "replicasets" | "statefulsets", "")
        | ("batch", "jobs", "") => &object["spec"]["template"],
        ("batch", "cronjobs", "") => &object["spec"]["jobTemplate"]["spec"]["template"],
        _ => return None,
    };
    pod.is_object().then_some(pod)
}

impl PodSecurity {
    pub fn new(objects: Arc<dyn Objects>, Config { defaults, exemptions }: Config) -> Self {
        PodSecurity {
            objects,
            defaults,
            exemptions,
        }
    }

    fn exemption(&self, request: &Request<'_>, pod: &Value) -> Option<&'static str> {
        if self.exemptions.namespaces.contains(request.namespace) {
            Some("namespace")
        } else if self.exemptions.usernames.contains(&request.user.name) {
            Some("user")
        } else {
            self.exemptions.has_runtime_class_of(pod).then_some("runtimeClass")
        }
    }

    async fn policy(&self, namespace: &str) -> Result<Policy, ApiError> {
        let missing = || ApiError::internal(format!("failed to lookup namespace {namespace:?}"));
        let kind = keelson_kinds::find("", "v1", "namespaces").ok_or_else(missing)?;
        let labels = self
            .objects
            .known_labels(kind, namespace, Policy::LABELS.as_flattened())
            .await?
            .ok_or_else(missing)?;
        let (policy, bad) = Policy::of_namespace(self.defaults, &|key| labels.get(key).map(String::as_str));
        if let Some(FieldError { field, message, .. }) = bad.first().map(field_error) {
            annotate("error", &format!("Failed to parse policy: {field}: {message}"));
        }
        Ok(policy)
    }

    async fn validate_pod(&self, request: &Request<'_>, pod: &Value) -> Result<(), ApiError> {
        if let Some(reason) = self.exemption(request, pod) {
            annotate("exempt", &reason);
            return Ok(());
        }
        let is_pod = request.resource.is("", "pods");
        if is_pod && request.old.is_some_and(|old| !is_significant_update(old, pod)) {
            return Ok(());
        }
        let policy = match self.policy(request.namespace).await {
            Err(error) if !is_pod => {
                annotate("error", &error);
                return Ok(());
            }
            policy => policy?,
        };
        let check = |verb: &str, standard: Standard| {
            evaluate(standard, pod).map(|violations| format!("{verb} PodSecurity \"{standard}\": {violations}"))
        };
        if audit::is_enabled()
            && let Some(message) = check("would violate", policy.audit)
        {
            annotate("audit-violations", &message);
        }
        if is_pod {
            annotate("enforce-policy", &policy.enforce);
            if let Some(message) = check("violates", policy.enforce) {
                return Err(request.forbidden(pod, &message));
            }
        }
        if !is_pod || policy.warn != policy.enforce {
            request.warnings.add(check("would violate", policy.warn));
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl Plugin for PodSecurity {
    fn name(&self) -> &'static str {
        "PodSecurity"
    }

    async fn validate(&self, request: &Request<'_>, object: &Value) -> Result<(), ApiError> {
        if !matches!(request.operation, Operation::Create | Operation::Update) {
            return Ok(());
        }
        match pod_of(request, object) {
            Some(pod) => self.validate_pod(request, pod).await,
            None if request.is("", "namespaces", "") => self.validate_namespace(request, object).await,
            None => Ok(()),
        }
    }
}
