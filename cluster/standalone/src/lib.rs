//! Components as processes of their own, under upstream's names and with upstream's flags.
//!
//! A flag is honoured, or it is an error of the command line, so that nothing is believed to be in force that is not.
//! Where there is nothing for it to act on, it is taken with a warning.

pub mod apiserver;
mod command_line;
mod common_flags;
pub mod configuration;
mod controller_manager;
mod election;
mod features;
pub mod fields;
pub mod flags;
pub mod kube_proxy;
pub mod kubelet;
mod scheduler;
pub mod serving;
mod throttle;
mod unsupported_flags;
#[cfg(test)]
mod upstream_tests;

pub use apiserver::ApiserverArgs;
pub use command_line::{NAMES, command_line, requested_version};
pub use controller_manager::ControllerManagerArgs;
pub use scheduler::SchedulerArgs;

use keelson_client::{Config, Connection, Kubeconfig};
use keelson_stdx::failure::{Context, Failure, Result};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How long the work has to end after a signal: the Lease is given up last.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The API server that `--kubeconfig` and `--master` name, or else the one of the pod.
pub fn client_config(kubeconfig: &Option<String>, master: &Option<String>) -> Result<Connection> {
    let master = master.clone().filter(|url| !url.is_empty());
    let mut connection = match (flags::file(kubeconfig), &master) {
        (Some(path), _) => Kubeconfig::read(&path)
            .and_then(|file| file.connection(None))
            .context(|| "use --kubeconfig")?,
        (None, Some(url)) => Connection::from(Config::new(url)).with_environment_proxies(),
        (None, None) => Config::in_cluster()
            .context(|| "give --kubeconfig, or run in a pod")?
            .into(),
    };
    connection.config.server = master.unwrap_or(connection.config.server);
    Ok(connection)
}

/// The label `host` of a client's metrics.
fn host_label(connection: &Connection) -> String {
    connection
        .config
        .server
        .split('/')
        .nth(2)
        .unwrap_or_default()
        .to_owned()
}

/// Awaits `work`. A signal cancels `stop`, upon which the work has to end.
pub async fn until_signal<E: std::fmt::Display>(
    what: &str,
    work: impl Future<Output = Result<(), E>>,
    stop: &CancellationToken,
) -> Result<()> {
    tokio::pin!(work);
    tokio::select! {
        ended = &mut work => return ended.context(|| format!("run {what}")),
        stopped = keelson_process::signalled() => stopped?,
    }
    stop.cancel();
    match tokio::time::timeout(STOP_TIMEOUT, work).await {
        Ok(ended) => ended.context(|| format!("run {what}")),
        Err(_) => Err(Failure::new(format!("{what} did not stop in time"))),
    }
}

pub fn runtime() -> Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context(|| "start the runtime")
}

/// Runs a component until it ends or a signal comes.
pub fn run(component: Component) -> Result<()> {
    let (verbosity, format) = match &component {
        Component::Apiserver(args) => (args.verbosity(), args.logging_format),
        Component::ControllerManager(args) => (args.verbosity, args.logging_format),
        Component::Scheduler(args) => (args.verbosity, args.logging_format),
    };
    keelson_process::logs::init_verbose(verbosity, format);
    runtime()?.block_on(async {
        match component {
            Component::Apiserver(args) => apiserver::run(*args).await,
            Component::ControllerManager(args) => controller_manager::run(*args).await,
            Component::Scheduler(args) => scheduler::run(*args).await,
        }
    })
}

/// What is run.
pub enum Component {
    Apiserver(Box<ApiserverArgs>),
    ControllerManager(Box<ControllerManagerArgs>),
    Scheduler(Box<SchedulerArgs>),
}
