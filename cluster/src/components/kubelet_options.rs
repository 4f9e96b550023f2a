//! The kubelet of `keelson up`. The file of `--kubelet-config` may set what concerns pods and resources; the cluster
//! owns the rest.

use crate::state::State;
use crate::state::layout::Layout;
use keelson_kubelet::{CredentialProvider, Eviction, Options};
use keelson_standalone::configuration::{Configuration, invalid};
use keelson_standalone::fields::Overrides;
use keelson_standalone::kubelet::{Schema, options};
use keelson_stdx::failure::{Failure, Result};
use std::path::Path;

/// The fields that [`options::apply_tuning`] reads, by the start of their path.
const TUNABLE: [&str; 20] = [
    "allowedUnsafeSysctls",
    "containerLogMax",
    "crashLoopBackOff.",
    "eviction",
    "failSwapOn",
    "fileCheckFrequency",
    "imageGC",
    "imageMaximumGCAge",
    "imageMinimumGCAge",
    "kubeReserved",
    "maxPods",
    "memorySwap.",
    "mergeDefaultEvictionSettings",
    "podPidsLimit",
    "podsPerCore",
    "seccompDefault",
    "shutdownGracePeriod",
    "singleProcessOOMKill",
    "systemReserved",
    "tracing",
];

/// The options that the user decides, and warnings about fields without effect.
pub fn options(layout: &Layout, state: &State) -> Result<(Options, Vec<String>)> {
    let endpoint = layout.containerd_socket().display().to_string();
    let mut options = Options::new(&state.node_name, state.node_ip(), endpoint);
    options.eviction = Eviction::for_shared_machine();
    options.serving.tls = state.cluster.tls_policy()?;
    options.credential_providers = credential_providers(state)?;
    let Some(file) = &state.kubelet_config else {
        return Ok((options, Vec::new()));
    };
    let warnings = tune(file, &mut options).map_err(|failure| {
        Failure::new(format!(
            "--kubelet-config {}: {failure} (the flag without a value forgets the file)",
            file.display()
        ))
    })?;
    Ok((options, warnings))
}

/// The image credential providers of this machine.
pub fn credential_providers(state: &State) -> Result<Vec<CredentialProvider>> {
    let config = state.image_credential_provider_config.as_deref();
    CredentialProvider::load(config, state.image_credential_provider_bin_dir.as_deref()).map_err(|error| {
        Failure::new(format!(
            "--image-credential-provider-config: {error} (the flag without a value forgets the providers)"
        ))
    })
}

fn tune(file: &Path, options: &mut Options) -> Result<Vec<String>> {
    let mut config = Configuration::load(Some(file), None, &Overrides::<Schema>::none())?;
    let is_owned = |path: &&&str| !TUNABLE.iter().any(|start| path.starts_with(start));
    if let Some(path) = config.given.iter().find(is_owned) {
        return Err(invalid(path, "`keelson up` owns this field; remove it"));
    }
    if !config.given.contains(&"failSwapOn") {
        config.set("failSwapOn", false.into());
    }
    options::apply_tuning(&config, options)?;
    Ok(config.warnings)
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_kubelet::Signal;

    fn tuned(fields: &str) -> Result<(Options, Vec<String>)> {
        let file = tempfile::NamedTempFile::new().unwrap();
        let head = "apiVersion: kubelet.config.k8s.io/v1beta1\r\nkind: KubeletConfiguration\r\n";
        std::fs::write(&file, format!("\u{feff}{head}{fields}")).unwrap();
        let mut options = Options::new("node", [192, 0, 2, 1].into(), "");
        options.eviction = Eviction::for_shared_machine();
        tune(file.path(), &mut options).map(|warnings| (options, warnings))
    }

    #[test]
    fn what_the_file_leaves_out_keeps_the_defaults_of_up() {
        let (options, warnings) = tuned(
            "evictionHard: {memory.available: 1Gi}\nmergeDefaultEvictionSettings: true\n\
             shutdownGracePeriod: 30s\nregistryPullQPS: 5\n",
        )
        .unwrap();
        let margin = |signal| options.eviction.margin(signal, 1 << 40);
        assert_eq!([margin(Signal::Memory), margin(Signal::NodeFs)], [1 << 30; 2]);
        assert_eq!((options.fail_swap_on, options.shutdown.total().as_secs()), (false, 30));
        assert!(warnings[0].starts_with("registryPullQPS has no effect"), "{warnings:?}");
    }

    #[test]
    fn a_field_of_the_cluster_is_refused_even_with_its_default() {
        let refusal = tuned("authorization: {mode: Webhook}").unwrap_err().to_string();
        assert!(refusal.contains("authorization.mode: `keelson up` owns"), "{refusal}");
    }
}
