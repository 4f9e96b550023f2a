//! Requests tokens from a provider, and finds out how the provider wants the client's secret.
//!
//! A provider lists the methods that it implements, but it may allow each client only one, and it does not publish
//! which. So a request that is refused with one method is repeated with the other, and the result is remembered.

use super::provider::Provider;
use base64::prelude::{BASE64_STANDARD, Engine};
use http::{Method, StatusCode};
use keelson_client::config::Auth;
use keelson_machinery::tree::{items, text};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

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

/// The way in which a request carries the client's secret.
#[derive(Clone, Copy)]
pub(super) enum SecretMethod {
    /// The secret is in the `Authorization` header. This is the default of OpenID Connect Core, section 9.
    Basic,
    /// The secret is a field of the form.
    Form,
}

impl SecretMethod {
    fn other(self) -> SecretMethod {
        match self {
            SecretMethod::Basic => SecretMethod::Form,
            SecretMethod::Form => SecretMethod::Basic,
        }
    }
}

/// The reason why a request returned no tokens.
pub(super) enum TokenError {
    /// The provider cannot be reached or has failed. The grant may work later.
    Unavailable(String),
    /// The provider has refused the code or the refresh token itself.
    InvalidGrant(String),
    /// The provider has refused the client, or the form of its request.
    Refused(String),
    /// The provider has refused the first method, and then the grant, which that attempt may have used up.
    GrantSpent(String),
}

/// The token endpoint of a provider, as one client uses it.
pub(super) struct TokenEndpoint<'a> {
    pub provider: &'a Provider,
    pub discovery: &'a Value,
    pub client_id: &'a str,
}

impl TokenEndpoint<'_> {
    /// Returns the provider's successful response. A public client has no secret.
    pub async fn request_tokens(&self, grant: &Grant, secret: Option<&str>) -> Result<Value, TokenError> {
        let Some(secret) = secret else {
            return self.send(grant, None).await;
        };
        let first_method = self.preferred_method();
        let first_refusal = match self.send(grant, Some((first_method, secret))).await {
            Err(TokenError::Refused(reason)) => reason,
            result => return result,
        };

        let second_method = first_method.other();
        let result = match self.send(grant, Some((second_method, secret))).await {
            Ok(tokens) => Ok(tokens),
            // Some providers accept a code only once, even if that attempt fails. The next sign-in must then begin
            // with the second method, or none would ever succeed.
            Err(TokenError::InvalidGrant(_)) => Err(TokenError::GrantSpent(first_refusal)),
            Err(TokenError::Refused(_)) => return Err(TokenError::Refused(first_refusal)),
            Err(error) => return Err(error),
        };
        *self.provider.secret_method.lock() = Some(second_method);
        result
    }

    fn preferred_method(&self) -> SecretMethod {
        if let Some(remembered) = *self.provider.secret_method.lock() {
            return remembered;
        }
        let listed = items(&self.discovery["token_endpoint_auth_methods_supported"]);
        let is_listed = |name: &str| listed.iter().any(|method| method == name);
        if is_listed("client_secret_post") && !is_listed("client_secret_basic") {
            SecretMethod::Form
        } else {
            SecretMethod::Basic
        }
    }

    /// Sends one request.
    async fn send(&self, grant: &Grant, secret: Option<(SecretMethod, &str)>) -> Result<Value, TokenError> {
        let mut form = json!(grant);
        let mut headers = vec![("content-type", "application/x-www-form-urlencoded".to_owned())];
        match secret {
            Some((SecretMethod::Basic, secret)) => {
                // Both parts are encoded as in a form (RFC 6749, 2.3.1).
                let pair = serde_urlencoded::to_string([(self.client_id, secret)]).map_err(unavailable)?;
                let credentials = BASE64_STANDARD.encode(pair.replace('=', ":"));
                headers.push(("authorization", format!("Basic {credentials}")));
            }
            Some((SecretMethod::Form, secret)) => {
                form["client_id"] = self.client_id.into();
                form["client_secret"] = secret.into();
            }
            None => form["client_id"] = self.client_id.into(),
        }
        let body = serde_urlencoded::to_string(form).map_err(unavailable)?;
        let url = text(&self.discovery["token_endpoint"]);
        let client = self.provider.client(url, Auth::None).map_err(unavailable)?;
        let client = client.with_headers(headers);
        let response = client.send(Method::POST, body.into()).await.map_err(unavailable)?;
        interpret(response.status(), response.body())
    }
}

fn unavailable(error: impl ToString) -> TokenError {
    TokenError::Unavailable(error.to_string())
}

fn interpret(status: StatusCode, body: &[u8]) -> Result<Value, TokenError> {
    if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
        return Err(unavailable(status));
    }
    let response: Value = serde_json::from_slice(body).unwrap_or_default();
    let description = text(&response["error_description"]);
    // Providers differ in how they refuse a method: by `invalid_client`, by another error, or by a bare status. Some
    // send their errors with the status 200.
    match text(&response["error"]) {
        "" if status.is_success() => Ok(response),
        "" => Err(TokenError::Refused(status.to_string())),
        "invalid_grant" => Err(TokenError::InvalidGrant(format!("invalid_grant {description:.300}"))),
        error => Err(TokenError::Refused(format!("{error:.100} {description:.300}"))),
    }
}
