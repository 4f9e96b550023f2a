//! From a request's credentials to a user: client certificate, then bearer token, then anonymous
//! (upstream: apiserver/pkg/authentication/request/union).
use super::oidc::{Anonymous, Issuers};
use super::static_tokens::StaticTokens;
use super::token_cache::{TokenCache, digest};
use super::token_webhook::TokenWebhook;
use super::tokens::{Tokens, Verified};
use super::{Authenticator, Options, bootstrap_tokens};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::HeaderMap;
use http::header::{AUTHORIZATION, SEC_WEBSOCKET_PROTOCOL};
use keelson_api_common::UserInfo;
use keelson_api_common::reload::Reloader;
use keelson_kinds::objects::Objects;
use keelson_machinery::status::{ApiError, aggregate};
use keelson_webhooks::EgressSelector;
use std::sync::Arc;
use std::time::Instant;

pub const AUTHENTICATED: &str = "system:authenticated";
pub const UNAUTHENTICATED: &str = "system:unauthenticated";
pub const ANONYMOUS: &str = "system:anonymous";
/// Browsers cannot set headers on a WebSocket: the token travels as a subprotocol.
const PROTOCOL_PREFIX: &str = "base64url.bearer.authorization.k8s.io.";

pub struct Authentication {
    tokens: Arc<Tokens>,
    users: StaticTokens,
    anonymous: Anonymous,
    issuers: Option<Arc<Issuers>>,
    webhook: Option<TokenWebhook>,
    /// Where bootstrap tokens are, when they are credentials.
    bootstrap: Option<Arc<dyn Objects>>,
    known: TokenCache,
}

impl Authentication {
    pub fn new(tokens: Arc<Tokens>) -> Self {
        Authentication {
            tokens,
            users: StaticTokens::default(),
            anonymous: Anonymous::everywhere(true),
            issuers: None,
            webhook: None,
            bootstrap: None,
            known: TokenCache::default(),
        }
    }

    /// Takes bootstrap tokens too, from these Secrets.
    #[must_use]
    pub fn with_bootstrap_tokens(self, secrets: Arc<dyn Objects>) -> Self {
        let bootstrap = Some(secrets);
        Authentication { bootstrap, ..self }
    }

    /// Whether who brings no credentials is `system:anonymous`, or nobody: 401.
    #[must_use]
    pub fn with_anonymous(self, anonymous: bool) -> Self {
        Authentication {
            anonymous: Anonymous::everywhere(anonymous),
            ..self
        }
    }

    /// Knows the users of a token file too; they are looked at first, as upstream does.
    #[must_use]
    pub fn with_static_tokens(self, users: StaticTokens) -> Self {
        Authentication { users, ..self }
    }

    /// Adds OpenID providers and the webhook. What a configuration file says about anonymous requests takes precedence.
    pub fn with_external(
        mut self,
        options: &Options,
        egress: &EgressSelector,
        reloader: &Reloader,
    ) -> Result<Self, String> {
        self.webhook = options
            .token_webhook
            .clone()
            .map(|webhook| TokenWebhook::new(webhook, egress))
            .transpose()?;
        self.issuers = Issuers::start(options, &self.tokens.issuers, egress, reloader)?;
        if let Some(anonymous) = self.issuers.as_ref().and_then(|issuers| issuers.anonymous.clone()) {
            self.anonymous = anonymous;
        }
        Ok(self)
    }

    /// The OpenID provider with this URL, or the only one. `None` if the server has none.
    pub async fn sign_in(&self, issuer: Option<&str>) -> Result<Option<crate::oidc::SignIn>, String> {
        match &self.issuers {
            Some(issuers) => issuers.sign_in(issuer).await.map(Some),
            None => Ok(None),
        }
    }

    /// For tokens that name no audience of Kubernetes: they are for this server.
    fn for_this_server(&self, user: UserInfo, wanted: &[String]) -> Option<Verified> {
        let audiences = self.tokens.implicit_audiences(wanted);
        (!audiences.is_empty()).then_some(Verified { user, audiences })
    }

    async fn verify_external(&self, token: &str, audiences: &[String]) -> Result<Option<Verified>, ApiError> {
        let mut errors = vec!["invalid bearer token".to_owned()];
        if let Some(issuers) = &self.issuers {
            match issuers
                .user(token)
                .await
                .map(|user| self.for_this_server(user?, audiences))
            {
                Ok(None) => {}
                Ok(verified) => return Ok(verified),
                Err(error) => errors.push(format!("oidc: {error}")),
            }
        }
        if let Some(webhook) = &self.webhook {
            match webhook.verify(token, audiences, self.tokens.audiences()).await {
                Ok(None) => {}
                Ok(verified) => return Ok(verified),
                Err(error) => errors.push(error),
            }
        }
        aggregate(&errors)
            .filter(|_| errors.len() > 1)
            .map_or(Ok(None), |why| Err(ApiError::new(401, "Unauthorized", why)))
    }
}

pub fn anonymous() -> UserInfo {
    UserInfo {
        name: ANONYMOUS.into(),
        groups: vec![UNAUTHENTICATED.into()],
        ..UserInfo::default()
    }
}

/// Adds the group of everybody who is somebody.
pub fn authenticated(mut user: UserInfo) -> UserInfo {
    let marked = [AUTHENTICATED, UNAUTHENTICATED];
    if !user.groups.iter().any(|g| marked.contains(&g.as_str())) {
        user.groups.push(AUTHENTICATED.into());
    }
    user
}

enum Credential {
    None,
    Token(String),
    Broken,
}

fn bearer(headers: &HeaderMap) -> Credential {
    if let Some(value) = headers.get(AUTHORIZATION) {
        let Ok(value) = value.to_str() else {
            return Credential::Broken;
        };
        let mut parts = value.trim().splitn(2, ' ');
        let scheme = parts.next().unwrap_or_default();
        if scheme.eq_ignore_ascii_case("bearer") {
            return match parts.next().map(str::trim) {
                Some(t) if !t.is_empty() => Credential::Token(t.to_owned()),
                _ => Credential::None,
            };
        }
    }
    let protocols = headers.get_all(SEC_WEBSOCKET_PROTOCOL).iter();
    for p in protocols.filter_map(|v| v.to_str().ok()).flat_map(|v| v.split(',')) {
        if let Some(encoded) = p.trim().strip_prefix(PROTOCOL_PREFIX) {
            let token = URL_SAFE_NO_PAD
                .decode(encoded)
                .ok()
                .and_then(|b| String::from_utf8(b).ok());
            return token.map_or(Credential::Broken, Credential::Token);
        }
    }
    Credential::None
}

/// The WebSocket subprotocols to pass on: without the one that carried the token.
pub fn without_token_protocol(value: &str) -> String {
    let kept = value
        .split(',')
        .map(str::trim)
        .filter(|p| !p.starts_with(PROTOCOL_PREFIX));
    kept.collect::<Vec<_>>().join(", ")
}

#[async_trait::async_trait]
impl Authenticator for Authentication {
    async fn authenticate(
        &self,
        peer: Option<&UserInfo>,
        headers: &HeaderMap,
        path: &str,
    ) -> Result<UserInfo, ApiError> {
        if let Some(user) = peer {
            return Ok(authenticated(user.clone()));
        }
        match bearer(headers) {
            Credential::None if self.anonymous.allows(path) => Ok(anonymous()),
            Credential::None => Err(ApiError::unauthorized()),
            Credential::Broken => Err(ApiError::unauthorized()),
            Credential::Token(t) => {
                let (token, now) = (digest(&t), Instant::now());
                if let Some(user) = self.users.user(&token).or_else(|| self.known.get(&token, now)) {
                    return Ok(authenticated(user));
                }
                let user = match self.verify_token(&t, &[]).await {
                    // The reason is for the operator, not for a stranger.
                    Err(error) if error.code == 401 => {
                        tracing::info!(
                            error = format!("{:.500}", error.message),
                            "unable to authenticate the request"
                        );
                        return Err(ApiError::unauthorized());
                    }
                    verified => verified?.ok_or_else(ApiError::unauthorized)?.user,
                };
                self.known.put(token, &user, now);
                Ok(authenticated(user))
            }
        }
    }

    async fn verify_token(&self, token: &str, audiences: &[String]) -> Result<Option<Verified>, ApiError> {
        if let Some(verified) = self.tokens.verify(token, audiences).await? {
            return Ok(Some(verified));
        }
        let user = match (self.users.user(&digest(token)), &self.bootstrap) {
            (None, Some(secrets)) => bootstrap_tokens::user(secrets, token).await?,
            (user, _) => user,
        };
        match user {
            Some(user) => Ok(self.for_this_server(user, audiences)),
            None => Box::pin(self.verify_external(token, audiences)).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_kinds::objects::memory::Memory;
    use serde_json::json;

    #[tokio::test]
    async fn certificate_token_or_anonymous() {
        let m = Memory::default();
        m.put(
            "",
            "serviceaccounts",
            json!({"metadata": {"name": "bot", "namespace": "a", "uid": "u"}}),
        );
        let pem = rcgen::KeyPair::generate().unwrap().serialize_pem();
        let tokens = Arc::new(Tokens::new(pem.as_bytes(), "https://x", Arc::new(m)).unwrap());
        let token = tokens.request("a", "bot", &json!({})).await.unwrap()["status"]["token"]
            .as_str()
            .unwrap()
            .to_owned();
        let users = StaticTokens::parse("secret,joe,7,dev").unwrap();
        let a = Authentication::new(tokens).with_static_tokens(users);
        let mut h = HeaderMap::new();
        assert_eq!(a.authenticate(None, &h, "/").await.unwrap(), anonymous());
        let a = a.with_anonymous(false);
        assert_eq!(a.authenticate(None, &h, "/").await.unwrap_err().code, 401);
        let jane = UserInfo {
            name: "jane".into(),
            ..UserInfo::default()
        };
        assert_eq!(
            a.authenticate(Some(&jane), &h, "/").await.unwrap().groups,
            [AUTHENTICATED]
        );

        h.insert(AUTHORIZATION, format!("Bearer {token}").parse().unwrap());
        let user = a.authenticate(None, &h, "/").await.unwrap();
        assert_eq!(user.name, "system:serviceaccount:a:bot");
        assert!(user.groups.iter().any(|g| g == AUTHENTICATED));
        h.insert(AUTHORIZATION, "Bearer secret".parse().unwrap());
        assert_eq!(
            a.authenticate(None, &h, "/").await.unwrap().groups,
            ["dev", AUTHENTICATED]
        );
        h.insert(AUTHORIZATION, "Bearer nonsense".parse().unwrap());
        assert_eq!(a.authenticate(None, &h, "/").await.unwrap_err().code, 401);

        h.remove(AUTHORIZATION);
        let protocol = format!("v5.channel.k8s.io, {PROTOCOL_PREFIX}{}", URL_SAFE_NO_PAD.encode(&token));
        assert_eq!(without_token_protocol(&protocol), "v5.channel.k8s.io");
        h.insert(SEC_WEBSOCKET_PROTOCOL, protocol.parse().unwrap());
        assert_eq!(
            a.authenticate(None, &h, "/").await.unwrap().name,
            "system:serviceaccount:a:bot"
        );
    }
}
