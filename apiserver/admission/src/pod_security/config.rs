//! The PodSecurityConfiguration: defaults and exemptions.

use keelson_api_common::config_file;
use keelson_machinery::names;
use keelson_pod_security::{LABEL_PREFIX, Policy};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const API_VERSIONS: [&str; 3] = [
    "pod-security.admission.config.k8s.io/v1",
    "pod-security.admission.config.k8s.io/v1beta1",
    "pod-security.admission.config.k8s.io/v1alpha1",
];

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Document {
    defaults: BTreeMap<String, String>,
    exemptions: Exemptions,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Exemptions {
    pub usernames: BTreeSet<String>,
    pub namespaces: BTreeSet<String>,
    runtime_classes: BTreeSet<String>,
}

impl Exemptions {
    pub fn has_runtime_class_of(&self, pod: &Value) -> bool {
        pod["spec"]["runtimeClassName"]
            .as_str()
            .is_some_and(|name| self.runtime_classes.contains(name))
    }

    fn validate(&self) -> Result<(), String> {
        if self.usernames.contains("") {
            return Err("exemptions.usernames: username must not be empty".into());
        }
        let namespaces = self
            .namespaces
            .iter()
            .map(|name| ("namespaces", name, names::dns_label(name)));
        let classes = self
            .runtime_classes
            .iter()
            .map(|name| ("runtimeClasses", name, names::dns_subdomain(name)));
        namespaces
            .chain(classes)
            .try_for_each(|(field, name, errors)| match errors.first() {
                Some(why) => Err(format!("exemptions.{field}: Invalid value: {name:?}: {why}")),
                None => Ok(()),
            })
    }
}

/// The field of `defaults` that corresponds to a label.
fn field(label: &str) -> &str {
    label.trim_start_matches(LABEL_PREFIX)
}

/// The plugin's section of the AdmissionConfiguration.
#[derive(Clone, Debug, Default)]
pub struct Config {
    /// The policy of namespaces without labels.
    pub(super) defaults: Policy,
    pub(super) exemptions: Exemptions,
}

impl Config {
    pub fn parse(document: &Value) -> Result<Config, String> {
        let Document { defaults, exemptions } =
            config_file::from_value(document.clone(), "PodSecurityConfiguration", &API_VERSIONS)?;
        let is_known = |key: &str| Policy::LABELS.as_flattened().iter().any(|label| field(label) == key);
        if let Some(key) = defaults.keys().find(|key| !is_known(key)) {
            return Err(format!("strict decoding error: unknown field \"defaults.{key}\""));
        }
        let value = |label: &str| {
            defaults
                .get(field(label))
                .map(String::as_str)
                .filter(|value| !value.is_empty())
        };
        let (policy, bad) = Policy::default().with_labels(&value);
        if let Some(bad) = bad.first() {
            return Err(format!(
                "defaults.{}: Invalid value: {:?}: {}",
                field(bad.key),
                bad.value,
                bad.why
            ));
        }
        exemptions.validate()?;
        Ok(Config {
            defaults: policy,
            exemptions,
        })
    }
}
