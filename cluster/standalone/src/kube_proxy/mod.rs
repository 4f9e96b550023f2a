//! `keelson kube-proxy`: the Service proxy on a node of any cluster, with upstream's flags and KubeProxyConfiguration.

pub mod kernel;
mod options;
#[cfg(test)]
mod tests;

use super::configuration::Configuration;
use super::{fields, flags};
use crate::features::{GateArgs, OnRefusal, VersionArgs};
use crate::unsupported_flags::{Flags, Others, Row, Verdict};
use clap::Args;
use fields::Schema as _;
use keelson_client::Client;
use keelson_client::net::NetTransport;
use keelson_stdx::failure::{Context, Result};
use keelson_upstream::KubernetesVersion;
use std::path::PathBuf;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// The name of the component and of its table.
const NAME: &str = "kube-proxy";
/// The fields whose flags count even with `--config`, as upstream has it.
const OVERRIDABLE: [&str; 2] = ["hostnameOverride", "logging.verbosity"];

#[derive(Args)]
#[command(version = KubernetesVersion::DEFAULT.git_version(), args_override_self = true)]
pub struct KubeProxyArgs {
    /// KubeProxyConfiguration file. With it, the flags for its fields are ignored, except --hostname-override and -v
    #[arg(long, value_name = "FILE")]
    config: Option<String>,
    /// Write the effective configuration to this file, and exit
    #[arg(long, value_name = "FILE")]
    write_config_to: Option<PathBuf>,
    /// URL of the API server. It overrides the one in the kubeconfig
    #[arg(long, value_name = "URL")]
    master: Option<String>,
    /// Remove the proxy's rules, and exit
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    cleanup: Option<bool>,
    /// Apply the kernel settings, and exit. The proxy itself then needs only CAP_NET_ADMIN
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    init_only: Option<bool>,
    #[command(flatten)]
    kubernetes: VersionArgs,
    #[command(flatten)]
    overrides: fields::Overrides<Schema>,
    #[command(flatten)]
    unsupported: Others<Schema>,
}

struct Schema;

impl fields::Schema for Schema {
    const API_VERSION: &str = "kubeproxy.config.k8s.io/v1alpha1";
    const KIND: &str = "KubeProxyConfiguration";
    const CONFIGZ: &str = "kubeproxy.config.k8s.io";
    const FIELDS: &str = include_str!("fields.txt");
}

impl Flags for Schema {
    const ROWS: &[Row] = &[
        (
            "healthz-port",
            false,
            Verdict::Only(&["10256"], "use --healthz-bind-address"),
        ),
        (
            "metrics-port",
            false,
            Verdict::Only(&["10249"], "use --metrics-bind-address"),
        ),
        ("boot-id-file", false, Verdict::Idle("the id is not needed")),
        ("machine-id-file", false, Verdict::Idle("the id is not needed")),
    ];
}

impl KubeProxyArgs {
    /// For `keelson up`: the configuration, and the options that the proxy would have if it ran alone.
    pub fn resolve(mut self, version: KubernetesVersion) -> Result<(Configuration, keelson_proxy::Options)> {
        let config = self.configuration(version)?;
        options::from(&config, version).map(|options| (config, options))
    }

    fn configuration(&mut self, version: KubernetesVersion) -> Result<Configuration> {
        let file = flags::file(&self.config);
        let ignored = self
            .overrides
            .0
            .extract_if(.., |(path, _)| file.is_some() && !OVERRIDABLE.contains(path));
        self.unsupported
            .warnings
            .extend(ignored.map(|(path, _)| format!("the flag for {path} has no effect with --config")));
        let mut config = Configuration::load(file.as_deref(), None, &self.overrides)?;
        config.warnings.append(&mut self.unsupported.warnings);
        GateArgs::from_configuration(&config)?.resolve(version, OnRefusal::Warn, &mut config.warnings)?;
        if file.is_none() {
            // The flag is for all modes.
            config.set("nftables.masqueradeAll", config.get("iptables.masqueradeAll")?);
        }
        Ok(config)
    }
}

/// Runs the proxy until a signal comes. Its rules stay.
pub fn run(mut args: KubeProxyArgs) -> Result<()> {
    let version = args.kubernetes.resolve(OnRefusal::Fail, &mut Vec::new())?;
    let config = args.configuration(version)?;
    keelson_process::logs::init_verbose(config.get("logging.verbosity")?, config.get("logging.format")?);
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    if args.cleanup == Some(true) {
        return super::runtime()?
            .block_on(keelson_proxy::cleanup(NAME))
            .context(|| "remove the rules");
    }
    let options = options::from(&config, version)?;
    let mode: String = config.get("mode")?;
    if mode != "nftables" {
        tracing::warn!("mode {mode:?} is served by nftables");
    }
    let settings = kernel::Settings::new(&config, options.localhost_node_ports, kernel::cores())?;
    if let Some(path) = &args.write_config_to {
        let text = format!("{:#}\n", config.document()[Schema::CONFIGZ]);
        return std::fs::write(path, text).context(|| format!("write {}", path.display()));
    }
    if args.init_only == Some(true) {
        return settings.apply();
    }
    let connection = super::client_config(&config.get("clientConnection.kubeconfig")?, &args.master)?;
    keelson_process::tool("nft", &["list", "tables"])
        .context(|| "the proxy needs the nft program and CAP_NET_ADMIN")?;
    config.adjust_oom_score()?;
    settings.apply()?;
    super::runtime()?.block_on(async {
        let host = super::host_label(&connection);
        let transport = NetTransport::for_connection(connection).context(|| "use the kubeconfig")?;
        let client = Client::new(Arc::new(transport), NAME).measured(&options.metrics, &host);
        tracing::info!(node = options.node_name, "starting the proxy");
        let stop = CancellationToken::new();
        super::until_signal("the proxy", keelson_proxy::run(options, client, stop.clone()), &stop).await
    })
}
