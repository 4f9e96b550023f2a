//! The server's part when a browser signs in at an OpenID provider, with an authorization code and PKCE.

use super::Issuers;
use super::provider::Provider;
use super::token_endpoint::{Grant, TokenEndpoint, TokenError};
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{items, text};
use serde_json::{Value, json};
use std::sync::Arc;

/// Unless the operator names the scopes, the console requests those of these that the provider lists.
const DEFAULT_SCOPES: [&str; 4] = ["email", "profile", "groups", "offline_access"];

/// A provider at which people can sign in. Its first audience is the client.
pub struct SignIn {
    provider: Arc<Provider>,
    discovery: Arc<Value>,
}

impl Issuers {
    /// The provider with this URL, or the only one.
    pub(crate) async fn sign_in(&self, issuer: Option<&str>) -> Result<SignIn, String> {
        let all = self.current.load_full();
        let (provider, _) = match issuer {
            Some(url) => all.get(url),
            None => all.values().next().filter(|_| all.len() == 1),
        }
        .ok_or("--console-oidc-issuer must name one of the server's OpenID providers")?;
        if provider.discovery.load().is_null() {
            provider.refresh().await.map_err(unreachable)?;
        }
        let discovery = provider.discovery.load_full();
        match text(&discovery["authorization_endpoint"]).starts_with("https://") {
            true => Ok(SignIn {
                provider: provider.clone(),
                discovery,
            }),
            false => Err("The OpenID provider has no page to sign in.".into()),
        }
    }
}

/// The reason is for the operator, not for a stranger.
fn unreachable(error: impl std::fmt::Display) -> String {
    tracing::warn!(%error, "call the OpenID provider for the console");
    "The OpenID provider does not answer; the server's log says why.".into()
}

impl SignIn {
    fn client_id(&self) -> &str {
        self.provider.issuer.audiences.first().map_or("", String::as_str)
    }

    /// Returns what a browser needs to begin. `configured_scopes` replaces the default scopes.
    pub fn describe(&self, configured_scopes: Option<&[String]>) -> Value {
        let listed_scopes = items(&self.discovery["scopes_supported"]);
        let wanted_scopes: Vec<&str> = match configured_scopes {
            // A provider need not list every scope that it grants.
            Some(scopes) => scopes.iter().map(String::as_str).collect(),
            None => DEFAULT_SCOPES
                .into_iter()
                .filter(|scope| listed_scopes.iter().any(|listed| listed == scope))
                .collect(),
        };
        // Without `openid` there is no ID token.
        let mut scopes = vec!["openid"];
        for scope in wanted_scopes {
            if !scopes.contains(&scope) {
                scopes.push(scope);
            }
        }
        json!({
            "endpoint": self.discovery["authorization_endpoint"],
            "clientId": self.client_id(),
            "scope": scopes.join(" "),
        })
    }

    /// Returns `token` and perhaps `refreshToken`. The token is verified when it is used, as any other is.
    pub async fn redeem(&self, grant: &Grant, secret: Option<&str>) -> Result<Value, ApiError> {
        let endpoint = TokenEndpoint {
            provider: &self.provider,
            discovery: &self.discovery,
            client_id: self.client_id(),
        };
        let message = match endpoint.request_tokens(grant, secret).await {
            Ok(tokens) if tokens["id_token"].is_string() => {
                return Ok(json!({"token": tokens["id_token"], "refreshToken": tokens["refresh_token"]}));
            }
            Ok(_) => "The OpenID provider gave no ID token.".to_owned(),
            // The browser keeps its refresh token after this status, but not after a 401.
            Err(TokenError::Unavailable(error)) => {
                return Err(ApiError::new(503, "ServiceUnavailable", unreachable(error)));
            }
            Err(TokenError::InvalidGrant(reason) | TokenError::Refused(reason)) => {
                format!("The OpenID provider gave no ID token: {reason}")
            }
            Err(TokenError::GrantSpent(reason)) => format!(
                "Sign in again: the server will then send its client secret in another way. \
                 The OpenID provider refused the first: {reason}"
            ),
        };
        Err(ApiError::new(401, "Unauthorized", message))
    }
}
