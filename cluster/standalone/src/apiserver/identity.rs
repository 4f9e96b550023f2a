//! Flags for OpenID Connect, and for the webhooks and files of authentication and authorization.

use clap::Args;
use keelson_auth::oidc::ALGORITHMS;
use keelson_auth::{Options, WebhookOptions, oidc};
use keelson_stdx::duration;
use std::path::PathBuf;
use std::time::Duration;

const REVIEW_VERSIONS: [&str; 2] = ["v1", "v1beta1"];

#[derive(Args)]
pub struct IdentityArgs {
    /// AuthenticationConfiguration file with JWT issuers. Changes take effect without a restart
    #[arg(long, conflicts_with = "OidcArgs")]
    authentication_config: Option<PathBuf>,
    #[command(flatten)]
    oidc: OidcArgs,
    /// Kubeconfig file of a webhook that authenticates bearer tokens
    #[arg(long)]
    authentication_token_webhook_config_file: Option<PathBuf>,
    /// API version of the TokenReviews that are sent to the webhook
    #[arg(long, default_value = "v1beta1", value_parser = REVIEW_VERSIONS)]
    authentication_token_webhook_version: String,
    /// How long to cache the responses of the token webhook
    #[arg(long, default_value = "2m", value_parser = duration::parse)]
    authentication_token_webhook_cache_ttl: Duration,
    /// AuthorizationConfiguration file with the chain of authorizers. Changes take effect without a restart
    #[arg(long, conflicts_with_all = ["authorization_mode", "AuthorizationWebhookArgs"])]
    authorization_config: Option<PathBuf>,
    #[command(flatten)]
    webhook: AuthorizationWebhookArgs,
    /// URL of the keys of ServiceAccount tokens, as the discovery document gives it (default: below the issuer's URL)
    #[arg(long)]
    service_account_jwks_uri: Option<String>,
}

#[derive(Args)]
struct AuthorizationWebhookArgs {
    /// Kubeconfig file of the webhook for --authorization-mode=Webhook
    #[arg(long)]
    authorization_webhook_config_file: Option<PathBuf>,
    /// API version of the SubjectAccessReviews that are sent to the webhook
    #[arg(long, default_value = "v1beta1", value_parser = REVIEW_VERSIONS)]
    authorization_webhook_version: String,
    /// How long to cache the webhook's responses that allow a request
    #[arg(long, default_value = "5m", value_parser = duration::parse)]
    authorization_webhook_cache_authorized_ttl: Duration,
    /// How long to cache the webhook's responses that do not allow a request
    #[arg(long, default_value = "30s", value_parser = duration::parse)]
    authorization_webhook_cache_unauthorized_ttl: Duration,
}

#[derive(Args)]
#[group(requires_all = ["oidc_issuer_url", "oidc_client_id"])]
struct OidcArgs {
    /// URL of an OpenID Connect provider
    #[arg(long)]
    oidc_issuer_url: Option<String>,
    /// Client ID that an OpenID Connect token must have as its audience
    #[arg(long)]
    oidc_client_id: Option<String>,
    /// CA file that verifies the provider's certificate (default: the system's CAs)
    #[arg(long)]
    oidc_ca_file: Option<PathBuf>,
    /// Claim that holds the user name
    #[arg(long, default_value = "sub")]
    oidc_username_claim: String,
    /// Prefix to add to user names, or `-` for none (default: the issuer and `#`, unless the claim is `email`)
    #[arg(long)]
    oidc_username_prefix: Option<String>,
    /// Claim that holds the user's groups
    #[arg(long)]
    oidc_groups_claim: Option<String>,
    /// Prefix to add to group names
    #[arg(long)]
    oidc_groups_prefix: Option<String>,
    /// Signature algorithms to accept
    #[arg(long, value_delimiter = ',', default_value = "RS256", value_parser = ALGORITHMS)]
    oidc_signing_algs: Vec<String>,
    /// Claim that every token must have, as CLAIM=VALUE. It can be repeated
    #[arg(long, value_parser = required_claim)]
    oidc_required_claim: Vec<(String, String)>,
}

fn required_claim(text: &str) -> Result<(String, String), &'static str> {
    let (claim, value) = text.split_once('=').ok_or("expected CLAIM=VALUE")?;
    Ok((claim.trim().into(), value.trim().into()))
}

impl OidcArgs {
    fn flags(&self) -> Option<oidc::Flags> {
        Some(oidc::Flags {
            issuer_url: self.oidc_issuer_url.clone()?,
            client_id: self.oidc_client_id.clone()?,
            ca_file: self.oidc_ca_file.clone(),
            username_claim: self.oidc_username_claim.clone(),
            username_prefix: self.oidc_username_prefix.clone().unwrap_or_default(),
            groups_claim: self.oidc_groups_claim.clone().unwrap_or_default(),
            groups_prefix: self.oidc_groups_prefix.clone().unwrap_or_default(),
            signing_algs: self.oidc_signing_algs.clone(),
            required_claims: self.oidc_required_claim.clone(),
        })
    }
}

impl IdentityArgs {
    pub fn options(&self, has_anonymous_flag: bool) -> Options {
        let token_webhook = |kubeconfig| WebhookOptions {
            kubeconfig,
            version: self.authentication_token_webhook_version.clone(),
            accepted_ttl: self.authentication_token_webhook_cache_ttl,
            refused_ttl: self.authentication_token_webhook_cache_ttl,
        };
        let authorization_webhook = |kubeconfig| WebhookOptions {
            kubeconfig,
            version: self.webhook.authorization_webhook_version.clone(),
            accepted_ttl: self.webhook.authorization_webhook_cache_authorized_ttl,
            refused_ttl: self.webhook.authorization_webhook_cache_unauthorized_ttl,
        };
        Options {
            authentication_config: self.authentication_config.clone(),
            has_anonymous_flag,
            oidc: self.oidc.flags(),
            token_webhook: self.authentication_token_webhook_config_file.clone().map(token_webhook),
            authorization_config: self.authorization_config.clone(),
            authorization_webhook: self
                .webhook
                .authorization_webhook_config_file
                .clone()
                .map(authorization_webhook),
            jwks_uri: self.service_account_jwks_uri.clone(),
        }
    }
}
