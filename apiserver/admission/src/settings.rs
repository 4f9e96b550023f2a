//! What flags and the AdmissionConfiguration file say about admission.
use super::event_rate_limit::{self, EventRateLimit};
use super::image_policy::{self, ImagePolicy};
use super::{pod_security, toleration_restriction};
use crate::dynamic::manifests;
use keelson_api_common::config_file;
use keelson_machinery::tree::{entries, items};
use keelson_webhooks::Credentials;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const VERSION: &str = "apiserver.config.k8s.io/v1";

/// Optional plugins, and the configuration of plugins.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Which of [`OPTIONAL_PLUGINS`](super::OPTIONAL_PLUGINS) run.
    pub enabled_plugins: Vec<String>,
    configurations: BTreeMap<String, Value>,
    pub(super) pod_security: pod_security::Config,
    pub(super) tolerations: toleration_restriction::Configuration,
    pub(super) mutating_credentials: Credentials,
    pub(super) validating_credentials: Credentials,
    /// The `staticManifestsDir` of each plugin that has one.
    pub(super) manifest_directories: BTreeMap<String, PathBuf>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    plugins: Vec<Section>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Section {
    name: String,
    #[serde(default)]
    path: String,
    configuration: Option<Value>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct DynamicConfiguration {
    #[serde(default)]
    kube_config_file: PathBuf,
    #[serde(default)]
    static_manifests_dir: PathBuf,
}

impl Settings {
    /// Checks the static manifests without starting a server, so that a faulty one does not stop a server that runs.
    pub fn check_manifests(&self, features: keelson_upstream::Features) -> Result<(), String> {
        for (plugin, directory) in &self.manifest_directories {
            manifests::require_feature(features)?;
            manifests::parse(plugin, &manifests::read_files(directory)?, features)?;
        }
        Ok(())
    }

    /// Reads an AdmissionConfiguration and the files that it names.
    pub fn read_file(&mut self, path: &Path) -> Result<(), String> {
        let file: File = config_file::read(path, "AdmissionConfiguration", &[VERSION, "apiserver.k8s.io/v1alpha1"])?;
        for section in file.plugins {
            let name = section.name.clone();
            self.add(section, path.parent().unwrap_or(path))
                .map_err(|e| format!("{}: plugin {name}: {e}", path.display()))?;
        }
        Ok(())
    }

    fn add(&mut self, section: Section, folder: &Path) -> Result<(), String> {
        let configuration = match section.configuration {
            // As upstream, the first section of a plugin counts.
            _ if self.configurations.contains_key(&section.name) => return Ok(()),
            Some(embedded) => embedded,
            None if section.path.is_empty() => return Ok(()),
            None => config_file::tree(&config_file::contents(&folder.join(&section.path))?)?,
        };
        match section.name.as_str() {
            "MutatingAdmissionWebhook" => {
                self.mutating_credentials = self.add_dynamic(&section.name, &configuration)?
            }
            "ValidatingAdmissionWebhook" => {
                self.validating_credentials = self.add_dynamic(&section.name, &configuration)?
            }
            "MutatingAdmissionPolicy" | "ValidatingAdmissionPolicy" => {
                self.add_dynamic(&section.name, &configuration)?;
            }
            "ResourceQuota" if !items(&configuration["limitedResources"]).is_empty() => {
                return Err("limitedResources are not supported".into());
            }
            "PodNodeSelector" => {
                let selectors = &configuration["podNodeSelectorPluginConfig"];
                if !selectors.is_object() || entries(selectors).any(|(_, v)| !v.is_string() && !v.is_null()) {
                    return Err("podNodeSelectorPluginConfig must be a map of strings".into());
                }
            }
            "PodSecurity" => self.pod_security = pod_security::Config::parse(&configuration)?,
            toleration_restriction::NAME if self.enabled_plugins.contains(&section.name) => {
                self.tolerations = toleration_restriction::Configuration::parse(&configuration)?;
            }
            event_rate_limit::NAME | image_policy::NAME if self.enabled_plugins.contains(&section.name) => {}
            "ResourceQuota" => {}
            plugin => tracing::warn!(plugin, "no admission plugin reads this section of the configuration"),
        }
        self.configurations.insert(section.name, configuration);
        Ok(())
    }

    /// Reads the section of a plugin for webhooks or policies, and returns the credentials that it names.
    fn add_dynamic(&mut self, plugin: &str, configuration: &Value) -> Result<Credentials, String> {
        let policy_kind = format!("{plugin}Configuration");
        let (kind, version) = match configuration["kind"].as_str() {
            _ if plugin.ends_with("Policy") => (policy_kind.as_str(), VERSION),
            Some("WebhookAdmission") => ("WebhookAdmission", "apiserver.config.k8s.io/v1alpha1"),
            _ => ("WebhookAdmissionConfiguration", VERSION),
        };
        let file: DynamicConfiguration = config_file::from_value(configuration.clone(), kind, &[version])?;
        if let Some(directory) = absolute_path("staticManifestsDir", file.static_manifests_dir)? {
            self.manifest_directories.insert(plugin.to_owned(), directory);
        }
        match absolute_path("kubeConfigFile", file.kube_config_file)? {
            Some(path) => Credentials::read(&path),
            None => Ok(Credentials::default()),
        }
    }

    /// Fails if an enabled plugin lacks its configuration, or cannot use it.
    pub fn check(&self) -> Result<(), String> {
        self.event_rate_limit()?;
        self.image_policy().map(drop)
    }

    pub(super) fn event_rate_limit(&self) -> Result<Option<EventRateLimit>, String> {
        self.create_if_enabled(event_rate_limit::NAME, EventRateLimit::new)
    }

    pub(super) fn image_policy(&self) -> Result<Option<ImagePolicy>, String> {
        self.create_if_enabled(image_policy::NAME, ImagePolicy::new)
    }

    fn create_if_enabled<P>(&self, name: &str, create: fn(&Value) -> Result<P, String>) -> Result<Option<P>, String> {
        if !self.enabled_plugins.iter().any(|enabled| enabled == name) {
            return Ok(None);
        }
        let Some(section) = self.configuration(name) else {
            return Err(format!(
                "admission plugin {name} needs a section in --admission-control-config-file"
            ));
        };
        create(section)
            .map(Some)
            .map_err(|error| format!("configuration of admission plugin {name}: {error}"))
    }

    /// A plugin's section of the file, with its `apiVersion` and `kind`.
    pub fn configuration(&self, plugin: &str) -> Option<&Value> {
        self.configurations.get(plugin)
    }
}

/// Returns the path unless it is empty, and fails if it is relative.
fn absolute_path(field: &str, path: PathBuf) -> Result<Option<PathBuf>, String> {
    if path.as_os_str().is_empty() {
        return Ok(None);
    }
    if !path.is_absolute() {
        return Err(format!(
            "{field}: Invalid value: {path:?}: must be an absolute file path"
        ));
    }
    Ok(Some(path))
}
