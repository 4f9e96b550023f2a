//! The plugin ImagePolicyWebhook, which asks a webhook whether a pod may run its images.

use crate::{Operation, Plugin, Request};
use keelson_api_common::audit;
use keelson_auth::{REVIEW_TIMEOUT_MAX, ReviewClient, ReviewKind, WebhookOptions};
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{entries, items, text};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::path::PathBuf;
use std::time::Duration;

pub const NAME: &str = "ImagePolicyWebhook";
const AUDIT_PREFIX: &str = "imagepolicywebhook.image-policy.k8s.io/";
const IMAGE_REVIEW: ReviewKind = ReviewKind {
    group: "imagepolicy.k8s.io",
    kind: "ImageReview",
    verdict: "allowed",
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Configuration {
    kube_config_file: PathBuf,
    #[serde(default, rename = "allowTTL")]
    allow_seconds: i64,
    #[serde(default, rename = "denyTTL")]
    deny_seconds: i64,
    #[serde(default, rename = "retryBackoff")]
    backoff_milliseconds: i64,
    #[serde(default)]
    default_allow: bool,
}

/// Reads a time of the configuration, where 0 stands for the default and -1 for no time.
fn configured_time(field: &str, value: i64, default: u64, maximum: i64) -> Result<u64, String> {
    match value {
        -1 => Ok(0),
        0 => Ok(default),
        _ if (1..=maximum).contains(&value) => Ok(value.unsigned_abs()),
        _ => Err(format!(
            "imagePolicy.{field}: valid value is between 1 and {maximum}, got {value}"
        )),
    }
}

/// The plugin that sends an ImageReview for each write of a pod.
pub struct ImagePolicy {
    client: ReviewClient,
    allows_on_failure: bool,
}

impl ImagePolicy {
    /// Creates the plugin from its section of the admission configuration.
    pub fn new(section: &Value) -> Result<ImagePolicy, String> {
        let configuration =
            Configuration::deserialize(&section["imagePolicy"]).map_err(|error| format!("imagePolicy: {error}"))?;
        let backoff = configured_time("retryBackoff", configuration.backoff_milliseconds, 500, 300_000)?;
        let options = WebhookOptions {
            kubeconfig: configuration.kube_config_file,
            version: "v1alpha1".into(),
            accepted_ttl: Duration::from_secs(configured_time("allowTTL", configuration.allow_seconds, 300, 1800)?),
            refused_ttl: Duration::from_secs(configured_time("denyTTL", configuration.deny_seconds, 30, 1800)?),
        };
        // As upstream, this webhook is reached without an egress proxy.
        let client = ReviewClient::new(IMAGE_REVIEW, options, REVIEW_TIMEOUT_MAX, &Default::default())?;
        Ok(ImagePolicy {
            client: client.with_first_backoff(Duration::from_millis(backoff)),
            allows_on_failure: configuration.default_allow,
        })
    }
}

/// Returns the spec of the review that a request needs, if it needs one.
fn review_spec(request: &Request<'_>, pod: &Value) -> Option<Value> {
    let lists: &[&str] = match request.subresource {
        _ if !request.resource.is("", "pods") || request.operation == Operation::Delete => return None,
        "" => &["containers", "initContainers"],
        "ephemeralcontainers" => &["ephemeralContainers"],
        _ => return None,
    };
    let containers = lists.iter().flat_map(|list| items(&pod["spec"][list]));
    let images: Value = containers
        .map(|container| json!({"image": text(&container["image"])}))
        .collect();
    let annotations: Map<String, Value> = entries(&pod["metadata"]["annotations"])
        .filter(|(key, _)| key.contains(".image-policy.k8s.io/"))
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect();
    Some(json!({"containers": images, "annotations": annotations, "namespace": request.namespace}))
}

#[async_trait::async_trait]
impl Plugin for ImagePolicy {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn validate(&self, request: &Request<'_>, pod: &Value) -> Result<(), ApiError> {
        let Some(spec) = review_spec(request, pod) else {
            return Ok(());
        };
        let status = match self.client.review(spec).await {
            Ok(status) => status,
            Err(_) if self.allows_on_failure => {
                audit::annotate(format!("{AUDIT_PREFIX}failed-open"), "true");
                return Ok(());
            }
            Err(error) => return Err(request.forbidden(pod, &format!("the image policy webhook failed: {error}"))),
        };
        for (key, value) in entries(&status["auditAnnotations"]) {
            audit::annotate(format!("{AUDIT_PREFIX}{key}"), text(value));
        }
        let refusal = match text(&status["reason"]) {
            _ if status["allowed"] == true => return Ok(()),
            "" => "one or more images rejected by webhook backend".to_owned(),
            reason => format!("image policy webhook backend denied one or more images: {reason}"),
        };
        Err(request.forbidden(pod, &refusal))
    }
}
