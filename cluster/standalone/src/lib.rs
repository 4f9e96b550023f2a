//! Components as processes of their own, under upstream's names and with upstream's flags.
//!
//! A flag is honoured, or it is an error of the command line, so that nothing is believed to be in force that is not.
//! Where there is nothing for it to act on, it is taken with a warning.

pub mod apiserver;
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
pub use controller_manager::ControllerManagerArgs;
pub use scheduler::SchedulerArgs;

use keelson_client::{Config, Connection, Kubeconfig};
use keelson_controllers::MANAGER;
use keelson_stdx::failure::{Context, Failure, Result};
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How long the work has to end after a signal: the Lease is given up last.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Names under which this program is that component.
pub const NAMES: [&str; 5] = ["kube-apiserver", MANAGER, "kube-proxy", "kube-scheduler", "kubelet"];

/// The command line with the component as its subcommand, where the program was started under a component's name.
pub fn command_line(mut args: Vec<OsString>) -> Vec<OsString> {
    let name = args.first().and_then(|program| Path::new(program).file_name());
    if let Some(name) = name
        .filter(|n| NAMES.iter().any(|known| n == known))
        .map(OsString::from)
    {
        args.insert(1, name);
    }
    if args.get(1).is_some_and(|command| command == MANAGER) {
        args.iter_mut().for_each(normalize);
    }
    args
}

/// Upstream takes `_` for `-` in the name of a flag, and documents `--concurrent_rc_syncs` so.
fn normalize(arg: &mut OsString) {
    if let Some(flag) = arg.to_str().filter(|text| text.starts_with("--")) {
        let (name, value) = flag.split_at(flag.find('=').unwrap_or(flag.len()));
        *arg = (name.replace('_', "-") + value).into();
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_the_program_is_the_subcommand() {
        let line = |args: &[&str]| command_line(args.iter().map(OsString::from).collect());
        assert_eq!(
            line(&["/usr/bin/kube-scheduler", "--config=x"]),
            ["/usr/bin/kube-scheduler", "kube-scheduler", "--config=x"]
        );
        assert_eq!(line(&["keelson", "up"]), ["keelson", "up"]);
        assert_eq!(line(&["kubeadm"]), ["kubeadm"]);
        assert_eq!(line(&[]), [""; 0]);
    }
}
