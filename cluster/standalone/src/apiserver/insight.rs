//! The flags of traces and of `insight.keelson.io`.

use clap::Args;
use futures::future::BoxFuture;
use keelson_api_common::config_file;
use keelson_insight::{Options, Part};
use keelson_machinery::quantity::Quantity;
use keelson_scheduler::offline::Simulator;
use keelson_stdx::Secret;
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;

const HISTORY_BYTES: std::ops::RangeInclusive<usize> = 1 << 20..=1 << 30;

#[derive(Args)]
pub struct InsightArgs {
    /// TracingConfiguration file, which says where spans are sent and how many requests are sampled
    #[arg(long)]
    tracing_config_file: Option<PathBuf>,
    /// Parts of the API group insight.keelson.io to serve. Only Keelson has this flag
    #[arg(long, value_name = "PART", value_delimiter = ',', value_parser = Part::ALL.map(|(name, _)| name))]
    insight: Vec<String>,
    /// Space in the datastore for the history of changes. Only Keelson has this flag
    #[arg(long, value_name = "SIZE", default_value = "64Mi", value_parser = history_bytes)]
    history_size: usize,
    /// Base URL of an Alertmanager to send problems to. It can be repeated. Only Keelson has this flag
    #[arg(long, value_name = "URL", value_parser = url)]
    problems_alertmanager: Vec<Secret>,
    /// URL to send new and resolved problems to, in the format of Alertmanager's webhook. It can be repeated. Only
    /// Keelson has this flag
    #[arg(long, value_name = "URL", value_parser = url)]
    problems_webhook: Vec<Secret>,
    /// Time between checks for problems to send. Only Keelson has this flag
    #[arg(long, default_value = "15s", value_parser = keelson_stdx::duration::parse)]
    problems_interval: Duration,
}

fn history_bytes(text: &str) -> Result<usize, &'static str> {
    let bytes = Quantity::parse(text).ok().and_then(|size| size.value().try_into().ok());
    bytes
        .filter(|bytes| HISTORY_BYTES.contains(bytes))
        .ok_or("use a size from 1Mi to 1Gi")
}

fn url(text: &str) -> Result<Secret, &'static str> {
    let is_valid = |url: http::Uri| {
        matches!(url.scheme_str(), Some("http" | "https"))
            && url.authority().is_some_and(|host| !host.as_str().contains('@'))
    };
    text.parse()
        .is_ok_and(is_valid)
        .then(|| text.into())
        .ok_or("use an http or https URL without a user")
}

impl InsightArgs {
    pub fn tracing(&self) -> Result<Option<keelson_otlp::Config>> {
        let Some(path) = &self.tracing_config_file else {
            return Ok(None);
        };
        let config =
            config_file::read::<keelson_otlp::Config>(path, "TracingConfiguration", &config_file::API_VERSIONS);
        config
            .and_then(|config| config.validate().map(|()| Some(config)))
            .context(|| "--tracing-config-file")
    }

    pub fn options(self) -> Result<Options> {
        let options = Options {
            parts: Part::ALL
                .iter()
                .filter(|(name, _)| self.insight.iter().any(|given| given == name))
                .map(|(_, part)| *part)
                .collect(),
            history_bytes: self.history_size,
            alertmanagers: self.problems_alertmanager,
            webhooks: self.problems_webhook,
            notify_every: self.problems_interval,
            explainer: Some(explain),
            pod_ranges: Vec::new(),
        };
        if options.notify_every < Duration::from_secs(1) {
            return Err(Failure::new("--problems-interval: use at least 1s"));
        }
        if !options.has(Part::Problems) && options.alertmanagers.len() + options.webhooks.len() > 0 {
            return Err(Failure::new(
                "--problems-alertmanager and --problems-webhook need the part `problems`, which is off",
            ));
        }
        Ok(options)
    }
}

fn explain(client: keelson_client::Client, pod: Value) -> BoxFuture<'static, Result<Value, String>> {
    Box::pin(async move {
        let explained = Simulator::of_cluster(&client, None)
            .await
            .and_then(|mut cluster| cluster.explain(&pod.to_string()));
        explained
            .map(|explanation| serde_json::json!(explanation))
            .map_err(|error| error.to_string())
    })
}
