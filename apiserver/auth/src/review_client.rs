//! Posts TokenReviews, SubjectAccessReviews or ImageReviews to a webhook, and caches their status.
use bytes::Bytes;
use keelson_api_common::expiring::Cache;
use keelson_webhooks::EgressSelector;
use keelson_webhooks::client::WebhookClient;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for a review, retries included.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(30);
const FIRST_BACKOFF: Duration = Duration::from_millis(500);

/// A webhook as flags describe it.
#[derive(Clone, Debug)]
pub struct WebhookOptions {
    pub kubeconfig: PathBuf,
    /// Of the reviews: `v1` or `v1beta1`.
    pub version: String,
    /// How long a positive answer is cached.
    pub accepted_ttl: Duration,
    /// How long a negative answer is cached. Failures never are.
    pub refused_ttl: Duration,
}

/// What a webhook reviews.
pub struct ReviewKind {
    pub group: &'static str,
    pub kind: &'static str,
    /// The field of the status that is true in a positive answer.
    pub verdict: &'static str,
}

/// A client of one webhook that fills in the status of reviews.
pub struct ReviewClient {
    client: WebhookClient,
    kind: ReviewKind,
    pub options: WebhookOptions,
    timeout: Duration,
    first_backoff: Duration,
    cache: Cache<Result<Arc<Value>, String>>,
}

impl ReviewClient {
    pub fn new(
        kind: ReviewKind,
        options: WebhookOptions,
        timeout: Duration,
        egress: &EgressSelector,
    ) -> Result<Self, String> {
        Ok(ReviewClient {
            client: WebhookClient::from_kubeconfig(&options.kubeconfig, egress)?,
            kind,
            options,
            timeout,
            first_backoff: FIRST_BACKOFF,
            cache: Cache::default(),
        })
    }

    /// Sets the pause before the first retry.
    pub fn with_first_backoff(self, first_backoff: Duration) -> Self {
        ReviewClient { first_backoff, ..self }
    }

    /// The status that the webhook gives to `spec`.
    pub async fn review(&self, spec: Value) -> Result<Arc<Value>, String> {
        let ReviewKind { group, kind, verdict } = self.kind;
        let api_version = format!("{group}/{}", self.options.version);
        let body =
            Bytes::from(json!({"apiVersion": api_version, "kind": kind, "metadata": {}, "spec": spec}).to_string());
        let fetch = async {
            let status = Box::pin(self.call(body.clone())).await;
            let lifetime = match &status {
                Ok(status) if status[verdict] == true => self.options.accepted_ttl,
                Ok(_) => self.options.refused_ttl,
                Err(error) => {
                    tracing::warn!(error, kind, "call a webhook");
                    Duration::ZERO
                }
            };
            (status, lifetime)
        };
        self.cache.get_or(&body, fetch).await
    }

    async fn call(&self, body: Bytes) -> Result<Arc<Value>, String> {
        let answer = tokio::time::timeout(self.timeout, self.client.post(body, self.first_backoff)).await;
        let answer = answer
            .map_err(|_| format!("the webhook did not answer in {:?}", self.timeout))?
            .map_err(|e| e.to_string())?;
        let review: Value = serde_json::from_slice(&answer).map_err(|e| format!("the webhook's answer: {e}"))?;
        let status = &review["status"];
        let is_flag = |field: &&str| matches!(status[*field], Value::Null | Value::Bool(_));
        if !status.is_object() || ![self.kind.verdict, "denied"].iter().all(is_flag) {
            return Err(format!(
                "the webhook's answer is not a {} with a status",
                self.kind.kind
            ));
        }
        Ok(Arc::new(status.clone()))
    }
}
