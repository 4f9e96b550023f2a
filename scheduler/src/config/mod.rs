//! The configuration file: `kubescheduler.config.k8s.io/v1` KubeSchedulerConfiguration.
//!
//! It is read strictly. A field that upstream has is obeyed, or refused, or said to have no effect here.
pub mod args;
mod choice;
mod election;
mod strict;
#[cfg(test)]
mod tests;

use crate::framework::Extender;
use crate::{Error, extender};
pub use choice::PluginChoice;
use choice::PluginSet;
use election::Election;
use keelson_machinery::status::FieldError;
use keelson_upstream::Features;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

/// Largest configuration file read, in bytes.
const CONFIG_BYTES_MAX: u64 = 1024 * 1024;

const API_VERSION: &str = "kubescheduler.config.k8s.io/v1";
const KIND: &str = "KubeSchedulerConfiguration";
/// Settings that are about how upstream does its work, not about what comes of it.
const IDLE: &[&str] = &[
    "delayCacheUntilActive",
    "enableContentionProfiling",
    "enableProfiling",
    "parallelism",
];

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct File {
    profiles: Vec<FileProfile>,
    percentage_of_nodes_to_score: Option<i64>,
    pod_initial_backoff_seconds: Option<i64>,
    pod_max_backoff_seconds: Option<i64>,
    leader_election: Election,
    client_connection: ClientConnection,
    parallelism: Option<i64>,
    extenders: Vec<extender::Settings>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct FileProfile {
    scheduler_name: Option<String>,
    percentage_of_nodes_to_score: Option<i64>,
    plugins: BTreeMap<String, PluginSet>,
    plugin_config: Vec<FilePluginConfig>,
}

/// `clientConnection`: how a scheduler that runs as a process reaches the API server.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct ClientConnection {
    /// The path of a kubeconfig, or empty.
    pub kubeconfig: String,
    /// Requests per second; 0 or less is no limit.
    pub qps: f64,
    /// Requests that may be sent at once under that limit; 0 is the default.
    pub burst: u32,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct FilePluginConfig {
    name: String,
    args: Value,
}

/// What the file says, with defaults filled in.
#[derive(Clone, Default)]
pub struct Config {
    pub profiles: Vec<(String, PluginChoice)>,
    pub backoff_initial_s: u64,
    pub backoff_max_s: u64,
    pub election: Election,
    pub connection: ClientConnection,
    /// In the order in which they are called.
    pub extenders: Vec<Arc<dyn Extender>>,
    /// The file with its defaults and its plugins spelled out.
    pub document: Value,
    /// Settings that are valid and do nothing here, by their place in the file.
    pub idle: Vec<String>,
}

/// A null is an absent field, as Go reads it.
pub(crate) fn drop_nulls(value: &mut Value) {
    match value {
        Value::Object(map) => {
            map.retain(|_, v| !v.is_null());
            map.values_mut().for_each(drop_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(drop_nulls),
        _ => {}
    }
}

/// `value` if it is a percentage, else an error.
fn percentage(value: i64, path: &str, errors: &mut Vec<FieldError>) -> usize {
    let at = match path {
        "" => "percentageOfNodesToScore".to_owned(),
        _ => format!("{path}.percentageOfNodesToScore"),
    };
    match usize::try_from(value) {
        Ok(n) if n <= 100 => n,
        _ => {
            errors.push(FieldError::invalid(at, &json!(value), "not in valid range [0-100]"));
            0
        }
    }
}

/// The choice of one profile.
fn profile(
    path: &str,
    p: FileProfile,
    features: &Features,
    errors: &mut Vec<FieldError>,
    idle: &mut Vec<String>,
) -> Result<PluginChoice, Error> {
    let mut choice = PluginChoice::new(p.plugins).map_err(Error::Config)?;
    let mut seen = Vec::new();
    for (i, c) in p.plugin_config.into_iter().enumerate() {
        let at = format!("{path}.pluginConfig[{i}]");
        args::check_gates(&c.name, &c.args, &format!("{at}.args"), features, errors);
        let used = choice
            .args
            .set(&c.name, &c.args, &format!("{at}.args"), errors)
            .map_err(|e| Error::Config(format!("decoding .{at}: {e}")))?;
        if !used {
            idle.push(format!("{at}: {}", c.name));
        }
        if seen.contains(&c.name) {
            errors.push(FieldError::duplicate(at, &json!(c.name)));
        }
        seen.push(c.name);
    }
    Ok(choice)
}

impl Config {
    pub fn default_for(scheduler_name: &str, features: &Features) -> Result<Self, Error> {
        Self::from_value(
            json!({"apiVersion": API_VERSION, "kind": KIND}),
            scheduler_name,
            features,
        )
    }

    /// Reads the file, or gives the defaults without one.
    pub fn load(path: Option<&Path>, scheduler_name: &str, features: &Features) -> Result<Self, Error> {
        let Some(path) = path else {
            return Self::default_for(scheduler_name, features);
        };
        let text = keelson_stdx::read_text(path, CONFIG_BYTES_MAX).map_err(Error::Config)?;
        Self::parse(&text, scheduler_name, features)
    }

    pub fn parse(text: &str, scheduler_name: &str, features: &Features) -> Result<Self, Error> {
        let value = keelson_yaml::parse(text.as_bytes());
        Self::from_value(
            value.map_err(|e| Error::Config(e.to_string()))?,
            scheduler_name,
            features,
        )
    }

    fn from_value(mut value: Value, scheduler_name: &str, features: &Features) -> Result<Self, Error> {
        let of = |name: &str| value[name].as_str().unwrap_or_default();
        let (kind, version) = (of("kind"), of("apiVersion"));
        if kind != KIND || version != API_VERSION {
            return Err(Error::Config(format!(
                "no kind {kind:?} is registered for version {version:?}"
            )));
        }
        strict::check(&value).map_err(Error::Config)?;
        drop_nulls(&mut value);
        let idle = IDLE.iter().filter(|name| value.get(name).is_some());
        let mut idle: Vec<String> = idle.map(|name| (*name).to_owned()).collect();
        if value.get("profiles").is_none_or(|given| *given == json!([])) {
            value["profiles"] = json!([{}]);
        }
        let file: File = serde_json::from_value(value.clone()).map_err(|e| Error::Config(e.to_string()))?;
        let mut errors = Vec::new();
        let managed = file.extenders.iter().flat_map(|e| &e.managed_resources);
        let ignored: Vec<_> = managed
            .filter(|r| r.ignored_by_scheduler)
            .map(|r| r.name.clone())
            .collect();
        if let Some(n) = file.parallelism.filter(|n| *n <= 0) {
            let why = "should be an integer value greater than zero";
            errors.push(FieldError::invalid("parallelism", &json!(n), why));
        }
        file.leader_election.check(&mut errors);
        let of_all = percentage(file.percentage_of_nodes_to_score.unwrap_or(0), "", &mut errors);
        let mut config = Config {
            election: file.leader_election,
            connection: file.client_connection,
            extenders: extender::build(file.extenders, &mut errors),
            ..Config::default()
        };
        for (i, p) in file.profiles.into_iter().enumerate() {
            let path = format!("profiles[{i}]");
            let name = p.scheduler_name.clone().unwrap_or_else(|| scheduler_name.to_owned());
            if let Some(first) = config.profiles.iter().position(|(n, _)| *n == name) {
                let first = json!(format!("profiles[{first}].schedulerName"));
                errors.push(FieldError::duplicate(format!("{path}.schedulerName"), &first));
            }
            if name.is_empty() {
                errors.push(FieldError::required(format!("{path}.schedulerName"), ""));
            }
            let own = p.percentage_of_nodes_to_score;
            let mut choice = profile(&path, p, features, &mut errors, &mut idle)?;
            choice.args.fit.ignored.extend_from_slice(&ignored);
            choice.percentage_of_nodes = own.map_or(of_all, |n| percentage(n, &path, &mut errors));
            if let Some(shown) = value["profiles"][i].as_object_mut() {
                shown.extend([
                    ("schedulerName".into(), json!(name)),
                    ("plugins".into(), choice.document()),
                ]);
            }
            config.profiles.push((name, choice));
        }
        let initial = file.pod_initial_backoff_seconds.unwrap_or(1);
        let max = file.pod_max_backoff_seconds.unwrap_or(10);
        if initial <= 0 {
            let why = "must be greater than 0";
            errors.push(FieldError::invalid("podInitialBackoffSeconds", &json!(initial), why));
        }
        if max < initial {
            let why = "must be greater than or equal to PodInitialBackoffSeconds";
            errors.push(FieldError::invalid("podMaxBackoffSeconds", &json!(max), why));
        }
        config.backoff_initial_s = initial.unsigned_abs();
        config.backoff_max_s = max.unsigned_abs();
        config.idle = idle;
        value["percentageOfNodesToScore"] = json!(of_all);
        value["podInitialBackoffSeconds"] = json!(initial);
        value["podMaxBackoffSeconds"] = json!(max);
        config.document = value;
        match errors.as_slice() {
            [] => Ok(config),
            [one] => Err(Error::Config(format!("{}: {}", one.field, one.message))),
            many => {
                let all: Vec<String> = many.iter().map(|e| format!("{}: {}", e.field, e.message)).collect();
                Err(Error::Config(format!("[{}]", all.join(", "))))
            }
        }
    }
}
