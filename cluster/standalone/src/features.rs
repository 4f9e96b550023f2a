//! `--emulated-version` and `--feature-gates`, which all components read in the same way.

use crate::configuration::Configuration;
use crate::fields::Kind;
use clap::Args;
use keelson_stdx::failure::{Failure, Result};
use keelson_upstream::{Features, KubernetesVersion};
use serde_json::Value;
use std::collections::BTreeMap;

/// What a component does with a setting that it cannot follow.
#[derive(Clone, Copy, PartialEq)]
pub enum OnRefusal {
    Fail,
    /// A released build of the component starts with any value of this setting, so this one must too.
    Warn,
}

impl OnRefusal {
    fn report(self, flag: &str, refusal: impl std::fmt::Display, warnings: &mut Vec<String>) -> Result<()> {
        if self == OnRefusal::Fail {
            return Err(Failure::new(format!("{flag}: {refusal}; remove that setting")));
        }
        warnings.push(format!("a setting in {flag} has no effect: {refusal}"));
        Ok(())
    }
}

/// The flag that selects a component's Kubernetes version.
#[derive(Args)]
pub struct VersionArgs {
    /// Kubernetes version to speak: 1.35, 1.36 or 1.37 (default: 1.35)
    #[arg(long, value_name = "VERSION", value_delimiter = ',')]
    emulated_version: Vec<String>,
}

impl VersionArgs {
    /// Returns the version. Upstream also takes it as `kube=1.36`.
    pub fn resolve(&self, on_refusal: OnRefusal, warnings: &mut Vec<String>) -> Result<KubernetesVersion> {
        let mut version = KubernetesVersion::DEFAULT;
        for text in self.emulated_version.iter().filter(|text| !text.is_empty()) {
            match text.trim().trim_start_matches("kube=").parse() {
                Ok(parsed) => version = parsed,
                Err(error) => on_refusal.report("--emulated-version", error, warnings)?,
            }
        }
        Ok(version)
    }
}

/// The flag that switches feature gates.
#[derive(Args)]
pub struct GateArgs {
    /// Feature gates to switch. The default of every gate is accepted
    #[arg(long, value_name = "NAME=BOOL", value_delimiter = ',')]
    feature_gates: Vec<String>,
}

/// Parses `NAME=BOOL`. A name alone means true.
pub fn parse_switch(setting: &str) -> Result<(String, bool), String> {
    let (name, value) = setting.split_once('=').unwrap_or((setting, "true"));
    let value = Kind::Switch.parse(value.trim());
    let value = value.map_err(|_| format!("{setting}: the value must be true or false"))?;
    Ok((name.trim().to_owned(), value == true))
}

impl GateArgs {
    /// Takes the gates from the field `featureGates`, which a file has as a map and a flag as text.
    pub fn from_configuration(configuration: &Configuration) -> Result<GateArgs> {
        let plain = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let feature_gates = match configuration.get("featureGates")? {
            Value::Null => Vec::new(),
            Value::Object(map) => map
                .iter()
                .map(|(name, value)| format!("{name}={}", plain(value)))
                .collect(),
            other => plain(&other).split(',').map(str::to_owned).collect(),
        };
        Ok(GateArgs { feature_gates })
    }

    /// Returns the features of a version with these gates.
    pub fn resolve(
        &self,
        version: KubernetesVersion,
        on_refusal: OnRefusal,
        warnings: &mut Vec<String>,
    ) -> Result<Features> {
        let mut settings = BTreeMap::new();
        for setting in self.feature_gates.iter().map(|setting| setting.trim()) {
            match parse_switch(setting.trim_start_matches("kube:")) {
                _ if setting.is_empty() => {}
                Ok((name, wanted)) => {
                    settings.insert(name, wanted);
                }
                Err(error) => on_refusal.report("--feature-gates", error, warnings)?,
            }
        }
        let mut features = Features::new(version);
        for error in features.set_gates(&settings, warnings) {
            on_refusal.report("--feature-gates", error, warnings)?;
        }
        Ok(features)
    }
}
