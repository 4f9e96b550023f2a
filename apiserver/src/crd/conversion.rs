//! The ConversionReview protocol.
use keelson_kinds::conversion::Converter;
use keelson_kinds::meta::labels_and_annotations;
use keelson_machinery::codec;
use keelson_machinery::tree::{entries, keep_in, text};
use keelson_metrics::{Counter, Family, Histogram};
use keelson_webhooks::{Credentials, Dialer, Endpoint, check_envelope, review_version};
use serde_json::Value;
use std::sync::Arc;
use std::time::{Duration, Instant};

const GROUP: &str = "apiextensions.k8s.io";
const TIMEOUT: Duration = Duration::from_secs(30);
const LABELS: &[&str] = &["result", "failure_type"];
const SECONDS: [f64; 15] = [
    0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 20.0, 30.0, 45.0, 60.0,
];

/// The label `failure_type`, and the end of the message.
type Failure = (&'static str, String);

/// The conversion webhook of one CustomResourceDefinition.
pub struct WebhookConverter {
    endpoint: Endpoint,
    review_version: Option<&'static str>,
    requests: Arc<Family<Counter>>,
    seconds: Arc<Family<Histogram>>,
}

impl WebhookConverter {
    /// Reads `spec.conversion`; `None` for the strategy `None`.
    pub fn for_conversion(conversion: &Value, dialer: &Dialer) -> Option<Box<dyn Converter>> {
        let (webhook, metrics) = (&conversion["webhook"], &dialer.metrics);
        (conversion["strategy"] == "Webhook").then(|| {
            Box::new(WebhookConverter {
                endpoint: Endpoint::new(&webhook["clientConfig"], dialer, &Credentials::default()),
                review_version: review_version(&webhook["conversionReviewVersions"]),
                requests: metrics.counters(
                    "apiserver_conversion_webhook_request_total",
                    "Calls of conversion webhooks.",
                    LABELS,
                ),
                seconds: metrics.histograms(
                    "apiserver_conversion_webhook_duration_seconds",
                    "Duration of calls of conversion webhooks.",
                    LABELS,
                    &SECONDS,
                ),
            }) as _
        })
    }

    async fn call(&self, objects: &mut [Value], api_version: &str) -> Result<(), Failure> {
        let not_called = |why: &str| ("conversion_webhook_call_failure", format!("failed: {why}"));
        let version = self
            .review_version
            .ok_or_else(|| not_called("no supported conversion review versions"))?;
        let uid = uuid::Uuid::new_v4().to_string();
        let head = format!(r#"{{"kind":"ConversionReview","apiVersion":"{GROUP}/{version}","request":{{"#);
        let mut body = format!(r#"{head}"uid":"{uid}","desiredAPIVersion":"{api_version}","objects":["#).into_bytes();
        for (i, object) in objects.iter().enumerate() {
            body.extend((i > 0).then_some(b','));
            codec::custom_to_json(object, &mut body);
        }
        body.extend_from_slice(b"]}}");
        let answer = self
            .endpoint
            .post(body.into(), TIMEOUT)
            .await
            .map_err(|e| not_called(&e))?;
        let converted = read_answer(&answer, version, &uid)
            .map_err(|e| ("conversion_webhook_malformed_response_failure", format!("failed: {e}")))?;
        if converted.len() != objects.len() {
            let why = format!("returned {} objects, expected {}", converted.len(), objects.len());
            return Err(("conversion_webhook_partial_response_failure", why));
        }
        for (object, new) in objects.iter_mut().zip(converted) {
            adopt(object, new, api_version).map_err(|e| {
                (
                    "conversion_webhook_invalid_converted_object_failure",
                    format!("returned invalid {e}"),
                )
            })?;
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl Converter for WebhookConverter {
    async fn convert(&self, objects: &mut [Value], api_version: &str) -> Result<(), String> {
        let first = objects.first().unwrap_or(&Value::Null);
        let kind = format!("{}, Kind={}", text(&first["apiVersion"]), text(&first["kind"]));
        let began = Instant::now();
        let outcome = self.call(objects, api_version).await;
        let labels = outcome
            .as_ref()
            .err()
            .map_or(["success", ""], |(failure, _)| ["failure", failure]);
        self.requests.with(&labels).inc();
        self.seconds.with(&labels).observe_seconds(began.elapsed());
        outcome.map_err(|(_, why)| format!("conversion webhook for {kind} {why}"))
    }
}

fn read_answer(answer: &[u8], version: &str, uid: &str) -> Result<Vec<Value>, String> {
    let mut review: Value = serde_json::from_slice(answer).map_err(|e| format!("json parse error: {e}"))?;
    if !review["response"].is_object() {
        return Err("no response provided".into());
    }
    if version == "v1" {
        check_envelope(&review, GROUP, "ConversionReview", uid)?;
    }
    let result = &review["response"]["result"];
    match (text(&result["status"]), text(&result["message"])) {
        ("Success", _) => Ok(review["response"]["convertedObjects"]
            .as_array_mut()
            .map(std::mem::take)
            .unwrap_or_default()),
        (status, "") => Err(format!("response.result.status was '{status}', not 'Success'")),
        (_, message) => Err(message.to_owned()),
    }
}

/// Replaces an object by its conversion. Of the metadata, a webhook can change only labels and annotations.
fn adopt(object: &mut Value, mut new: Value, api_version: &str) -> Result<(), String> {
    for (what, expected, found) in [
        ("groupVersion", api_version, text(&new["apiVersion"])),
        ("kind", text(&object["kind"]), text(&new["kind"])),
    ] {
        if expected != found {
            return Err(format!(
                "object: invalid {what} (expected {expected}, received {found})"
            ));
        }
    }
    for (what, field) in [("name", "name"), ("namespace", "namespace"), ("UID", "uid")] {
        let (expected, found) = (text(&object["metadata"][field]), text(&new["metadata"][field]));
        if expected != found {
            return Err(format!("object: must have the same {what}: {expected} != {found}"));
        }
    }
    for field in ["labels", "annotations"] {
        let map = &new["metadata"][field];
        if !(map.is_null() || map.is_object() && entries(map).all(|(_, value)| value.is_string())) {
            return Err(format!("metadata: metadata.{field} must be a map of strings"));
        }
        // What the client sent is validated later, with a better message.
        if *map != object["metadata"][field]
            && let Some(e) = labels_and_annotations(&new).first()
        {
            return Err(format!("metadata: {e}"));
        }
        keep_in(object, &new, "metadata", field);
    }
    keelson_machinery::tree::keep(&mut new, object, "metadata");
    *object = new;
    Ok(())
}
