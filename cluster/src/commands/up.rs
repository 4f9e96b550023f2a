//! `keelson up` and `keelson restart`: run the machine with the given settings, and return when its node is Ready.

use super::NameArgs;
use crate::components::process::{self, Start};
use crate::host::lock::{self, CommandLock};
use crate::host::{control, handover, images, preflight, previous_binary, start_request, systemd, watchdog};
use crate::operations::up::{self, Applied};
use crate::operations::{backup, down, join, upgrade};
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
        print_next(layout);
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

fn print_next(layout: &Layout) {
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
    println!("  kubectl{context} expose deployment web --type=NodePort --port=80 --target-port=8080");
    println!("  keelson console{context}");

    if preflight::find("kubectl").is_none() {
        println!();
        println!("kubectl is missing from this machine: https://kubernetes.io/docs/tasks/tools/ (1.32 to 1.36)");
    }
}
