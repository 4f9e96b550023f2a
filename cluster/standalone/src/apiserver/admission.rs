//! Flags about admission.

use clap::Args;
use keelson_admission::{OPTIONAL_PLUGINS, PLUGINS, Settings};
use keelson_stdx::failure::{Failure, Result};
use keelson_upstream::facts::{StatusLine, parse_status};

use std::path::PathBuf;

/// Returns the status of one of upstream's plugins that is not built.
fn unbuilt_plugin(name: &str) -> Option<StatusLine<'static>> {
    let lines = parse_status(include_str!("../../../../upstream/status/admission-plugins.txt"));
    lines.into_iter().find(|line| line.name == name)
}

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
}

impl AdmissionArgs {
    pub fn settings(&self) -> Result<Settings> {
        let mut settings = Settings::default();
        settings.enabled_plugins.clone_from(&self.enable_admission_plugins);
        if let Some(path) = &self.admission_control_config_file {
            settings
                .read_file(path)
                .map_err(|e| Failure::new(format!("--admission-control-config-file: {e}")))?;
        }
        settings.check().map_err(Failure::new)?;
        Ok(settings)
    }

    pub fn disabled_plugins(&self) -> Result<Vec<String>> {
        let is_built = |name: &str| [PLUGINS, OPTIONAL_PLUGINS].iter().any(|known| known.contains(&name));
        for (flag, names) in [
            ("enable-admission-plugins", &self.enable_admission_plugins),
            ("disable-admission-plugins", &self.disable_admission_plugins),
        ] {
            for name in names.iter().filter(|n| !is_built(n)) {
                let Some(StatusLine { status, reason, .. }) = unbuilt_plugin(name) else {
                    return Err(Failure::new(format!("--{flag} plugin {name:?} is unknown")));
                };
                match status {
                    _ if flag.starts_with("disable") => {}
                    "refused" => return Err(Failure::new(format!("--{flag} {name}: {reason}"))),
                    _ => tracing::warn!("--{flag} {name} has no effect: {reason}"),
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
