//! Reads and validates an EncryptionConfiguration.
use super::PREFIX;
use super::cipher::{self, Keyed};
use super::kms::Kms;
use super::providers::{Provider, Providers};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keelson_api_common::config_file::{self, ensure, ensure_unique};
use serde::Deserialize;
use std::sync::Arc;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    resources: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    resources: Vec<String>,
    providers: Vec<ProviderConfig>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "lowercase", rename_all_fields = "camelCase")]
enum ProviderConfig {
    Identity {},
    Aesgcm {
        keys: Vec<Key>,
    },
    Aescbc {
        keys: Vec<Key>,
    },
    Secretbox {
        keys: Vec<Key>,
    },
    Kms {
        api_version: Option<String>,
        name: String,
        endpoint: String,
        timeout: Option<String>,
        cachesize: Option<i32>,
    },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Key {
    name: String,
    secret: String,
}

pub(super) fn parse(bytes: &[u8]) -> Result<Providers, String> {
    let mut document = config_file::tree(bytes)?;
    // The file's first name, which kube-apiserver still accepts and many guides use.
    if document["kind"] == "EncryptionConfig" && document["apiVersion"] == "v1" {
        document["kind"] = "EncryptionConfiguration".into();
        document["apiVersion"] = config_file::API_VERSIONS[0].into();
    }
    let file: File = config_file::from_value(document, "EncryptionConfiguration", &config_file::API_VERSIONS[..1])?;
    ensure(!file.resources.is_empty(), "resources", "Required value")?;
    let plugin_names = file
        .resources
        .iter()
        .flat_map(|entry| &entry.providers)
        .filter_map(|provider| match provider {
            ProviderConfig::Kms { name, .. } => Some(name),
            _ => None,
        });
    ensure_unique("kms.name", plugin_names)?;
    let mut all = Providers::default();
    for (i, entry) in file.resources.iter().enumerate() {
        add(&mut all, entry).map_err(|e| format!("resources[{i}].{e}"))?;
    }
    Ok(all)
}

fn split(resource: &str) -> (&str, &str) {
    resource.split_once('.').unwrap_or((resource, ""))
}

/// What is wrong with one resource of a list.
fn problem(resource: &str, list: &[String]) -> Option<&'static str> {
    let covers = |other: &String| other != resource && (other == "*.*" || split(other) == ("*", split(resource).1));
    Some(match split(resource) {
        _ if resource == "*" => {
            "use '*.' to encrypt all the resources from core API group or *.* to encrypt all resources"
        }
        _ if resource.to_lowercase() != resource => "resource name should not contain capital letters",
        ("apiserveripinfo" | "serviceipallocations" | "servicenodeportallocations", "") => {
            "resources which do not have REST API/s cannot be encrypted"
        }
        (_, "events.k8s.io") => {
            "'*.events.k8s.io' objects are stored using the 'events' API group in etcd. Use 'events' instead in the config file"
        }
        (_, "extensions") => "'extensions' group has been removed and cannot be used for encryption",
        (plural, "*") if plural != "*" => "encrypting the same resource across groups is not supported",
        _ if list.iter().any(covers) => {
            "using overlapping resources such as 'secrets' and '*.' in the same resource list is not allowed as they will be masked"
        }
        _ => return None,
    })
}

fn add(all: &mut Providers, entry: &Entry) -> Result<(), String> {
    ensure(!entry.resources.is_empty(), "resources", "Required value")?;
    ensure(!entry.providers.is_empty(), "providers", "Required value")?;
    ensure_unique("resources", &entry.resources)?;
    let mut providers = Vec::new();
    for (i, config) in entry.providers.iter().enumerate() {
        let built = build(config, &mut all.plugins).map_err(|e| format!("providers[{i}].{e}"))?;
        providers.extend(built.into_iter().map(Arc::new));
    }
    for resource in &entry.resources {
        if let Some(problem) = problem(resource, &entry.resources) {
            return Err(format!("resources: Invalid value: {resource:?}: {problem}"));
        }
        let (plural, group) = split(resource);
        if let Some(earlier) = [group, "*"].into_iter().find(|group| all.listed(group, "*").is_some()) {
            return Err(format!(
                "resources: resource {resource:?} is masked by earlier rule \"*.{earlier}\""
            ));
        }
        let of_group = all.by_resource.entry(group.to_owned()).or_default();
        of_group
            .entry(plural.to_owned())
            .or_default()
            .extend_from_slice(&providers);
    }
    Ok(())
}

fn build(config: &ProviderConfig, plugins: &mut Vec<Arc<Kms>>) -> Result<Vec<Provider>, String> {
    match config {
        ProviderConfig::Identity {} => Ok(vec![Provider::Identity]),
        ProviderConfig::Aesgcm { keys } => local("aesgcm", keys, cipher::aes_gcm),
        ProviderConfig::Aescbc { keys } => local("aescbc", keys, cipher::aes_cbc),
        ProviderConfig::Secretbox { keys } => local("secretbox", keys, cipher::secretbox),
        ProviderConfig::Kms {
            api_version,
            name,
            endpoint,
            timeout,
            cachesize,
        } => {
            ensure(
                api_version.as_deref() == Some("v2"),
                "kms.apiVersion",
                "only v2 is supported",
            )?;
            ensure(cachesize.is_none(), "kms.cachesize", "cachesize is not supported in v2")?;
            ensure(
                !name.is_empty() && !name.contains(':'),
                "kms.name",
                "must not be empty or contain ':'",
            )?;
            let socket = endpoint
                .strip_prefix("unix://")
                .ok_or("kms.endpoint: only unix:// is supported")?;
            let timeout = config_file::duration("kms.timeout", timeout.as_deref().unwrap_or("3s"))?;
            ensure(!timeout.is_zero(), "kms.timeout", "timeout should be a positive value")?;
            let plugin = Kms::start(socket, timeout);
            plugins.push(plugin.clone());
            Ok(vec![Provider::Kms(format!("{PREFIX}kms:v2:{name}:"), plugin)])
        }
    }
}

fn local(algorithm: &str, keys: &[Key], cipher: fn(&[u8]) -> Keyed) -> Result<Vec<Provider>, String> {
    ensure(!keys.is_empty(), algorithm, "at least one key is required")?;
    let provider = |key: &Key| -> Result<Provider, String> {
        ensure(!key.name.is_empty(), "name", "Required value")?;
        let secret = STANDARD
            .decode(key.secret.replace(['\r', '\n'], ""))
            .map_err(|_| "secrets must be base64 encoded")?;
        Ok(Provider::Local(
            format!("{PREFIX}{algorithm}:v1:{}:", key.name),
            cipher(&secret)?,
        ))
    };
    keys.iter()
        .enumerate()
        .map(|(i, key)| provider(key).map_err(|e| format!("{algorithm}.keys[{i}]: {e}")))
        .collect()
}
