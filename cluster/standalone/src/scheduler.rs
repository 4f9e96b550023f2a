//! `keelson kube-scheduler`: the scheduler as a process, on Keelson's API server or on a stock one.

use super::election::ElectionArgs;
use super::flags;
use super::serving::{Pages, ServingArgs};
use super::throttle::Throttled;
use crate::features::{GateArgs, OnRefusal, VersionArgs};
use crate::unsupported_flags::Others;
use clap::Args;
use keelson_apiserver::endpoints::component_registry;
use keelson_client::net::NetTransport;
use keelson_client::{Client, Transport};
use keelson_scheduler::{Options, Resolved};
use keelson_stdx::duration;
use keelson_stdx::failure::{Context, Result};
use keelson_upstream::KubernetesVersion;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

const NAME: &str = "kube-scheduler";

#[derive(Args)]
#[command(version = KubernetesVersion::DEFAULT.git_version(), args_override_self = true, allow_negative_numbers = true)]
pub struct SchedulerArgs {
    /// Log verbosity. 4 logs debug messages, and 6 logs trace messages
    #[arg(short, long = "v", default_value_t = 0)]
    pub(super) verbosity: u8,
    /// Format of the log
    #[arg(long, value_enum, default_value_t)]
    pub(super) logging_format: keelson_process::logs::Format,
    /// KubeSchedulerConfiguration file (`kubescheduler.config.k8s.io/v1`)
    #[arg(long, value_name = "FILE")]
    config: Option<String>,
    /// Write the effective configuration to this file, and exit
    #[arg(long, value_name = "FILE")]
    write_config_to: Option<PathBuf>,
    /// Kubeconfig file for the API server (default: the one in --config, or else the pod's ServiceAccount)
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<String>,
    /// URL of the API server. It overrides the one in the kubeconfig
    #[arg(long, value_name = "URL")]
    master: Option<String>,
    /// Maximum requests per second. 0 or less means no limit (default: as in --config, or else no limit)
    #[arg(long)]
    kube_api_qps: Option<f64>,
    /// Number of requests that may be sent at once under --kube-api-qps (default: as in --config, or else 100)
    #[arg(long)]
    kube_api_burst: Option<u32>,
    /// Time after which an unschedulable pod is tried again, even if nothing has changed
    #[arg(long, default_value = "5m", value_name = "DURATION", value_parser = duration::parse)]
    pod_max_in_unschedulable_pods_duration: Duration,
    #[command(flatten)]
    kubernetes: VersionArgs,
    #[command(flatten)]
    gates: GateArgs,
    #[command(flatten, next_help_heading = "Leader election")]
    election: ElectionArgs,
    /// Port that serves the health checks, /metrics and /configz. 0 turns it off
    #[arg(long, default_value_t = 10259, help_heading = "Serving")]
    secure_port: u16,
    #[command(flatten, next_help_heading = "Serving")]
    serving: ServingArgs,
    #[command(flatten)]
    common: Others<super::common_flags::Table>,
}

/// The page `/configz`, without the private keys of extenders.
fn configz(mut document: Value) -> Value {
    let extenders = document.get_mut("extenders").and_then(Value::as_array_mut);
    for key in extenders
        .into_iter()
        .flatten()
        .filter_map(|e| e.pointer_mut("/tlsConfig/keyData"))
    {
        *key = json!("REDACTED");
    }
    json!({"componentconfig": document})
}

impl SchedulerArgs {
    /// Returns what the flags say about scheduling itself. `warnings` gets a line for each setting without effect.
    pub fn options(&self, version: KubernetesVersion, warnings: &mut Vec<String>) -> Result<Options> {
        warnings.extend_from_slice(&self.common.warnings);
        Ok(Options {
            features: self.gates.resolve(version, OnRefusal::Fail, warnings)?,
            config: flags::file(&self.config),
            unschedulable_timeout: self.pod_max_in_unschedulable_pods_duration,
            ..Options::default()
        })
    }
}

pub async fn run(args: SchedulerArgs) -> Result<()> {
    let mut warnings = Vec::new();
    let version = args.kubernetes.resolve(OnRefusal::Warn, &mut warnings)?;
    let mut options = args.options(version, &mut warnings)?;
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    let features = options.features;
    let metrics = component_registry(features);
    options.leader_election = args.election.election(NAME)?;
    options.metrics = metrics.clone();
    let Resolved {
        connection,
        mut document,
    } = options.resolve().context(|| "run the scheduler")?;
    let kubeconfig = args.kubeconfig.or(Some(connection.kubeconfig));
    let qps = args.kube_api_qps.unwrap_or(connection.qps);
    let burst = Some(args.kube_api_burst.unwrap_or(connection.burst))
        .filter(|n| *n > 0)
        .unwrap_or(100);
    document["clientConnection"] = json!({"kubeconfig": kubeconfig, "qps": qps, "burst": burst});
    if let Some(path) = args.write_config_to {
        return std::fs::write(&path, format!("{document:#}\n")).context(|| format!("write {}", path.display()));
    }

    let config = super::client_config(&kubeconfig, &args.master)?;
    let host = super::host_label(&config);
    // Each client has its own connection and its own limit, as upstream's have their own limits.
    let client = || -> Result<Client> {
        let mut transport: Arc<dyn Transport> =
            Arc::new(NetTransport::for_connection(config.clone()).context(|| "use --kubeconfig")?);
        if qps > 0.0 {
            transport = Arc::new(Throttled::new(transport, qps, burst.into()));
        }
        Ok(Client::new(transport, NAME).measured(&metrics, &host))
    };
    (options.event_client, options.election_client) = (Some(client()?), Some(client()?));
    let stop = CancellationToken::new();
    let _end = stop.clone().drop_guard();
    let work = keelson_scheduler::run(options, client()?, stop.clone());
    let pages = Pages::new(NAME, features, metrics, Some(configz(document)));
    args.serving.serve(NAME, args.secure_port, pages, stop.clone()).await?;
    super::until_signal("the scheduler", work, &stop).await
}
