//! Retires the token Secrets that Kubernetes generated before 1.24 (KEP-2799). A token that is neither mounted nor
//! used for one period is invalidated, and deleted after a second. The API server records each use in a label.
use super::service_account::{TYPE, account_key, belongs_to, lists};
use crate::common::keyed::{Reconcile, done, serve};
use crate::common::{Context, Error, Outcome};
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret, ServiceAccount};
use k8s_openapi::jiff::Timestamp;
use k8s_openapi::jiff::civil::Date;
use k8s_openapi::jiff::tz::Offset;
use keelson_client::ListParams;
use keelson_client::{Api, ObjectExt, Patch, PatchParams, Store, WorkQueue};
use keelson_machinery::tree::items;
use serde_json::{Value, json};
use std::time::Duration;

const TRACKING: &str = "kube-apiserver-legacy-service-account-token-tracking";
const LAST_USED: &str = "kubernetes.io/legacy-token-last-used";
const INVALID_SINCE: &str = "kubernetes.io/legacy-token-invalid-since";
/// The labels are dates, so looking more often would find nothing new.
const INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Runs the controller until it is dropped.
pub async fn run(ctx: Context) {
    let accounts = ctx.factory.informer::<ServiceAccount>();
    accounts.wait_synced().await;
    let queue = WorkQueue::new("legacy_token_cleaner");
    queue.add(TRACKING.to_owned());
    let cleaner = Cleaner {
        ctx: ctx.clone(),
        accounts: accounts.store(),
    };
    serve(&ctx, &queue, cleaner).await;
}

#[derive(Debug, PartialEq)]
enum Step {
    Invalidate,
    Delete,
}

fn date(at: Timestamp) -> Date {
    Offset::UTC.to_datetime(at).date()
}

/// What is due for a token that no pod mounts. `cutoff` is one period ago.
fn step(secret: &Secret, account: &ServiceAccount, cutoff: Timestamp) -> Option<Step> {
    let is_past = |label: &str| label.parse::<Date>().ok().map(|day| day < date(cutoff));
    let generated = belongs_to(secret, account) && lists(account, secret.name());
    let old = secret.metadata.creation_timestamp.as_ref()?.0 < cutoff;
    let unused = secret.label(LAST_USED).is_none_or(|day| is_past(day) == Some(true));
    if !generated || !old || !unused || secret.is_deleting() {
        return None;
    }
    match secret.label(INVALID_SINCE).and_then(is_past) {
        None => Some(Step::Invalidate),
        Some(past) => past.then_some(Step::Delete),
    }
}

/// Whether a pod's spec, or a part of it, refers to the Secret `name`.
fn refers_to(spec: &Value, name: &str) -> bool {
    let mut fields = spec.as_object().into_iter().flatten();
    let found = fields.any(|(key, value)| match key.as_str() {
        "secretName" => value == name,
        "secret" | "secretRef" | "secretKeyRef" | "nodePublishSecretRef" if value["name"] == name => true,
        "imagePullSecrets" => items(value).iter().any(|secret| secret["name"] == name),
        _ => refers_to(value, name),
    });
    found || items(spec).iter().any(|item| refers_to(item, name))
}

struct Cleaner {
    ctx: Context,
    accounts: Store<ServiceAccount>,
}

impl Cleaner {
    /// The informer's pods lack the fields that name Secrets, and a token is retired once in a year.
    async fn is_mounted(&self, secret: &Secret) -> Result<bool, Error> {
        const PAGE_PODS: u32 = 100;
        let api = Api::<Pod>::namespaced(self.ctx.factory.client.clone(), secret.namespace());
        let mut params = ListParams {
            limit: Some(PAGE_PODS),
            ..ListParams::default()
        };
        loop {
            let page = api.list(&params).await?;
            for pod in &page.items {
                let pod = keelson_client::json::to_value(pod).map_err(|e| Error::Other(e.to_string()))?;
                if refers_to(&pod["spec"], secret.name()) {
                    return Ok(true);
                }
            }
            params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
            if params.continue_token.is_none() {
                return Ok(false);
            }
        }
    }
}

impl Reconcile for Cleaner {
    async fn reconcile(&self, tracking: &str) -> Outcome {
        let period = self.ctx.options.legacy_token_clean_up_period;
        let cutoff = Timestamp::now().checked_sub(period).unwrap_or(Timestamp::MIN);
        let maps = Api::<ConfigMap>::namespaced(self.ctx.client.clone(), "kube-system");
        let since = maps
            .get_opt(tracking)
            .await?
            .and_then(|map| map.data?.get("since")?.parse::<Date>().ok());
        let mut outcome = Ok(Some(INTERVAL));
        // A missing label means "unused" only after a whole period of tracking.
        if since.is_some_and(|since| since < date(cutoff)) {
            let secrets = Api::<Secret>::all(self.ctx.factory.client.clone());
            for secret in secrets.list_readable(&super::of_type(TYPE)).await? {
                outcome = self.clean(&secret, cutoff).await.and(outcome);
            }
        }
        outcome
    }
}

impl Cleaner {
    async fn clean(&self, secret: &Secret, cutoff: Timestamp) -> Outcome {
        let Some(step) = self
            .accounts
            .get(&account_key(secret))
            .and_then(|a| step(secret, &a, cutoff))
        else {
            return Ok(None);
        };
        if self.is_mounted(secret).await? {
            return Ok(None);
        }
        tracing::info!(
            namespace = secret.namespace(),
            secret = secret.name(),
            ?step,
            "retire an unused token"
        );
        let api = Api::<Secret>::namespaced(self.ctx.client.clone(), secret.namespace());
        match step {
            Step::Delete => done(api.delete(secret.name(), &secret.if_unchanged()).await),
            Step::Invalidate => {
                let patch = json!({"metadata": {"resourceVersion": secret.metadata.resource_version,
                    "labels": {INVALID_SINCE: date(Timestamp::now()).to_string()}}});
                done(
                    api.patch(secret.name(), &PatchParams::default(), &Patch::Merge(patch))
                        .await,
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::untyped::patched;

    #[test]
    fn only_generated_tokens_that_went_unused_are_retired() {
        let account = patched(
            json!({"metadata": {"uid": "1"}, "secrets": [{"name": "s"}]}),
            &json!({}),
        );
        let secret = json!({"metadata": {"name": "s", "creationTimestamp": "2020-01-01T00:00:00Z"}});
        for (metadata, expected) in [
            (json!({}), Some(Step::Invalidate)),
            (json!({"name": "manual"}), None),
            (json!({"annotations": {"kubernetes.io/service-account.uid": "2"}}), None),
            (json!({"creationTimestamp": "2025-07-01T00:00:00Z"}), None),
            (json!({"labels": {LAST_USED: "2025-06-02"}}), None),
            (json!({"labels": {LAST_USED: "unknown"}}), None),
            (json!({"labels": {LAST_USED: "2025-06-01"}}), Some(Step::Invalidate)),
            (json!({"labels": {INVALID_SINCE: "2025-06-02"}}), None),
            (json!({"labels": {INVALID_SINCE: "2025-06-01"}}), Some(Step::Delete)),
        ] {
            let secret = patched(secret.clone(), &json!({"metadata": metadata}));
            assert_eq!(
                step(&secret, &account, "2025-06-02T12:00:00Z".parse().unwrap()),
                expected,
                "{metadata}"
            );
        }
    }

    #[test]
    fn every_kind_of_reference_counts() {
        for spec in [
            json!({"volumes": [{"name": "other", "secret": {"secretName": "s"}}]}),
            json!({"volumes": [{"projected": {"sources": [{"secret": {"name": "s"}}]}}]}),
            json!({"containers": [{"env": [{"name": "other", "valueFrom": {"secretKeyRef": {"name": "s"}}}]}]}),
            json!({"initContainers": [{"envFrom": [{"secretRef": {"name": "s"}}]}]}),
            json!({"imagePullSecrets": [{"name": "s"}]}),
        ] {
            assert!(refers_to(&spec, "s") && !refers_to(&spec, "other"), "{spec}");
        }
    }
}
