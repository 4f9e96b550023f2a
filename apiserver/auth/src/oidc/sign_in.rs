//! The server's part when a browser signs in at an OpenID provider, with an authorization code and PKCE.

use super::Issuers;
use super::provider::Provider;
use base64::prelude::{BASE64_STANDARD, Engine};
use keelson_client::config::Auth;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{items, text};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;

/// Those of them are requested that the provider offers.
const SCOPES: [&str; 5] = ["openid", "email", "profile", "groups", "offline_access"];

/// What a browser trades for an ID token. The server adds its client secret, so it passes nothing else on.
#[derive(Deserialize, Serialize)]
#[serde(tag = "grant_type", rename_all = "snake_case")]
pub enum Grant {
    AuthorizationCode {
        code: String,
        code_verifier: String,
        redirect_uri: String,
    },
    RefreshToken {
        refresh_token: String,
    },
}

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

    fn offers(&self, list: &str, value: &str) -> bool {
        items(&self.discovery[list]).iter().any(|offered| offered == value)
    }

    /// What a browser needs to begin.
    pub fn describe(&self) -> Value {
        let scopes = Vec::from_iter(
            SCOPES
                .into_iter()
                .filter(|scope| *scope == "openid" || self.offers("scopes_supported", scope)),
        );
        json!({"endpoint": self.discovery["authorization_endpoint"], "clientId": self.client_id(), "scope": scopes.join(" ")})
    }

    /// Returns `token` and perhaps `refreshToken`. The token is verified when it is used, as any other is.
    pub async fn redeem(&self, grant: &Grant, secret: Option<&str>) -> Result<Value, ApiError> {
        let (mut form, mut headers) = (
            json!(grant),
            vec![("content-type", "application/x-www-form-urlencoded".to_owned())],
        );
        form["client_id"] = self.client_id().into();
        match secret {
            Some(secret) if self.offers("token_endpoint_auth_methods_supported", "client_secret_post") => {
                form["client_secret"] = secret.into()
            }
            // Both parts are encoded as in a form (RFC 6749, 2.3.1).
            Some(secret) => {
                let pair = serde_urlencoded::to_string([(self.client_id(), secret)]).map_err(ApiError::internal)?;
                headers.push((
                    "authorization",
                    format!("Basic {}", BASE64_STANDARD.encode(pair.replace('=', ":"))),
                ));
            }
            None => {}
        }
        let failed = |error: String| ApiError::new(503, "ServiceUnavailable", unreachable(error));
        let client = self
            .provider
            .client(text(&self.discovery["token_endpoint"]), Auth::None)
            .map_err(failed)?
            .with_headers(headers);
        let form = serde_urlencoded::to_string(form).map_err(ApiError::internal)?;
        let response = client
            .send(http::Method::POST, form.into())
            .await
            .map_err(|error| failed(error.to_string()))?;
        let reply: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        match reply["id_token"].as_str() {
            Some(token) => Ok(json!({"token": token, "refreshToken": reply["refresh_token"]})),
            None if response.status().is_server_error() => Err(failed(response.status().to_string())),
            None => {
                let why = format!(
                    "The OpenID provider gave no ID token: {:.100} {:.300}",
                    text(&reply["error"]),
                    text(&reply["error_description"])
                );
                Err(ApiError::new(401, "Unauthorized", why))
            }
        }
    }
}
