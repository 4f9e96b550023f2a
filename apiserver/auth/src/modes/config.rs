//! Builds the chain of authorizers from an AuthorizationConfiguration, or from flags.
use super::webhook::{KIND, Webhook};
use super::{Link, Mode};
use crate::Decision;
use crate::expression::{Expression, Variable};
use crate::review_client::{ReviewClient, TIMEOUT_MAX, WebhookOptions};
use keelson_api_common::config_file::{self, duration, ensure, ensure_unique};
use keelson_machinery::names;
use keelson_webhooks::EgressSelector;
use serde::Deserialize;
use std::path::PathBuf;
use std::time::Duration;

const CONDITIONS_MAX: usize = 64;
const AUTHORIZED_TTL: Duration = Duration::from_secs(300);
const UNAUTHORIZED_TTL: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    authorizers: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    r#type: Mode,
    name: String,
    webhook: Option<WebhookConfig>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct WebhookConfig {
    timeout: String,
    #[serde(rename = "authorizedTTL")]
    authorized_ttl: Option<String>,
    #[serde(rename = "unauthorizedTTL")]
    unauthorized_ttl: Option<String>,
    cache_authorized_requests: Option<bool>,
    cache_unauthorized_requests: Option<bool>,
    subject_access_review_version: String,
    #[serde(default)]
    match_condition_subject_access_review_version: String,
    failure_policy: String,
    connection_info: Connection,
    #[serde(default)]
    match_conditions: Vec<Condition>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Connection {
    r#type: String,
    #[serde(default)]
    kube_config_file: PathBuf,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Condition {
    expression: String,
}

pub(super) fn from_flags(
    modes: &[Mode],
    webhook: Option<&WebhookOptions>,
    egress: &EgressSelector,
) -> Result<Vec<Link>, String> {
    if modes.contains(&Mode::Webhook) != webhook.is_some() {
        return Err("the mode Webhook and --authorization-webhook-config-file need each other".into());
    }
    let link = |&mode: &Mode| {
        let options = webhook.filter(|_| mode == Mode::Webhook).cloned();
        let client = options
            .map(|options| ReviewClient::new(KIND, options, TIMEOUT_MAX, egress))
            .transpose()?;
        let webhook = client.map(|client| Webhook {
            client,
            conditions: Vec::new(),
            on_failure: Decision::NoOpinion,
        });
        Ok(Link { mode, webhook })
    };
    modes.iter().map(link).collect()
}

pub(super) fn parse(bytes: &[u8], egress: &EgressSelector) -> Result<Vec<Link>, String> {
    let file: File = config_file::parse(bytes, "AuthorizationConfiguration", &config_file::API_VERSIONS)?;
    ensure(
        !file.authorizers.is_empty(),
        "authorizers",
        "at least one authorization mode must be defined",
    )?;
    ensure_unique("authorizers.name", file.authorizers.iter().map(|entry| &entry.name))?;
    let mut chain: Vec<Link> = Vec::new();
    for (i, entry) in file.authorizers.into_iter().enumerate() {
        let (field, mode) = (&format!("authorizers[{i}]"), entry.r#type);
        let is_webhook = mode == Mode::Webhook;
        ensure(
            names::dns_subdomain(&entry.name).is_empty(),
            field,
            "name must be a DNS subdomain",
        )?;
        ensure(
            is_webhook || chain.iter().all(|link| link.mode != mode),
            field,
            "only the type Webhook may repeat",
        )?;
        ensure(
            is_webhook == entry.webhook.is_some(),
            field,
            "webhook is required when type=Webhook, and only then",
        )?;
        let webhook = entry
            .webhook
            .map(|config| webhook(config, egress))
            .transpose()
            .map_err(|e| format!("{field}.webhook.{e}"))?;
        chain.push(Link { mode, webhook });
    }
    Ok(chain)
}

/// Zero stands for the default, so only the switch turns a cache off.
fn ttl(field: &str, text: Option<String>, is_cached: Option<bool>, default: Duration) -> Result<Duration, String> {
    Ok(match duration(field, text.as_deref().unwrap_or("0s"))? {
        _ if is_cached == Some(false) => Duration::ZERO,
        Duration::ZERO => default,
        given => given,
    })
}

fn webhook(config: WebhookConfig, egress: &EgressSelector) -> Result<Webhook, String> {
    let timeout = duration("timeout", &config.timeout)?;
    ensure(
        !timeout.is_zero() && timeout <= TIMEOUT_MAX,
        "timeout",
        "must be > 0s and <= 30s",
    )?;
    let version = config.subject_access_review_version;
    ensure(
        matches!(version.as_str(), "v1" | "v1beta1"),
        "subjectAccessReviewVersion",
        "must be v1 or v1beta1",
    )?;
    let on_failure = match config.failure_policy.as_str() {
        "NoOpinion" => Decision::NoOpinion,
        "Deny" => Decision::Deny,
        _ => return Err("failurePolicy: must be NoOpinion or Deny".into()),
    };
    let sources = config.match_conditions.iter().map(|condition| &condition.expression);
    let is_versioned = matches!(
        (
            config.match_condition_subject_access_review_version.as_str(),
            sources.len()
        ),
        ("v1", _) | ("", 0)
    );
    ensure(is_versioned, "matchConditionSubjectAccessReviewVersion", "must be v1")?;
    ensure(
        sources.len() <= CONDITIONS_MAX,
        "matchConditions",
        "must have at most 64 items",
    )?;
    ensure_unique("matchConditions", sources.clone())?;
    let conditions = sources
        .map(|source| Expression::condition("matchConditions", Variable::Request, source))
        .collect::<Result<_, _>>()?;
    let Connection {
        r#type,
        kube_config_file,
    } = config.connection_info;
    ensure(
        r#type == "KubeConfigFile",
        "connectionInfo.type",
        "only KubeConfigFile is supported",
    )?;
    ensure(
        kube_config_file.is_absolute(),
        "connectionInfo.kubeConfigFile",
        "must be an absolute path",
    )?;
    let options = WebhookOptions {
        kubeconfig: kube_config_file,
        version,
        accepted_ttl: ttl(
            "authorizedTTL",
            config.authorized_ttl,
            config.cache_authorized_requests,
            AUTHORIZED_TTL,
        )?,
        refused_ttl: ttl(
            "unauthorizedTTL",
            config.unauthorized_ttl,
            config.cache_unauthorized_requests,
            UNAUTHORIZED_TTL,
        )?,
    };
    let client = ReviewClient::new(KIND, options, timeout, egress).map_err(|e| format!("connectionInfo: {e}"))?;
    Ok(Webhook {
        client,
        conditions,
        on_failure,
    })
}
