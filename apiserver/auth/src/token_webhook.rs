//! Asks a webhook whose a bearer token is (`--authentication-token-webhook-config-file`).
use super::review_client::{ReviewClient, ReviewKind, TIMEOUT_MAX, WebhookOptions};
use super::reviews::user_of;
use super::tokens::Verified;
use keelson_machinery::tree::{strings, text};
use keelson_webhooks::EgressSelector;
use serde_json::json;

const KIND: ReviewKind = ReviewKind {
    group: "authentication.k8s.io",
    kind: "TokenReview",
    verdict: "authenticated",
};

pub(super) struct TokenWebhook(ReviewClient);

impl TokenWebhook {
    pub fn new(options: WebhookOptions, egress: &EgressSelector) -> Result<Self, String> {
        ReviewClient::new(KIND, options, TIMEOUT_MAX, egress).map(TokenWebhook)
    }

    /// `own` are this server's audiences. They stand in where the caller or the webhook names none.
    pub async fn verify(&self, token: &str, wanted: &[String], own: &[String]) -> Result<Option<Verified>, String> {
        let wanted = if wanted.is_empty() { own } else { wanted };
        let status = self.0.review(json!({"token": token, "audiences": wanted})).await?;
        if status["authenticated"] != true {
            return match text(&status["error"]) {
                "" => Ok(None),
                error => Err(error.to_owned()),
            };
        }
        let mut audiences = strings(&status["audiences"]);
        if audiences.is_empty() {
            audiences = own.to_vec();
        }
        audiences.retain(|audience| wanted.contains(audience));
        let user = user_of(&status["user"], "username");
        Ok((!audiences.is_empty()).then_some(Verified { user, audiences }))
    }
}
