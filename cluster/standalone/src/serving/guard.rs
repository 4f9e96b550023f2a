//! Who may call a component's port. The API server decides, by TokenReview and SubjectAccessReview.

use crate::flags;
use clap::Args;
use http::StatusCode;
use http::request::Parts;
use keelson_api_common::UserInfo;
use keelson_apiserver::tls::Caller;
use keelson_auth::authenticate::{anonymous, authenticated};
use keelson_client::review::{AccessReviews, TokenReviews, User, bearer};
use keelson_client::{Client, Kubeconfig};
use keelson_stdx::duration;
use keelson_stdx::failure::{Context, Result};
use serde_json::{Value, json};
use std::time::Duration;

/// Its members are allowed without a review, so that they can look while the API server is down.
const PRIVILEGED_GROUP: &str = "system:masters";

#[derive(Args)]
pub struct GuardArgs {
    /// Kubeconfig file for authenticating the tokens of clients. Without it, a client with a token is anonymous
    #[arg(long, value_name = "FILE")]
    authentication_kubeconfig: Option<String>,
    /// How long to cache a valid token
    #[arg(long, default_value = "10s", value_parser = duration::parse)]
    authentication_token_webhook_cache_ttl: Duration,
    /// Kubeconfig file for authorizing clients. Without it, only the group system:masters has access
    #[arg(long, value_name = "FILE")]
    authorization_kubeconfig: Option<String>,
    /// How long to cache a decision that allows a request
    #[arg(long, default_value = "10s", value_parser = duration::parse)]
    authorization_webhook_cache_authorized_ttl: Duration,
    /// How long to cache a decision that does not allow a request
    #[arg(long, default_value = "10s", value_parser = duration::parse)]
    authorization_webhook_cache_unauthorized_ttl: Duration,
    /// Paths that need no authorization. A path that ends in * is a prefix
    #[arg(long, default_value = "/healthz,/readyz,/livez", value_delimiter = ',')]
    authorization_always_allow_paths: Vec<String>,
}

impl GuardArgs {
    pub fn authorization_client(&self, component: &str) -> Result<Option<Client>> {
        client(&self.authorization_kubeconfig, component).context(|| "use --authorization-kubeconfig")
    }

    pub fn authentication_client(&self, component: &str) -> Result<Option<Client>> {
        client(&self.authentication_kubeconfig, component).context(|| "use --authentication-kubeconfig")
    }
}

fn client(kubeconfig: &Option<String>, component: &str) -> keelson_client::Result<Option<Client>> {
    let config = flags::file(kubeconfig).map(|path| Kubeconfig::read(&path)?.connection(None));
    config
        .map(|config| Client::from_connection(config?, component))
        .transpose()
}

/// Why a request is not served.
pub struct Refusal {
    pub code: StatusCode,
    message: String,
}

impl Refusal {
    /// As a `metav1.Status`.
    pub fn status(&self) -> Value {
        let reason = self.code.canonical_reason().filter(|_| self.code.is_client_error());
        json!({
            "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
            "message": self.message, "reason": reason.unwrap_or("InternalError"), "code": self.code.as_u16(),
        })
    }
}

pub struct Guard {
    tokens: Option<TokenReviews>,
    access: Option<AccessReviews>,
    open_paths: Vec<String>,
}

impl Guard {
    pub fn new(args: &GuardArgs, authentication: Option<Client>, authorization: Option<Client>) -> Self {
        let allowed = args.authorization_webhook_cache_authorized_ttl;
        let denied = args.authorization_webhook_cache_unauthorized_ttl;
        Guard {
            tokens: authentication.map(|c| TokenReviews::new(c, args.authentication_token_webhook_cache_ttl)),
            access: authorization.map(|c| AccessReviews::new(c, allowed, denied)),
            open_paths: args.authorization_always_allow_paths.clone(),
        }
    }

    pub async fn check(&self, caller: &Caller, head: &mut Parts) -> Result<(), Refusal> {
        if self.open_paths.iter().any(|pattern| matches(pattern, head.uri.path())) {
            return Ok(());
        }
        let refuse = |code, message| Err(Refusal { code, message });
        let Some(user) = self.authenticate(caller, head).await else {
            return refuse(StatusCode::UNAUTHORIZED, "Unauthorized".to_owned());
        };
        let (verb, path) = (head.method.as_str().to_ascii_lowercase(), head.uri.path());
        let allowed = match &self.access {
            _ if user.groups.iter().any(|group| group == PRIVILEGED_GROUP) => Ok(true),
            Some(access) => access.allows_path(&user, &verb, path).await,
            None => Ok(false),
        };
        match allowed {
            Ok(true) => Ok(()),
            Ok(false) => refuse(
                StatusCode::FORBIDDEN,
                format!("forbidden: User {:?} cannot {verb} path {path:?}", user.name),
            ),
            Err(error) => {
                tracing::warn!(%error, user = user.name, "review a caller's access");
                refuse(StatusCode::INTERNAL_SERVER_ERROR, "the access review failed".to_owned())
            }
        }
    }

    /// `None` for a token or certificate that is not valid.
    async fn authenticate(&self, caller: &Caller, head: &mut Parts) -> Option<User> {
        let proxied = caller.proxy.as_ref().and_then(|p| p.take_user(&mut head.headers));
        let certified = proxied.or_else(|| caller.user.clone());
        if let (None, Some(tokens), Some(token)) = (&certified, &self.tokens, bearer(&head.headers)) {
            let reviewed = tokens.user(token).await;
            return reviewed
                .inspect_err(|error| tracing::warn!(%error, "review a caller's token"))
                .ok()?;
        }
        if let Some(why) = &caller.rejection {
            keelson_net::log_unauthenticated(why);
            return None;
        }
        let UserInfo {
            name,
            uid,
            groups,
            extra,
            ..
        } = certified.map_or_else(anonymous, authenticated);
        Some(User {
            name,
            uid,
            groups,
            extra,
        })
    }
}

fn matches(pattern: &str, path: &str) -> bool {
    let (pattern, path) = (pattern.trim_start_matches('/'), path.trim_start_matches('/'));
    pattern
        .strip_suffix('*')
        .map_or(pattern == path, |prefix| path.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn without_reviews_only_open_paths_and_masters_pass() {
        let guard = Guard {
            tokens: None,
            access: None,
            open_paths: vec!["/healthz".into(), "/open/*".into()],
        };
        for (path, group, passes) in [
            ("/healthz", None, true),
            ("/healthz2", None, false),
            ("/open/a", None, true),
            ("/metrics", None, false),
            ("/metrics", Some("developers"), false),
            ("/metrics", Some(PRIVILEGED_GROUP), true),
        ] {
            let user = group.map(|group| UserInfo {
                groups: vec![group.into()],
                ..UserInfo::default()
            });
            let (mut head, ()) = http::Request::get(path).body(()).unwrap().into_parts();
            let caller = Caller {
                user,
                ..Caller::default()
            };
            let checked = guard.check(&caller, &mut head).await;
            assert_eq!(checked.is_ok(), passes, "{path} {group:?}");
        }
    }
}
