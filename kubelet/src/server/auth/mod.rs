//! Who calls, and whether they may: client certificates and bearer tokens, then a SubjectAccessReview
//! (upstream: cmd/kubelet/app/auth.go). There are no anonymous callers.
mod attributes;

pub use attributes::{Attributes, attributes};
pub use keelson_client::review::User;

use super::answer::Refusal;
use http::{HeaderMap, StatusCode};
use keelson_client::Client;
use keelson_client::review::{AccessReviews, TokenReviews, bearer};
use std::time::Duration;
use x509_parser::prelude::{FromDer, X509Certificate};

/// Upstream's defaults of the webhook caches.
const TOKEN_KEPT: Duration = Duration::from_secs(120);
const ALLOWED_KEPT: Duration = Duration::from_secs(300);
const DENIED_KEPT: Duration = Duration::from_secs(30);

/// The subject of a certificate that the TLS layer has verified; `None` when it names nobody.
pub fn user_of_certificate(der: &[u8]) -> Option<User> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    let subject = certificate.subject();
    let name = subject
        .iter_common_name()
        .next()?
        .as_str()
        .ok()
        .filter(|n| !n.is_empty())?;
    let organizations = subject.iter_organization().filter_map(|o| o.as_str().ok());
    Some(User {
        name: name.to_owned(),
        groups: organizations
            .chain(["system:authenticated"])
            .map(str::to_owned)
            .collect(),
        ..User::default()
    })
}

pub struct Auth {
    node_name: String,
    tokens: TokenReviews,
    access: AccessReviews,
}

impl Auth {
    pub fn new(client: Client, node_name: &str) -> Self {
        Auth {
            node_name: node_name.to_owned(),
            tokens: TokenReviews::new(client.clone(), TOKEN_KEPT),
            access: AccessReviews::new(client, ALLOWED_KEPT, DENIED_KEPT),
        }
    }

    /// Passes, or says 401, 403 or 500.
    pub async fn check(
        &self,
        certificate: Option<&User>,
        headers: &HeaderMap,
        asked: &Attributes,
    ) -> Result<(), Refusal> {
        let unauthorized = || Refusal::new(StatusCode::UNAUTHORIZED, "Unauthorized");
        let user = match certificate {
            Some(u) => u.clone(),
            None => {
                let token = bearer(headers).ok_or_else(unauthorized)?;
                self.user_of_token(token).await.ok_or_else(unauthorized)?
            }
        };
        for subresource in &asked.subresources {
            if self.may(&user, asked.verb, subresource).await? {
                return Ok(());
            }
        }
        Err(Refusal::new(
            StatusCode::FORBIDDEN,
            format!(
                "Forbidden (user={}, verb={}, resource=nodes, subresource(s)=[{}])",
                user.name,
                asked.verb,
                asked.subresources.join(" ")
            ),
        ))
    }

    async fn user_of_token(&self, token: &str) -> Option<User> {
        let reviewed = self.tokens.user(token).await;
        reviewed
            .inspect_err(|error| tracing::warn!(%error, "review a token"))
            .ok()?
    }

    async fn may(&self, user: &User, verb: &str, subresource: &str) -> Result<bool, Refusal> {
        let attributes = serde_json::json!({
            "verb": verb, "version": "v1", "resource": "nodes", "subresource": subresource, "name": self.node_name,
        });
        self.access.allows_resource(user, attributes).await.map_err(|error| {
            tracing::warn!(user = user.name, verb, subresource, %error, "ask who may");
            let text = format!(
                "Authorization error (user={}, verb={verb}, resource=nodes, subresource={subresource})",
                user.name
            );
            Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, text)
        })
    }
}

#[cfg(test)]
mod tests;
