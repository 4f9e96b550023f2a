//! `keelson up` and `keelson restart`: run the machine with the given settings, and return when its node is Ready.

use super::NameArgs;
use crate::components::process::{self, Start};
use crate::host::local_nodes::ports::PublishedPort;
use crate::host::local_nodes::{self, LocalCluster, NODES_MAX};
use crate::host::lock::{self, CommandLock};
use crate::host::{control, handover, images, preflight, previous_binary, start_request, systemd, watchdog};
use crate::operations::up::{self, Applied};
use crate::operations::{backup, down, join, local_cluster, upgrade};
use crate::state::config::{CommandLine, Config};
use crate::state::layout::Layout;
use crate::state::version;
use clap::Args;
use keelson_print::{eprintln, println};
use keelson_stdx::failure::{Failure, Result};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Instant;

#[derive(Args)]
pub struct UpArgs {
    #[command(flatten)]
    pub name: NameArgs,
    /// Start a local cluster of this many nodes, each in namespaces of its own on this machine. Without root, every
    /// cluster is a local one
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u8).range(1..=i64::from(NODES_MAX)))]
    pub nodes: Option<u8>,
    /// Forward a port of this machine to a port of a local cluster's first node, as [IP:]PORT:NODE_PORT[/udp]. The
    /// default IP is 127.0.0.1. These ports replace the earlier ones, and later starts remember them
    #[arg(long, value_name = "PORTS", value_delimiter = ',', num_args = 0..=1)]
    pub publish: Option<Vec<PublishedPort>>,
    /// Stay in the foreground and log to standard error, as service managers expect
    #[arg(long)]
    pub foreground: bool,
    /// Start the cluster's process directly, even if the machine runs systemd. The cluster then does not start at boot
    #[arg(long)]
    pub no_systemd: bool,
    #[command(flatten)]
    pub settings: CommandLine,
    /// Restore before starting. On an empty or damaged machine, give a backup: a file, s3:NAME or s3:latest. On a
    /// control-plane node that is down, you can also give a local snapshot
    #[arg(long, value_name = "FILE")]
    pub restore: Option<PathBuf>,
    /// File whose first line is the backup's passphrase (default: prompt at the terminal)
    #[arg(long, value_name = "FILE", requires = "restore")]
    pub passphrase_file: Option<PathBuf>,
    /// If the datastore's log has lost its end, continue without the lost writes. This is for a cluster with one
    /// control-plane node
    #[arg(long, conflicts_with_all = ["restore", "foreground"])]
    pub accept_log_loss: bool,
    /// Log only to the file. `up` passes this to the process that it starts
    #[arg(long, hide = true)]
    pub report: bool,
}

pub fn run(args: &UpArgs) -> Result<()> {
    let layout = &Layout::new(&args.name.name)?;
    crate::host::test_clusters::check_kubeconfig_is_for_user()?;
    if args.nodes.is_some()
        || args.publish.is_some()
        || !preflight::is_root()
        || LocalCluster::find(&layout.name).is_some()
    {
        return run_local_cluster(layout, args);
    }
    preflight::container_privileges()?;
    if args.foreground {
        return run_in_foreground(layout, args);
    }
    let config = up::load_config(layout, &args.settings, false)?;
    config.notes.iter().for_each(|line| println!("  {line}"));
    if config.joins.is_some() && args.restore.is_none() && !args.accept_log_loss {
        let without_systemd = args.no_systemd;
        join::when_ready(layout, &config, join::Then::Start { without_systemd })?;
        warn_if_unoptimized(layout);
        return Ok(());
    }
    if args.restore.is_none() {
        upgrade::replace_unoptimized(layout)?;
    }
    let lock = lock::command(layout, "up")?;
    if let Some(file) = &args.restore {
        backup::restore(layout, file, args.passphrase_file.as_deref(), &config)?;
    }
    if args.accept_log_loss {
        backup::accept_log_loss(layout)?;
    }
    apply(layout, args, &config, lock)?;
    warn_if_unoptimized(layout);
    Ok(())
}

fn run_local_cluster(layout: &Layout, args: &UpArgs) -> Result<()> {
    if args.foreground {
        return Err(Failure::new(
            "--foreground runs this machine's own node: it needs root, and does not apply to a local cluster",
        ));
    }
    if local_nodes::is_inside_node() {
        return Err(Failure::new(
            "this is a node of a local cluster: run the command outside it",
        ));
    }
    let began = Instant::now();
    let file_flag = |name, file: &Option<PathBuf>| Some(format!("--{name}={}", file.as_ref()?.display()));
    let recovery_flags = [
        file_flag("restore", &args.restore),
        file_flag("passphrase-file", &args.passphrase_file),
        args.accept_log_loss.then(|| "--accept-log-loss".to_owned()),
    ];
    let request = local_cluster::up::Request {
        nodes: args.nodes,
        ports: args.publish.clone(),
        settings: args.settings.clone(),
        recovery_flags: recovery_flags.into_iter().flatten().collect(),
    };
    let cluster = LocalCluster::new(&layout.name)?;
    let started = local_cluster::up::apply(&cluster, &request)?;

    let nodes = match cluster.nodes().len() {
        1 => "1 node".to_owned(),
        count => format!("{count} nodes"),
    };
    let server = started.state.server();
    println!(
        "local cluster {:?} is up after {:.1} s: {server}, {nodes}",
        cluster.name,
        began.elapsed().as_secs_f64()
    );
    for port in started.ports {
        println!("published: {port}");
    }
    if started.state.console {
        println!("the console is at {server}{}", keelson_console::PATH);
    }
    if started.is_new {
        print_next(layout, true);
    }
    if !version::is_optimized() {
        eprintln!("{}", version::UNOPTIMIZED);
    }
    Ok(())
}

/// Warns if the cluster's process, which may be another binary than this one, is unoptimized.
fn warn_if_unoptimized(layout: &Layout) {
    let running = control::ask(layout).ok().flatten();
    if !running.map_or_else(version::is_optimized, |report| report.optimized) {
        eprintln!("{}", version::UNOPTIMIZED);
    }
}

/// Becomes the cluster's process, unless one is running.
fn run_in_foreground(layout: &Layout, args: &UpArgs) -> Result<()> {
    preflight::root()?;
    handover::receive()?;
    if watchdog::is_watchdog() {
        let Some(lock) = watchdog::wait_for_crash(layout)? else {
            return Ok(());
        };
        previous_binary::revert_failed_upgrade(layout, &[(handover::RESTARTED, "1")]);
        return process::run(layout, Start::AfterCrash(lock), args.report);
    }
    if !handover::in_progress() && !handover::has_restarted() {
        previous_binary::revert_failed_upgrade(layout, &[]);
    }
    if args.restore.is_some() && !args.report {
        return Err(Failure::new(
            "--restore does not go with --foreground: a service would restore at every start",
        ));
    }
    if let Some(state) = start_request::take(layout)? {
        return process::run(layout, Start::Requested(Box::new(state)), args.report);
    }
    if handover::has_restarted() {
        return process::run(layout, Start::Restarted, args.report);
    }
    let config = up::load_config(layout, &args.settings, true)?;
    if config.joins.is_some() {
        join::when_ready(layout, &config, join::Then::Return)?;
    }
    let lock = lock::command(layout, "up")?;
    if lock::holder(layout)?.is_some() && !systemd::is_service() {
        return apply(layout, args, &config, lock);
    }
    // A service takes the place of a process that was started by hand.
    down::end_process(layout)?;
    process::run(layout, Start::Direct(Box::new(config), lock), args.report)
}

fn apply(layout: &Layout, args: &UpArgs, config: &Config, lock: CommandLock) -> Result<()> {
    let began = Instant::now();
    let name = &layout.name;
    let (state, applied) = up::apply(layout, config, args.foreground, args.no_systemd, lock)?;
    // The command outside the node reports on the whole cluster.
    if local_nodes::is_inside_node()
        && (!matches!(applied, Applied::Unchanged) || control::ask(layout)?.is_some_and(|report| report.ready))
    {
        return Ok(());
    }
    if matches!(applied, Applied::Unchanged) {
        let server = state.server();
        match control::ask(layout)? {
            Some(report) if report.ready => println!("cluster {name:?} is up already: {server} (node Ready)"),
            _ => {
                println!("cluster {name:?} is up already: {server}, but not ready; see `keelson status --name {name}`")
            }
        }
        return Ok(());
    }
    let seconds = began.elapsed().as_secs_f64();
    println!("cluster {name:?} is up: node {} after {seconds:.1} s", state.outcome());
    if state.console {
        let address = SocketAddr::new(state.node_ip(), state.api_port);
        println!("the console is at https://{address}{}", keelson_console::PATH);
    }
    if state.is_master() && matches!(applied, Applied::Started) {
        print_next(layout, false);
    }
    Ok(())
}

/// Runs `keelson restart`.
pub fn restart(layout: &Layout) -> Result<()> {
    let lock = lock::command(layout, "restart")?;
    let began = Instant::now();
    up::restart(layout, lock)?;
    let seconds = began.elapsed().as_secs_f64();
    println!(
        "cluster {:?} is restarted: node Ready after {seconds:.1} s",
        layout.name
    );
    Ok(())
}

fn print_next(layout: &Layout, is_local: bool) {
    let context = if layout.name == "keelson" {
        String::new()
    } else {
        format!(" --context {}", layout.name)
    };
    println!();
    println!("Try next:");
    println!("  kubectl{context} get nodes");
    println!(
        "  kubectl{context} create deployment web --image={} --replicas=2 --port=8080",
        images::DEMO_IMAGES[0]
    );
    if is_local {
        println!("  kubectl{context} port-forward deployment/web 8000:8080");
    } else {
        println!("  kubectl{context} expose deployment web --type=NodePort --port=80 --target-port=8080");
    }
    println!("  keelson console{context}");

    if preflight::find("kubectl").is_none() {
        println!();
        println!("kubectl is missing from this machine: https://kubernetes.io/docs/tasks/tools/");
    }
}
