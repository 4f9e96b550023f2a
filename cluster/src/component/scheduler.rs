//! `keelson kube-scheduler`: the scheduler, with nothing but a kubeconfig.

use super::election::ElectionArgs;
use super::serving::{Pages, ServingArgs};
use crate::fail::{Context, Result};
use clap::Args;
use keelson_apiserver::endpoints::component_registry;
use keelson_client::{Client, Config};
use std::path::PathBuf;
use tokio_util::sync::CancellationToken;

const NAME: &str = "kube-scheduler";

#[derive(Args)]
pub struct SchedulerArgs {
    /// Kubeconfig of the API server and of who this scheduler is
    #[arg(long)]
    kubeconfig: PathBuf,
    /// A KubeSchedulerConfiguration file (`kubescheduler.config.k8s.io/v1`)
    #[arg(long)]
    config: Option<PathBuf>,
    #[command(flatten)]
    election: ElectionArgs,
    #[command(flatten)]
    serving: ServingArgs,
    /// Port of health and /metrics; 0 serves none
    #[arg(long, default_value_t = 10259)]
    secure_port: u16,
}

pub async fn run(args: SchedulerArgs) -> Result<()> {
    let election = args.election.election(NAME)?;
    let config = Config::from_kubeconfig_file(&args.kubeconfig).context(|| "use --kubeconfig")?;
    let (metrics, host) = (component_registry(), super::host_label(&config));
    let client = Client::from_config(config, NAME)
        .context(|| "use --kubeconfig")?
        .measured(&metrics, &host);
    let options = keelson_scheduler::Options {
        leader_election: election,
        config: args.config,
        metrics: metrics.clone(),
        ..Default::default()
    };
    let stop = CancellationToken::new();
    let _end = stop.clone().drop_guard();
    let pages = Pages { metrics, configz: None };
    args.serving.serve(NAME, args.secure_port, pages, stop.clone()).await?;
    super::until_signal(
        "the scheduler",
        keelson_scheduler::run(options, client, stop.clone()),
        &stop,
    )
    .await
}
