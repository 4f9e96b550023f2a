//! Writes of namespaces: the labels must be valid, and a stricter level warns about the pods that violate it.

use super::{PodSecurity, field_error};
use crate::Request;

use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_pod_security::{BadLabel, Level, Policy, Standard, evaluate};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How many existing pods are checked at most, and for how long.
const PODS_MAX: usize = 3000;
const CHECK_TIME_MAX: Duration = Duration::from_secs(1);
/// Pods that are checked between two looks at the clock. Other tasks run in between.
const PODS_PER_STEP: usize = 16;

impl PodSecurity {
    fn policy_of(&self, namespace: &Value) -> (Policy, Vec<BadLabel>) {
        Policy::of_namespace(self.defaults, &|key| namespace["metadata"]["labels"][key].as_str())
    }

    pub(super) async fn validate_namespace(&self, request: &Request<'_>, namespace: &Value) -> Result<(), ApiError> {
        let (name, (policy, bad)) = (meta::name(namespace), self.policy_of(namespace));
        let (old, old_bad) = request.old.map(|old| self.policy_of(old)).unzip();
        if !bad.is_empty() && old_bad.as_ref() != Some(&bad) {
            return Err(ApiError::invalid(
                "",
                "Namespace",
                name,
                &Vec::from_iter(bad.iter().map(field_error)),
            ));
        }
        let new = policy.enforce;
        let is_no_stricter =
            |old: Standard| new.level == Level::Privileged || (new.version == old.version && new.level <= old.level);
        if old.is_some_and(|old| is_no_stricter(old.enforce)) {
            return Ok(());
        }
        if self.exemptions.namespaces.contains(name) {
            request.warnings.add(self.exemption_warning(namespace, &policy));
        } else if old.is_some() {
            let warnings = self.check_pods(name, new).await.unwrap_or_else(|error| {
                tracing::warn!(%error, namespace = name, "list the pods of a namespace");
                vec!["failed to list pods while checking new PodSecurity enforce level".into()]
            });
            request.warnings.add(warnings);
        }
        Ok(())
    }

    fn exemption_warning(&self, namespace: &Value, policy: &Policy) -> Option<String> {
        if policy.is_equivalent(&Policy::default()) || policy.is_equivalent(&self.defaults) {
            return None;
        }
        let is_set = |label: &&str| namespace["metadata"]["labels"][label].is_string();
        let ignored: Vec<_> = policy
            .modes()
            .into_iter()
            .zip(Policy::LABELS)
            .filter(|((_, standard), labels)| standard.level != Level::Privileged && labels.iter().any(is_set))
            .map(|((mode, standard), _)| format!("{mode}={standard}"))
            .collect();
        let (name, ignored) = (meta::name(namespace), ignored.join(", "));
        Some(format!(
            "namespace {name:?} is exempt from Pod Security, and the policy ({ignored}) will be ignored"
        ))
    }

    async fn check_pods(&self, namespace: &str, standard: Standard) -> Result<Vec<String>, ApiError> {
        let kind = keelson_kinds::find("", "v1", "pods").ok_or_else(|| ApiError::internal("pods are not served"))?;
        let pods = self.objects.list_lazily(kind, namespace).await?;
        let (total, began, mut checked) = (pods.len(), Instant::now(), 0);
        // For each set of reasons: the first pod, and how many others have the same.
        let mut violating = BTreeMap::<String, (String, usize)>::new();
        for pod in pods.take(PODS_MAX) {
            let pod = pod?;
            if let Some(violations) = evaluate(standard, &pod).filter(|_| !self.exemptions.has_runtime_class_of(&pod)) {
                violating
                    .entry(violations.reasons())
                    .and_modify(|(_, others)| *others += 1)
                    .or_insert_with(|| (meta::name(&pod).to_owned(), 0));
            }
            checked += 1;
            if checked % PODS_PER_STEP == 0 {
                if began.elapsed() > CHECK_TIME_MAX {
                    break;
                }
                tokio::task::yield_now().await;
            }
        }
        let mut warnings: Vec<_> = violating
            .into_iter()
            .map(|(reasons, (pod, others))| match others {
                0 => format!("{pod}: {reasons}"),
                1 => format!("{pod} (and 1 other pod): {reasons}"),
                _ => format!("{pod} (and {others} other pods): {reasons}"),
            })
            .collect();
        warnings.sort();
        if !warnings.is_empty() {
            warnings.insert(
                0,
                format!(
                    "existing pods in namespace {namespace:?} violate the new PodSecurity enforce level \"{standard}\""
                ),
            );
        }
        if checked < total {
            warnings.insert(
                0,
                format!(
                    "new PodSecurity enforce level only checked against the first {checked} of {total} existing pods"
                ),
            );
        }
        Ok(warnings)
    }
}
