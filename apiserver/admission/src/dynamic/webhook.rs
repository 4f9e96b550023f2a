//! MutatingAdmissionWebhook and ValidatingAdmissionWebhook.
use super::Invocations;
use super::matching::{Matcher, conditions};
use super::protocol::{self, Response};
use super::review::Review;
use super::view::View;
use keelson_api_common::audit;
use keelson_cel::admission::{Compiled, Compiler};
use keelson_machinery::names::qualified_name;
use keelson_machinery::patch::json_patch;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{entries, items, text};
use keelson_metrics::Owner;
use keelson_webhooks::{Endpoint, review_version};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Warnings and audit annotations that are taken from one answer.
const NOTES_MAX: usize = 256;

/// One entry of a webhook configuration.
pub struct Webhook {
    configuration: String,
    pub name: String,
    is_mutating: bool,
    pub matcher: Matcher,
    conditions: Vec<Compiled>,
    endpoint: Endpoint,
    review_version: Option<&'static str>,
    timeout: Duration,
    fails_open: bool,
    supports_dry_run: bool,
    reinvokes: bool,
}

/// Calls the webhooks one after the other. Each sees the changes of those before it.
pub async fn mutate(
    review: &mut Review<'_>,
    webhooks: &[Arc<Webhook>],
    object: &mut Value,
    invocations: &mut Invocations,
) -> Result<(), ApiError> {
    for (index, webhook) in webhooks.iter().enumerate() {
        let Some(view) = webhook.select(review, object).await? else {
            continue;
        };
        let id = format!("{}/{}", webhook.configuration, webhook.name);
        if !invocations.is_due(&id) {
            continue;
        }
        let key = format!("webhook.admission.k8s.io/round_{}_index_{index}", invocations.round);
        let changed = webhook.patch(review, view, object, &key).await;
        if audit::is_enabled() {
            let note = json!({"configuration": webhook.configuration, "webhook": webhook.name,
                "mutated": matches!(changed, Ok(true))});
            audit::annotate(format!("mutation.{key}"), note.to_string());
        }
        invocations.record(&id, changed?, webhook.reinvokes);
    }
    Ok(())
}

/// Calls the webhooks at once and waits for all. Of several denials, the client gets that of the first webhook.
pub async fn validate(review: &mut Review<'_>, webhooks: &[Arc<Webhook>], object: &Value) -> Result<(), ApiError> {
    let mut selected = Vec::new();
    for webhook in webhooks {
        if let Some(view) = webhook.select(review, object).await? {
            selected.push((
                webhook,
                view,
                format!("webhook.admission.k8s.io/round_0_index_{}", selected.len()),
            ));
        }
    }
    let mut calls = Vec::new();
    for (webhook, view, key) in &selected {
        calls.push(webhook.call(review, view, key));
    }
    futures::future::join_all(calls)
        .await
        .into_iter()
        .try_for_each(|outcome| outcome.map(drop))
}

impl Webhook {
    pub fn new(configuration: &str, spec: &Value, endpoint: Endpoint, is_mutating: bool) -> Self {
        Webhook {
            configuration: configuration.to_owned(),
            name: text(&spec["name"]).to_owned(),
            is_mutating,
            matcher: Matcher::of_webhook(spec),
            conditions: conditions(spec, &Compiler::new(false)),
            endpoint,
            review_version: review_version(&spec["admissionReviewVersions"]),
            timeout: Duration::from_secs(spec["timeoutSeconds"].as_u64().unwrap_or(10)),
            fails_open: spec["failurePolicy"] == "Ignore",
            supports_dry_run: matches!(text(&spec["sideEffects"]), "None" | "NoneOnDryRun"),
            reinvokes: spec["reinvocationPolicy"] == "IfNeeded",
        }
    }

    /// What the webhook is sent, if it applies to the request.
    async fn select<'a>(&self, review: &mut Review<'a>, object: &Value) -> Result<Option<Arc<View<'a>>>, ApiError> {
        let Some(kind) = review.matches(&self.matcher, object).await? else {
            return Ok(None);
        };
        let view = review.view(kind, object).await?;
        match review.holds(&self.conditions, &view, &Value::Null).await {
            Ok(holds) => Ok(holds.then_some(view)),
            Err(error) if self.fails_open => {
                tracing::debug!(webhook = self.name, error, "evaluate match conditions");
                Ok(None)
            }
            Err(error) => Err(review.request.forbidden(object, &error)),
        }
    }

    /// Calls a mutating webhook and applies its patch. Returns whether the object changed.
    async fn patch<'a>(
        &self,
        review: &mut Review<'a>,
        view: Arc<View<'a>>,
        object: &mut Value,
        key: &str,
    ) -> Result<bool, ApiError> {
        let operations = self.call(review, &view, key).await?;
        if operations.is_empty() {
            return Ok(false);
        }
        if object.is_null() {
            let why = "attempted to modify the object, which is not supported for this operation";
            return Err(ApiError::internal(format!("admission webhook {:?} {why}", self.name)));
        }
        let (mut patched, patch) = (view.object.clone(), Value::Array(operations));
        json_patch(&mut patched, patch.to_string().as_bytes()).map_err(ApiError::internal)?;
        if audit::is_enabled() {
            let note = json!({"configuration": self.configuration, "webhook": self.name,
                "patch": patch, "patchType": "JSONPatch"});
            audit::annotate_with_body(format!("patch.{key}"), note.to_string());
        }
        review.replace(view, patched, object).await
    }

    /// Calls the webhook under its failure policy, and returns its patch. `key` ends the keys of audit annotations.
    async fn call(&self, review: &Review<'_>, view: &View<'_>, key: &str) -> Result<Vec<Value>, ApiError> {
        let (r, metrics, name) = (review.request, &review.dynamic.metrics, self.name.as_str());
        if r.dry_run && !self.supports_dry_run {
            return Err(ApiError::bad_request(format!(
                "admission webhook {name:?} does not support dry run"
            )));
        }
        let (phase, audited_as) = if self.is_mutating {
            ("admit", "mutation")
        } else {
            ("validating", "validating")
        };
        // A webhook chooses the codes of its responses.
        let owner = Owner::tenant(name);
        let began = Instant::now();
        let (outcome, code, error_type) = match self.exchange(view).await {
            Ok(response) => {
                self.take_notes(review, &response.fields);
                let denial = response.denial(name);
                let code = denial.as_ref().map_or(200, |e| e.code);
                (denial.map_or(Ok(response.patch), Err), code, "no_error")
            }
            Err(error) if self.fails_open => {
                tracing::warn!(webhook = name, error, "failed calling webhook, failing open");
                metrics.failed_open.with_owner(owner, &[name, phase]).inc();
                audit::annotate(format!("failed-open.{audited_as}.{key}"), name);
                (Ok(Vec::new()), 503, "")
            }
            Err(error) => (
                Err(ApiError::internal(format!("failed calling webhook {name:?}: {error}"))),
                503,
                "calling_webhook_error",
            ),
        };
        let (operation, code, rejected) = (r.operation.name(), code.to_string(), outcome.is_err().to_string());
        metrics
            .seconds
            .with_owner(owner, &[name, phase, operation, &rejected])
            .observe_seconds(began.elapsed());
        metrics
            .requests
            .with_owner(owner, &[name, phase, operation, &rejected, &code])
            .inc();
        if outcome.is_err() {
            metrics
                .rejections
                .with_owner(owner, &[name, phase, operation, error_type, &code])
                .inc();
        }
        outcome
    }

    async fn exchange(&self, view: &View<'_>) -> Result<Response, String> {
        let version = self
            .review_version
            .ok_or("webhook does not accept known AdmissionReview versions (v1, v1beta1)")?;
        let uid = uuid::Uuid::new_v4().to_string();
        let span = keelson_trace::Span::child(if self.is_mutating {
            "Call mutating webhook"
        } else {
            "Call validating webhook"
        });
        let span = span
            .with("configuration", &self.configuration)
            .with("webhook", &self.name)
            .with("UID", &uid);
        let answer = span
            .scope(
                self.endpoint
                    .post(protocol::request(view, version, &uid).into(), self.timeout),
            )
            .await;
        span.end(answer.as_ref().err());
        let answer = answer.map_err(|e| format!("failed to call webhook: {e}"))?;
        Response::read(&answer, version, &uid, self.is_mutating)
    }

    fn take_notes(&self, review: &Review<'_>, response: &Value) {
        let warnings = items(&response["warnings"]).iter().take(NOTES_MAX);
        review
            .request
            .warnings
            .add(warnings.map(|warning| text(warning).to_owned()));
        for (key, value) in entries(&response["auditAnnotations"]).take(NOTES_MAX) {
            let key = format!("{}/{key}", self.name);
            match qualified_name(&key).first() {
                None => audit::annotate(key, text(value)),
                Some(error) => tracing::warn!(webhook = self.name, error, "invalid key of an audit annotation"),
            }
        }
    }
}
