//! A client for the resource, custom and external metrics APIs. All values are in thousandths.
use super::api::{Identifier, Reference};
use super::calculator::{Sample, Samples};
use crate::common::mapper::{self, group_of};
use crate::common::untyped::{self, escape};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use keelson_client::Client;
use keelson_machinery::labels::Selector;
use keelson_machinery::meta;
use keelson_machinery::quantity::Quantity;
use keelson_machinery::tree::items;
use serde_json::Value;
use std::fmt::Display;
use std::time::Duration;

const CUSTOM_GROUP: &str = "custom.metrics.k8s.io";
/// The fields that are read here are the same in both.
const CUSTOM_VERSIONS: [&str; 2] = ["v1beta2", "v1beta1"];
/// An adapter that hangs must not occupy the workers that other autoscalers need.
const FETCH_TIMEOUT: Duration = Duration::from_secs(30);

/// The metrics of one scale target.
pub struct Metrics<'a> {
    pub client: &'a Client,
    pub namespace: &'a str,
    /// Selects the target's pods.
    pub selector: &'a str,
}

/// A quantity in thousandths.
pub fn milli(quantity: &Value) -> Option<i64> {
    let parsed = match quantity {
        Value::String(text) => Quantity::parse(text),
        other => Quantity::parse(&other.to_string()),
    };
    parsed.ok().map(Quantity::milli_value)
}

fn unable(api: &str, error: impl Display) -> String {
    format!("unable to fetch metrics from {api} metrics API: {error}")
}

fn value(api: &str, item: &Value) -> Result<i64, String> {
    milli(&item["value"]).ok_or_else(|| unable(api, format_args!("{} is not a quantity", item["value"])))
}

fn series_selector(metric: &Identifier) -> Result<String, String> {
    let selector = metric.selector.as_ref().map(Selector::from_structured).transpose()?;
    Ok(selector.unwrap_or_default().to_string())
}

/// A pod has no sample if one of the measured containers lacks the resource.
fn resource_sample(pod: &Value, resource: &str, container: Option<&str>) -> Option<Sample> {
    let measured = items(&pod["containers"])
        .iter()
        .filter(|c| container.is_none_or(|name| c["name"] == name));
    let values: Vec<i64> = measured.map(|c| milli(&c["usage"][resource])).collect::<Option<_>>()?;
    let mut sample = Sample {
        value: values.into_iter().reduce(i64::saturating_add)?,
        cpu_since: None,
    };
    if resource == "cpu" {
        let end: Timestamp = pod["timestamp"].as_str()?.parse().ok()?;
        let window: SignedDuration = pod["window"].as_str()?.parse().ok()?;
        sample.cpu_since = Some(end.checked_sub(window).ok()?);
    }
    Some(sample)
}

impl Metrics<'_> {
    /// The usage of a resource by each pod, or by one container of each.
    pub async fn resource(&self, resource: &str, container: Option<&str>) -> Result<Samples, String> {
        let path = format!("/apis/metrics.k8s.io/v1beta1/namespaces/{}/pods", self.namespace);
        let pods = self.list("resource", path, &[("labelSelector", self.selector)]).await?;
        let sample = |pod| Some((meta::name(pod).to_owned(), resource_sample(pod, resource, container)?));
        Ok(pods.iter().filter_map(sample).collect())
    }

    /// A custom metric of each pod.
    pub async fn pods(&self, metric: &Identifier) -> Result<Samples, String> {
        let sample = |item: &Value| {
            let name = item["describedObject"]["name"].as_str().unwrap_or_default();
            Ok((
                name.to_owned(),
                Sample {
                    value: value("custom", item)?,
                    cpu_since: None,
                },
            ))
        };
        self.custom("pods/*", metric, self.selector)
            .await?
            .iter()
            .map(sample)
            .collect()
    }

    /// A custom metric of one object. A Namespace always means the autoscaler's own.
    pub async fn object(&self, object: &Reference, metric: &Identifier) -> Result<i64, String> {
        let subject = match (group_of(&object.api_version), object.kind.as_str()) {
            ("", "Namespace") => "metrics".to_owned(),
            (group, kind) => {
                let found = mapper::find(self.client, group, &|m| m.kind == kind)
                    .await
                    .map_err(|e| unable("custom", e))?;
                let found = found
                    .ok_or_else(|| unable("custom", format!("no matches for kind {kind:?} in group {group:?}")))?;
                format!("{}/{}", found.qualified(), escape(&object.name))
            }
        };
        match self.custom(&subject, metric, "").await?.as_slice() {
            [item] => value("custom", item),
            all => {
                let count = all.len();
                let why =
                    format!("the custom metrics API server returned {count} results when we asked for exactly one");
                Err(unable("custom", why))
            }
        }
    }

    /// The sum over the selected series of an external metric.
    pub async fn external(&self, metric: &Identifier) -> Result<i64, String> {
        let path = format!(
            "/apis/external.metrics.k8s.io/v1beta1/namespaces/{}/{}",
            self.namespace,
            escape(&metric.name)
        );
        let series = self
            .list("external", path, &[("labelSelector", &series_selector(metric)?)])
            .await?;
        series
            .iter()
            .try_fold(0, |sum, item| Ok(value("external", item)?.saturating_add(sum)))
    }

    async fn custom(&self, subject: &str, metric: &Identifier, selector: &str) -> Result<Vec<Value>, String> {
        let served = mapper::versions(self.client, CUSTOM_GROUP)
            .await
            .map_err(|e| unable("custom", e))?;
        let Some(version) = served.iter().find(|v| CUSTOM_VERSIONS.contains(&v.as_str())) else {
            return Err(unable(
                "custom",
                format!("no custom metrics API ({CUSTOM_GROUP}) registered"),
            ));
        };
        let path = format!(
            "/apis/{CUSTOM_GROUP}/{version}/namespaces/{}/{subject}/{}",
            self.namespace,
            escape(&metric.name)
        );
        self.list(
            "custom",
            path,
            &[
                ("labelSelector", selector),
                ("metricLabelSelector", &series_selector(metric)?),
            ],
        )
        .await
    }

    /// The items of a list, which must not be empty.
    async fn list(&self, api: &str, mut path: String, query: &[(&str, &str)]) -> Result<Vec<Value>, String> {
        for (i, (name, value)) in query.iter().filter(|(_, value)| !value.is_empty()).enumerate() {
            path += &format!("{}{name}={}", if i == 0 { '?' } else { '&' }, escape(value));
        }
        let answer = tokio::time::timeout(FETCH_TIMEOUT, untyped::get(self.client, &path)).await;
        let mut list = answer.map_err(|e| unable(api, e))?.map_err(|e| unable(api, e))?;
        match list.get_mut("items").map(Value::take) {
            Some(Value::Array(items)) if !items.is_empty() => Ok(items),
            _ => Err(format!("no metrics returned from {api} metrics API")),
        }
    }
}
