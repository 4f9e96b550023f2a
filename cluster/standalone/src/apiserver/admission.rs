//! Flags about admission, and the switches of its one beta feature.

use clap::Args;
use keelson_admission::{OPTIONAL_PLUGINS, PLUGINS, Settings};
use keelson_stdx::failure::{Failure, Result};

use std::collections::BTreeMap;
use std::path::PathBuf;

/// Upstream's admission plugins that are not built. To enable one is an error, to disable it changes nothing.
const UNBUILT_PLUGINS: &[&str] = &[
    "NamespaceExists",
    "ImagePolicyWebhook",
    "PodTolerationRestriction",
    "EventRateLimit",
    "OwnerReferencesPermissionEnforcement",
    "AlwaysDeny",
];
/// These do nothing upstream either, with the default feature gates.
const IDLE_PLUGINS: &[&str] = &[
    "AlwaysAdmit",
    "ClusterTrustBundleAttest",
    "NodeDeclaredFeatureValidator",
];
const GATE: &str = "MutatingAdmissionPolicy";
const BETA_API: &str = "admissionregistration.k8s.io/v1beta1";

#[derive(Args)]
pub struct AdmissionArgs {
    /// Admission plugins to enable in addition to the default ones, which include NodeRestriction
    #[arg(long, value_delimiter = ',')]
    enable_admission_plugins: Vec<String>,
    /// Admission plugins to disable
    #[arg(long, value_delimiter = ',')]
    disable_admission_plugins: Vec<String>,
    /// AdmissionConfiguration file
    #[arg(long)]
    admission_control_config_file: Option<PathBuf>,
    /// Feature gates, as NAME=true|false. Only MutatingAdmissionPolicy can be changed
    #[arg(long, value_delimiter = ',')]
    feature_gates: Vec<String>,
    /// API versions to enable or disable, as GROUP/VERSION=true|false. Only admissionregistration.k8s.io/v1beta1 can be
    /// changed
    #[arg(long, value_delimiter = ',')]
    runtime_config: Vec<String>,
}

/// Parses `NAME=BOOL` pairs. A name alone means true.
fn switches<'a>(flag: &str, pairs: &'a [String]) -> Result<BTreeMap<&'a str, bool>> {
    let parsed = pairs.iter().filter(|pair| !pair.is_empty()).map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, "true"));
        match value.trim().to_lowercase().as_str() {
            "true" | "t" | "1" => Ok((name.trim(), true)),
            "false" | "f" | "0" => Ok((name.trim(), false)),
            _ => Err(Failure::new(format!(
                "--{flag} {pair}: the value must be true or false"
            ))),
        }
    });
    parsed.collect()
}

impl AdmissionArgs {
    pub fn settings(&self) -> Result<Settings> {
        let mut settings = Settings::default();
        settings.enabled_plugins.clone_from(&self.enable_admission_plugins);
        settings.mutating_policies = self.mutating_policies()?;
        if let Some(path) = &self.admission_control_config_file {
            settings
                .read_file(path)
                .map_err(|e| Failure::new(format!("--admission-control-config-file: {e}")))?;
        }
        Ok(settings)
    }

    fn mutating_policies(&self) -> Result<bool> {
        let gates = switches("feature-gates", &self.feature_gates)?;
        if let Some(other) = gates.keys().find(|name| **name != GATE) {
            return Err(Failure::new(format!(
                "--feature-gates {other}: only {GATE} can be switched"
            )));
        }
        let apis = switches("runtime-config", &self.runtime_config)?;
        for (name, wanted) in &apis {
            let is_served = matches!(*name, "api/all" | "api/ga" | "api/v1")
                || keelson_kinds::built_in()
                    .iter()
                    .any(|k| k.api_version() == *name || format!("{}/{}", k.api_version(), k.plural) == *name);
            if *wanted != is_served && !matches!(*name, BETA_API | "api/beta") {
                return Err(Failure::new(format!(
                    "--runtime-config {name}: only {BETA_API} can be switched"
                )));
            }
        }
        let has_api = [BETA_API, "api/beta", "api/all"].iter().find_map(|name| apis.get(name)) == Some(&true);
        match (gates.get(GATE) == Some(&true), has_api) {
            (true, false) => Err(Failure::new(format!(
                "--feature-gates {GATE} needs --runtime-config={BETA_API}=true"
            ))),
            (false, true) => {
                tracing::warn!("--runtime-config: no beta API is served without --feature-gates={GATE}=true");
                Ok(false)
            }
            (is_on, _) => Ok(is_on),
        }
    }

    pub fn disabled_plugins(&self) -> Result<Vec<String>> {
        let is_built = |name: &str| {
            [PLUGINS, OPTIONAL_PLUGINS, IDLE_PLUGINS]
                .iter()
                .any(|known| known.contains(&name))
        };
        for (flag, names) in [
            ("enable-admission-plugins", &self.enable_admission_plugins),
            ("disable-admission-plugins", &self.disable_admission_plugins),
        ] {
            for name in names.iter().filter(|n| !is_built(n)) {
                if !UNBUILT_PLUGINS.contains(&name.as_str()) {
                    return Err(Failure::new(format!("--{flag} plugin {name:?} is unknown")));
                }
                if flag.starts_with("enable") {
                    return Err(Failure::new(format!("--{flag} {name}: this plugin is not built")));
                }
            }
        }
        let both = |name: &&String| self.enable_admission_plugins.contains(name);
        if let Some(name) = self.disable_admission_plugins.iter().find(both) {
            return Err(Failure::new(format!(
                "[{name}] in enable-admission-plugins and disable-admission-plugins overlapped"
            )));
        }
        Ok(self.disable_admission_plugins.clone())
    }
}
