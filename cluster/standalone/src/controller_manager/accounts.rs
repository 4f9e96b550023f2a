//! `--use-service-account-credentials`: a transport that acts as a ServiceAccount of `kube-system`, by TokenRequest.

use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use keelson_client::transport::BoxError;
use keelson_client::{Body, Client, Transport};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

const ACCOUNTS: &str = "/api/v1/namespaces/kube-system/serviceaccounts";
/// No API server may cap tokens at less than this.
const LIFETIME: Duration = Duration::from_secs(3600);
/// A token is renewed when a fifth of its lifetime is left.
const RENEW_AFTER: Duration = Duration::from_secs(LIFETIME.as_secs() / 5 * 4);
const ISSUE_TIMEOUT: Duration = Duration::from_secs(30);

/// Asks for its first token with its first request, and creates the account if it is missing.
pub struct Account {
    name: String,
    manager: Client,
    anonymous: Arc<dyn Transport>,
    /// The header, and when it was issued. Locked during a renewal, so that all workers share one.
    token: Mutex<Option<(HeaderValue, Instant)>>,
}

impl Account {
    pub fn new(name: &str, manager: Client, anonymous: Arc<dyn Transport>) -> Self {
        Account {
            name: name.to_owned(),
            manager,
            anonymous,
            token: Mutex::default(),
        }
    }

    async fn authorization(&self) -> Result<HeaderValue, BoxError> {
        let mut token = self.token.lock().await;
        if let Some((value, _)) = token.as_ref().filter(|(_, issued)| issued.elapsed() < RENEW_AFTER) {
            return Ok(value.clone());
        }
        let answer = tokio::time::timeout(ISSUE_TIMEOUT, self.issue()).await??;
        let text = answer["status"]["token"].as_str().ok_or("the answer has no token")?;
        let mut value = HeaderValue::try_from(format!("Bearer {text}"))?;
        value.set_sensitive(true);
        *token = Some((value.clone(), Instant::now()));
        Ok(value)
    }

    async fn issue(&self) -> keelson_client::Result<Value> {
        let path = format!("{ACCOUNTS}/{}/token", self.name);
        let request = json!({
            "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
            "spec": {"expirationSeconds": LIFETIME.as_secs()},
        });
        match self.post(&path, &request).await {
            Err(e) if e.is_not_found() => {}
            answer => return answer,
        }
        let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": self.name}});
        match self.post(ACCOUNTS, &account).await {
            Err(e) if !e.is_already_exists() => Err(e),
            _ => self.post(&path, &request).await,
        }
    }

    async fn post(&self, path: &str, object: &Value) -> keelson_client::Result<Value> {
        self.manager
            .json(Method::POST, path, Some(object.to_string().into()))
            .await
    }
}

#[async_trait::async_trait]
impl Transport for Account {
    async fn send(&self, mut request: Request<Body>) -> Result<Response<Body>, BoxError> {
        let failed = |e| format!("get a token for ServiceAccount kube-system/{}: {e}", self.name);
        let used = self.authorization().await.map_err(failed)?;
        request.headers_mut().insert(header::AUTHORIZATION, used.clone());
        let response = self.anonymous.send(request).await?;
        if response.status() == StatusCode::UNAUTHORIZED {
            // The account was deleted or the signing key has changed. The controller's retry gets a new token.
            self.token.lock().await.take_if(|(value, _)| *value == used);
        }
        Ok(response)
    }
}
