//! Delegated authentication and authorization: a component with a port of its own asks the API server who a token belongs
//! to and what a user may do, and caches the answers.
mod cache;

use crate::{Client, Error, Result, json};
use cache::Cache;
use http::{HeaderMap, Method, header};
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const TOKENS_MAX: usize = 256;
const DECISIONS_MAX: usize = 1024;
/// A ServiceAccount's token is about 1 KiB.
const TOKEN_BYTES_MAX: usize = 16 << 10;
const REVIEW_TIMEOUT: Duration = Duration::from_secs(10);

/// An authenticated caller.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct User {
    #[serde(rename = "username")]
    pub name: String,
    pub uid: String,
    pub groups: Vec<String>,
    pub extra: BTreeMap<String, Vec<String>>,
}

/// The bearer token of a request.
pub fn bearer(headers: &HeaderMap) -> Option<&str> {
    let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = value.split_once(' ')?;
    let token = token.trim();
    let fits = scheme.eq_ignore_ascii_case("bearer") && !token.is_empty() && token.len() <= TOKEN_BYTES_MAX;
    fits.then_some(token)
}

/// Authenticates by TokenReview.
pub struct TokenReviews {
    client: Client,
    ttl: Duration,
    users: Cache<[u8; 32], User>,
}

impl TokenReviews {
    /// A valid token is not reviewed again for `ttl`.
    pub fn new(client: Client, ttl: Duration) -> Self {
        TokenReviews {
            client,
            ttl,
            users: Cache::new(TOKENS_MAX),
        }
    }

    /// Whose token this is; `None` if it is not valid.
    pub async fn user(&self, token: &str) -> Result<Option<User>> {
        let key = Sha256::digest(token).into();
        if let Some(user) = self.users.get(&key, Instant::now()) {
            return Ok(Some(user));
        }
        let status = review(&self.client, "authentication", "TokenReview", json!({"token": token})).await?;
        if !status.authenticated || status.user.name.is_empty() {
            return Ok(None);
        }
        self.users.put(key, status.user.clone(), Instant::now(), self.ttl);
        Ok(Some(status.user))
    }
}

/// Authorizes by SubjectAccessReview.
pub struct AccessReviews {
    client: Client,
    allowed_ttl: Duration,
    denied_ttl: Duration,
    decisions: Cache<[u8; 32], bool>,
}

impl AccessReviews {
    /// A decision is cached for `allowed_ttl` or `denied_ttl`.
    pub fn new(client: Client, allowed_ttl: Duration, denied_ttl: Duration) -> Self {
        AccessReviews {
            client,
            allowed_ttl,
            denied_ttl,
            decisions: Cache::new(DECISIONS_MAX),
        }
    }

    /// Whether `user` may use `verb` on a path that is no resource.
    pub async fn allows_path(&self, user: &User, verb: &str, path: &str) -> Result<bool> {
        self.allows(user, "nonResourceAttributes", json!({"verb": verb, "path": path}))
            .await
    }

    /// Whether `user` may do what `attributes` say, which are the review's `resourceAttributes`.
    pub async fn allows_resource(&self, user: &User, attributes: Value) -> Result<bool> {
        self.allows(user, "resourceAttributes", attributes).await
    }

    async fn allows(&self, user: &User, field: &str, attributes: Value) -> Result<bool> {
        let spec = json!({
            "user": user.name, "uid": user.uid, "groups": user.groups, "extra": user.extra, field: attributes,
        });
        let key = Sha256::digest(spec.to_string()).into();
        if let Some(allowed) = self.decisions.get(&key, Instant::now()) {
            return Ok(allowed);
        }
        let status = review(&self.client, "authorization", "SubjectAccessReview", spec).await?;
        let allowed = status.allowed && !status.denied;
        let ttl = if allowed { self.allowed_ttl } else { self.denied_ttl };
        self.decisions.put(key, allowed, Instant::now(), ttl);
        Ok(allowed)
    }
}

/// The status of either kind of review.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    authenticated: bool,
    user: User,
    allowed: bool,
    denied: bool,
}

async fn review(client: &Client, group: &str, kind: &str, spec: Value) -> Result<Status> {
    #[derive(Deserialize)]
    struct Review {
        #[serde(default)]
        status: Status,
    }
    let api_version = format!("{group}.k8s.io/v1");
    let path = format!("/apis/{api_version}/{}s", kind.to_ascii_lowercase());
    let body = json::encode(kind, &json!({"apiVersion": api_version, "kind": kind, "spec": spec}))?;
    match tokio::time::timeout(REVIEW_TIMEOUT, client.json::<Review>(Method::POST, &path, Some(body))).await {
        Ok(answer) => Ok(answer?.status),
        Err(_) => Err(Error::Transport("the API server did not answer".into())),
    }
}
