//! Authentication and authorization: who sent a request, and whether it is allowed.
//!
//! Start reading at [`authenticate`] and [`modes`]. Stored objects are read through `keelson_kinds::objects` alone.

use keelson_api_common::{Attributes, UserInfo};
use keelson_machinery::status::ApiError;
use std::path::PathBuf;

pub mod authenticate;
pub mod bootstrap_tokens;
pub mod coverage;
pub mod default_policy;
mod expression;
pub mod external_signer;
pub mod front_proxy;
mod key_fetches;
pub mod keys;
pub mod modes;
pub mod node;
pub mod oidc;
pub mod rbac;
mod review_client;
pub mod reviews;
pub mod rule;
pub mod secret_tokens;
mod selectors;
pub mod static_tokens;
mod token_cache;
mod token_webhook;
pub mod tokens;
pub mod x509;

pub use review_client::{ReviewClient, ReviewKind, TIMEOUT_MAX as REVIEW_TIMEOUT_MAX, WebhookOptions};

/// Sources of identities and decisions outside the cluster. By default there are none.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// An AuthenticationConfiguration. It takes the place of `oidc`.
    pub authentication_config: Option<PathBuf>,
    /// Whether `--anonymous-auth` was given, which that file must not contradict.
    pub has_anonymous_flag: bool,
    pub oidc: Option<oidc::Flags>,
    pub token_webhook: Option<WebhookOptions>,
    /// An AuthorizationConfiguration. It takes the place of the modes and of `authorization_webhook`.
    pub authorization_config: Option<PathBuf>,
    pub authorization_webhook: Option<WebhookOptions>,
    /// Where others find the keys of ServiceAccount tokens, if not below the issuer's URL.
    pub jwks_uri: Option<String>,
}

/// What an authorizer decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    Allow,
    /// Forbidden, whatever later authorizers would say.
    Deny,
    /// The next authorizer decides. After the last one the request is forbidden.
    NoOpinion,
}

/// A decision with its explanation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub decision: Decision,
    /// For the user and the audit log; may be empty.
    pub reason: String,
    /// Set if an authorizer failed.
    pub error: Option<String>,
}

impl Verdict {
    /// An answer without an error.
    pub fn new(decision: Decision, reason: impl Into<String>) -> Self {
        Verdict {
            decision,
            reason: reason.into(),
            error: None,
        }
    }

    /// Whether the request may go on.
    pub fn is_allowed(&self) -> bool {
        self.decision == Decision::Allow
    }

    /// Adds the answer to the audit event of the request.
    pub fn audit(&self) {
        if self.error.is_some() && !self.is_allowed() {
            return keelson_api_common::audit::annotate("authorization.k8s.io/reason", "internal error");
        }
        keelson_api_common::audit::annotate(
            "authorization.k8s.io/decision",
            if self.is_allowed() { "allow" } else { "forbid" },
        );
        keelson_api_common::audit::annotate("authorization.k8s.io/reason", &self.reason);
    }

    /// The error for a request that is not allowed: 403, or 500 if an authorizer failed.
    pub fn require(&self, attributes: &Attributes) -> Result<(), ApiError> {
        match &self.error {
            _ if self.is_allowed() => Ok(()),
            Some(error) => Err(ApiError::internal(error)),
            None => Err(forbidden(attributes, &self.reason)),
        }
    }
}

/// Turns a request's credentials into a user.
#[async_trait::async_trait]
pub trait Authenticator: Send + Sync {
    /// `peer` is the subject of the verified client certificate, if any. No credentials at all is
    /// `system:anonymous` in `system:unauthenticated`; bad ones are 401.
    async fn authenticate(
        &self,
        peer: Option<&UserInfo>,
        headers: &http::HeaderMap,
        path: &str,
    ) -> Result<UserInfo, ApiError>;
    /// Whose a bearer token is, if it is valid for one of `audiences`; none means this server's.
    /// An error with code 401 says why a provider or a webhook refused it.
    async fn verify_token(&self, token: &str, audiences: &[String]) -> Result<Option<tokens::Verified>, ApiError>;
}

#[async_trait::async_trait]
pub trait Authorizer: Send + Sync {
    /// Decides about one request. It may wait for a webhook.
    async fn authorize(&self, attributes: &Attributes) -> Verdict;
    /// Rules that apply to a user in a namespace, for SelfSubjectRulesReview (JSON of its status).
    fn rules_for(&self, user: &UserInfo, namespace: &str) -> serde_json::Value;
}

/// The 403 for a denied request, in upstream's words.
pub fn forbidden(a: &Attributes, reason: &str) -> ApiError {
    let user = &a.user.name;
    let tail = if reason.is_empty() {
        String::new()
    } else {
        format!(": {reason}")
    };
    if !a.is_resource {
        return ApiError::new(
            403,
            "Forbidden",
            format!("forbidden: User {user:?} cannot {} path {:?}{tail}", a.verb, a.path),
        );
    }
    ApiError::forbidden(&a.group, &a.resource, &a.name, &format!("{}{tail}", cannot(a)))
}

/// `User "x" cannot list resource "pods" in API group "" in the namespace "default"`
pub fn cannot(a: &Attributes) -> String {
    let resource = if a.subresource.is_empty() {
        a.resource.clone()
    } else {
        format!("{}/{}", a.resource, a.subresource)
    };
    let place = if a.namespace.is_empty() {
        "at the cluster scope".to_owned()
    } else {
        format!("in the namespace {:?}", a.namespace)
    };
    format!(
        "User {:?} cannot {} resource {resource:?} in API group {:?} {place}",
        a.user.name, a.verb, a.group
    )
}
