//! `keelson kube-controller-manager`: the controllers as a process, on Keelson's API server or on a stock one.

mod accounts;
mod autoscaler;
mod configz;
mod connection;
mod keys;
mod selection;
mod settings;
#[cfg(test)]
mod tests;
mod unknown_fields;
mod unsupported_flags;

use super::election::ElectionArgs;
use super::serving::{Pages, ServingArgs};
use crate::features::{GateArgs, OnRefusal, VersionArgs};
use crate::unsupported_flags::Others;
use clap::Args;
use keelson_apiserver::endpoints::component_registry;
use keelson_controllers::{MANAGER, Options};
use keelson_stdx::failure::{Context, Failure, Result};
use keelson_upstream::KubernetesVersion;
use tokio_util::sync::CancellationToken;

#[derive(Args)]
#[command(version = KubernetesVersion::DEFAULT.git_version(), args_override_self = true, allow_negative_numbers = true)]
pub struct ControllerManagerArgs {
    /// Log verbosity. 4 logs debug messages, and 6 logs trace messages
    #[arg(short, long = "v", default_value_t = 0)]
    pub(super) verbosity: u8,
    /// Format of the log
    #[arg(long, value_enum, default_value_t)]
    pub(super) logging_format: keelson_process::logs::Format,
    #[command(flatten)]
    kubernetes: VersionArgs,
    #[command(flatten)]
    gates: GateArgs,
    #[command(flatten, next_help_heading = "Connection to the API server")]
    connection: connection::ConnectionArgs,
    #[command(flatten, next_help_heading = "Leader election")]
    election: ElectionArgs,
    /// Port that serves the health checks, /metrics and /configz. 0 turns it off
    #[arg(long, default_value_t = 10257, help_heading = "Serving")]
    secure_port: u16,
    #[command(flatten, next_help_heading = "Serving")]
    serving: ServingArgs,
    #[command(flatten, next_help_heading = "Controllers")]
    selection: selection::Selection,
    #[command(flatten)]
    settings: settings::Settings,
    #[command(flatten, next_help_heading = "Autoscaling")]
    autoscaler: autoscaler::AutoscalerArgs,
    #[command(flatten)]
    unsupported: Others<unsupported_flags::Table>,
    #[command(flatten)]
    common: Others<super::common_flags::Table>,
}

impl ControllerManagerArgs {
    /// Returns the checked options. `warnings` gets a line for each setting without effect.
    pub fn options(&self, version: KubernetesVersion, warnings: &mut Vec<String>) -> Result<Options> {
        warnings.extend([&self.unsupported.warnings[..], &self.common.warnings].concat());
        let features = self.gates.resolve(version, OnRefusal::Warn, warnings)?;
        let mut options = Options {
            features,
            leader_election: self.election.election(MANAGER)?,
            metrics: component_registry(features),
            controllers: self.selection.controllers.clone(),
            workers: self.selection.workers.clone(),
            autoscaler: self.autoscaler.options()?,
            ..Options::default()
        };
        self.settings.apply(&mut options)?;
        options.validate().map_err(Failure::new)?;
        Ok(options)
    }
}

pub async fn run(args: ControllerManagerArgs) -> Result<()> {
    let mut warnings = Vec::new();
    let version = args.kubernetes.resolve(OnRefusal::Warn, &mut warnings)?;
    let mut options = args.options(version, &mut warnings)?;
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    let config = args.connection.config()?;
    if let Some(ca) = config.config.ca.as_ref().filter(|_| options.root_ca_pem.is_empty()) {
        options.root_ca_pem = settings::root_ca(ca).context(|| "use the kubeconfig's certificate authority")?;
    }
    let client_for = args.connection.clients(config, options.metrics.clone())?;
    let stop = CancellationToken::new();
    let _end = stop.clone().drop_guard();
    let pages = Pages::new(
        MANAGER,
        options.features,
        options.metrics.clone(),
        Some(configz::page(&options)),
    );
    args.serving
        .serve(MANAGER, args.secure_port, pages, stop.clone())
        .await?;
    let work = keelson_controllers::run(options, client_for, stop.clone());
    super::until_signal("the controllers", work, &stop).await
}
