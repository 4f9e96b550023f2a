//! `keelson up` and `keelson restart`: make the machine run with the given settings, and return when its node is Ready.
//!
//! The command checks all that it can, leaves a [`request`], and has the cluster's [`process`] started ([`launch`]) or
//! replaced. Neither touches a running container.

pub mod launch;
pub mod plan;

pub use launch::{Launch, start};

use super::{down, join};
use crate::commands::UpArgs;
use crate::host::kubeconfig::targets;
use crate::host::lock::{self, CommandLock};
use crate::host::progress::{Follower, Stage};
use crate::host::{control, images, preflight, requests, start_request};
use crate::state::State;
use crate::state::config::{Config, Given};
use crate::state::data::survey;
use crate::state::layout::Layout;
use keelson_print::println;
use keelson_stdx::failure::{Failure, Result};
use std::time::{Duration, Instant};

/// How long a start may take until the node must be Ready.
pub const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// `keelson up`, unless it is to be the cluster's process itself.
pub fn run(layout: &Layout, args: &UpArgs) -> Result<()> {
    let config = Config::load(layout, &args.settings, false)?;
    config.notes.iter().for_each(|line| println!("  {line}"));
    if config.joins.is_some() && args.restore.is_none() {
        return join::when_ready(
            layout,
            &config,
            join::Then::Start {
                without_systemd: args.no_systemd,
            },
        );
    }
    let lock = lock::command(layout, "up")?;
    if let Some(file) = &args.restore {
        crate::operations::backup::restore(layout, file, args.passphrase_file.as_deref(), &config)?;
    }
    apply(layout, args, &config, lock)
}

pub fn apply(layout: &Layout, args: &UpArgs, config: &Config, lock: CommandLock) -> Result<()> {
    let (began, name) = (Instant::now(), &layout.name);
    let known = survey::state(layout)?;
    let is_running = lock::holder(layout)?.is_some();
    if known.is_none() && is_running {
        return Err(Failure::new(format!(
            "{} is missing, but the cluster's process runs: mount its disk again, or end it with `keelson down`",
            layout.state_file().display()
        )));
    }
    if known.is_none() {
        preflight::machine()?;
        survey::check_new(layout)?;
    }
    let state = plan::state(known.as_ref(), config, args.foreground)?;
    if known.as_ref().is_some_and(|known| {
        (&known.node.node_label, &known.node.node_taint) != (&state.node.node_label, &state.node.node_taint)
    }) {
        println!(
            "  node-label and node-taint act only when a Node is created: use `kubectl label` and `kubectl taint` now"
        );
    }
    let mut lines = Follower::open(layout);
    let stage = lines.as_mut().and_then(Follower::last);
    let running = known.filter(|_| is_running);
    let is_unchanged = running
        .as_ref()
        .map(|known| plan::is_in_force(layout, known, &state))
        .transpose()?;
    match (is_unchanged, stage, lines) {
        (Some(true), Some(Stage::Step(_)), Some(lines)) => {
            println!("cluster {name:?} is being started already");
            drop(lock);
            launch::join_in(layout, lines)?;
        }
        (Some(true), Some(Stage::Ready) | None, _) => return report_running(layout, &state),
        _ => {
            let how = Launch {
                without_systemd: args.no_systemd,
                release: Some(lock),
            };
            put_in_force(layout, running.as_ref(), &state, how)?;
        }
    }
    targets::merge(layout, &state, !is_running)
        .iter()
        .for_each(|line| println!("  {line}"));
    println!(
        "cluster {name:?} is up: node {} after {:.1} s",
        state.outcome(),
        began.elapsed().as_secs_f64()
    );
    if state.console {
        println!(
            "the console is at https://{}{}",
            std::net::SocketAddr::new(state.node_ip(), state.api_port),
            keelson_console::PATH
        );
    }

    if state.is_master() && !is_running {
        print_next(layout);
    }
    Ok(())
}

fn report_running(layout: &Layout, state: &State) -> Result<()> {
    // Only the kubeconfigs to keep up to date can differ.
    state.save(layout)?;
    targets::merge(layout, state, false)
        .iter()
        .for_each(|line| println!("  {line}"));
    let (name, server) = (&layout.name, state.server());
    match control::ask(layout)? {
        Some(report) if report.ready => println!("cluster {name:?} is up already: {server} (node Ready)"),
        _ => println!("cluster {name:?} is up already: {server}, but not ready; see `keelson status --name {name}`"),
    }
    Ok(())
}

/// `keelson restart`.
pub fn restart(layout: &Layout) -> Result<()> {
    let (lock, began) = (lock::command(layout, "restart")?, Instant::now());
    let known = survey::existing(layout)?;
    let state = plan::state(Some(&known), &Config::load(layout, &Given::default(), false)?, true)?;
    let state = State {
        kubeconfig: known.kubeconfig.clone(),
        user_kubeconfig: known.user_kubeconfig.clone(),
        ..state
    };
    down::kill_if_hung(layout)?;
    let running = lock::holder(layout)?.map(|_| &known);
    let how = Launch {
        release: Some(lock),
        ..Launch::default()
    };
    put_in_force(layout, running, &state, how)?;
    let seconds = began.elapsed().as_secs_f64();
    println!(
        "cluster {:?} is restarted: node Ready after {seconds:.1} s",
        layout.name
    );
    Ok(())
}

/// Makes the machine run with `state`, for a command that holds the lock. A process that runs is ended first.
pub fn resume(layout: &Layout, state: &State) -> Result<()> {
    down::stop_process(layout)?;
    launch::start(layout, state, Launch::default())
}

/// Starts or replaces the process. `running` is the state of one that runs.
fn put_in_force(layout: &Layout, running: Option<&State>, state: &State, how: Launch) -> Result<()> {
    survey::check_files(layout, state)?;
    let (_, notes) = plan::settings(layout, state)?;
    state.check_ports(running)?;
    let has_been_ready = Follower::open(layout).and_then(|mut lines| lines.last()) == Some(Stage::Ready);
    let is_rebound = running.is_some_and(|known| known.bound_ip() != state.bound_ip());
    if let Some(ip) = state
        .bound_ip()
        .filter(|ip| is_rebound && !keelson_process::machine::has_address(*ip))
    {
        return Err(Failure::new(format!(
            "--bind-address {ip}: use an address of this machine"
        )));
    }
    // A socket that is handed over would keep the port from being bound to another address.
    let Some(known) = running.filter(|_| has_been_ready && !is_rebound) else {
        down::stop_process(layout)?;
        return launch::start(layout, state, how);
    };
    println!("replacing the cluster's process; containers keep running");
    notes.iter().for_each(|line| println!("  {line}"));
    // Going back helps only if the earlier settings are others, and worked.
    let may_go_back = known != state && control::ask(layout)?.is_some_and(|report| report.ready);
    start_request::write(layout, state)?;
    let outcome = requests::restart(layout, may_go_back, how.release);
    start_request::withdraw(layout).and(outcome)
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
