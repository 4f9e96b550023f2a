//! Who calls, and whether they may: client certificates and bearer tokens, then a SubjectAccessReview
//! (upstream: cmd/kubelet/app/auth.go).
mod attributes;

pub use attributes::{Attributes, attributes};
pub use keelson_client::review::User;

use super::Serving;
use super::answer::Refusal;
use http::{HeaderMap, StatusCode};
use keelson_client::Client;
use keelson_client::review::{AccessReviews, TokenReviews, bearer};

/// The user of a request without credentials.
pub const ANONYMOUS: &str = "system:anonymous";

/// What a connection's client certificate is worth.
pub enum Certificate {
    /// There is none, or it names nobody.
    None,
    Valid(User),
    /// With the reason. Its holder is not anonymous.
    Rejected(String),
}

/// The user of a verified certificate. `None` if it names nobody.
pub fn user_of_certificate(certificate: &keelson_pki::Certificate) -> Option<User> {
    let name = Some(certificate.subject.common_name()).filter(|name| !name.is_empty())?;
    let organizations = certificate
        .subject
        .values(keelson_pki::Attribute::Organization)
        .into_iter();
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
    anonymous: bool,
    tokens: Option<TokenReviews>,
    /// `None` allows everything.
    access: Option<AccessReviews>,
}

impl Auth {
    pub fn new(client: Client, node_name: &str, serving: &Serving) -> Self {
        Auth {
            node_name: node_name.to_owned(),
            anonymous: serving.anonymous,
            tokens: serving
                .review_tokens
                .then(|| TokenReviews::new(client.clone(), serving.token_ttl)),
            access: serving
                .review_access
                .then(|| AccessReviews::new(client, serving.allowed_ttl, serving.denied_ttl)),
        }
    }

    /// Returns the user, or says 401, 403 or 500.
    pub async fn check(
        &self,
        certificate: &Certificate,
        headers: &HeaderMap,
        asked: &Attributes,
    ) -> Result<User, Refusal> {
        let user = self.authenticate(certificate, headers).await;
        let user = user.ok_or_else(|| Refusal::new(StatusCode::UNAUTHORIZED, "Unauthorized"))?;
        for subresource in &asked.subresources {
            if self.may(&user, asked.verb, subresource).await? {
                return Ok(user);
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

    /// A token that is not valid makes nobody anonymous.
    async fn authenticate(&self, certificate: &Certificate, headers: &HeaderMap) -> Option<User> {
        if let Certificate::Valid(user) = certificate {
            return Some(user.clone());
        }
        let Some((reviews, token)) = self.tokens.as_ref().zip(bearer(headers)) else {
            if let Certificate::Rejected(why) = certificate {
                keelson_net::log_unauthenticated(why);
            }
            let is_anonymous = self.anonymous && matches!(certificate, Certificate::None);
            return is_anonymous.then(|| User {
                name: ANONYMOUS.to_owned(),
                groups: vec!["system:unauthenticated".to_owned()],
                ..User::default()
            });
        };
        let reviewed = reviews.user(token).await;
        reviewed
            .inspect_err(|error| tracing::warn!(%error, "review a token"))
            .ok()?
    }

    async fn may(&self, user: &User, verb: &str, subresource: &str) -> Result<bool, Refusal> {
        let Some(access) = &self.access else { return Ok(true) };
        let attributes = serde_json::json!({
            "verb": verb, "version": "v1", "resource": "nodes", "subresource": subresource, "name": self.node_name,
        });
        access.allows_resource(user, attributes).await.map_err(|error| {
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
