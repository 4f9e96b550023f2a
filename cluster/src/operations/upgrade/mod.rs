//! Makes the running process of a machine change to the binary that this command was started from.
//!
//! The command checks that it can start on the machine's data, and sends a [`Request`]. The process checks the
//! [`order`] of upgrades in the cluster, finishes the requests in flight, and replaces its binary through a
//! [handover](crate::host::handover). The new binary responds when it is ready. Different versions exchange these lines
//! of JSON, so fields may only be added.

pub mod build;
pub mod kubernetes;
pub mod order;

use super::rollout::Rollout;
use super::rollout::command::Action;
use crate::host::api::block_on;
use crate::host::requests::Response;
use crate::host::{control, lock, preflight, start_request, systemd};
use crate::state::layout::Layout;
use crate::state::{State, version};
use build::Build;
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};
use serde::{Deserialize, Serialize};
use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// The request to the running process to change to `program`.
#[derive(Serialize, Deserialize)]
pub struct Request {
    pub program: PathBuf,
    /// Whether to stop after the checks.
    pub check: bool,
    /// The workers whose versions do not hold up the upgrade.
    #[serde(default)]
    pub skipped_nodes: Vec<String>,
}

/// Returns the socket on which the running process accepts upgrades. Only root can enter its directory.
pub fn socket(layout: &Layout) -> PathBuf {
    layout.run.join("upgrade.sock")
}

/// Upgrades all machines, and returns when their nodes are Ready again. With `check_only`, nothing is changed.
pub fn all_machines(layout: &Layout, check_only: bool, skipped_nodes: &[String]) -> Result<()> {
    let mut rollout = Rollout::open(&layout.name)?;
    block_on(rollout.skip(skipped_nodes))?;
    let machines = block_on(rollout.machines(true))?;
    let state = &rollout.state;
    machines
        .foreign
        .iter()
        .for_each(|name| println!("node {name:?} runs another kubelet, and is left alone"));
    let build = Build::own(state.advertised().to_string())?;
    if check_only || !lock::holder(&rollout.layout)?.is_some_and(|pid| build.is_in(format!("/proc/{pid}/exe").as_ref()))
    {
        this_machine(layout, check_only, skipped_nodes)?;
    }
    let names = [&machines.masters[..], &machines.workers].concat();
    if check_only {
        println!("the order would be: {}", names.join(", "));
        return Ok(());
    }
    block_on(rollout.run(&machines, &Action::Upgrade(build), None, 1)).map_err(|error| {
        Failure::new(format!(
            "{error}. The machines after it are unchanged; the same command goes on from here"
        ))
    })?;
    let version = version::own()?;
    if rollout.skipped_nodes.is_empty() {
        println!("all {} machines run Keelson {version}", names.len());
    } else {
        let skipped = Vec::from_iter(rollout.skipped_nodes).join(", ");
        println!("all machines except {skipped} run Keelson {version}");
    }
    Ok(())
}

/// Upgrades this machine, and returns when its node is Ready again. With `check_only`, nothing is changed.
pub fn this_machine(layout: &Layout, check_only: bool, skipped_nodes: &[String]) -> Result<()> {
    if !skipped_nodes.is_empty() {
        block_on(Rollout::open(&layout.name)?.skip(skipped_nodes))?;
    }
    if let Some(previous) = hand_over(layout, check_only, skipped_nodes)? {
        println!(
            "It was started from {}: replace that file too, if a service starts it.",
            previous.display()
        );
    }
    Ok(())
}

/// Hands a ready cluster over to this binary, if this one is optimized and the cluster runs an unoptimized build of the
/// same version. Any other change of the binary is left to `keelson upgrade`.
pub fn replace_unoptimized(layout: &Layout) -> Result<()> {
    if !version::is_optimized() {
        return Ok(());
    }
    let running = control::ask(layout).ok().flatten();
    if !running.is_some_and(|report| report.ready && !report.optimized)
        || version::recorded(layout)? != Some(version::own()?)
    {
        return Ok(());
    }
    println!("replacing the unoptimized build; containers keep running");
    hand_over(layout, false, &[])?;
    systemd::Unit::follow_binary(layout)
}

/// Makes the running process change to this binary. Returns the path of the previous binary, if that is another path.
fn hand_over(layout: &Layout, check_only: bool, skipped_nodes: &[String]) -> Result<Option<PathBuf>> {
    let name = &layout.name;
    let version = version::own()?;
    let _lock = lock::command(layout, "upgrade")?;
    version::check_start(layout)?;
    let (Some(state), Some(pid)) = (State::load(layout)?, lock::holder(layout)?) else {
        return Err(Failure::new(format!(
            "cluster {name:?} is not up: `keelson up` starts it with this program"
        )));
    };
    preflight::machine(state.external_runtime().is_some())?;
    crate::state::data::survey::check_files(layout, &state)?;
    crate::operations::options::apiserver::options(layout, &state)?;
    let restart = format!("restart its service, or run `kill {pid}` and `keelson up`; containers keep running");
    if !control::ask(layout)?.is_some_and(|report| report.ready) {
        return Err(Failure::new(format!(
            "this machine is not ready (see `keelson status`); to change its program anyway, {restart}"
        )));
    }
    if !socket(layout).exists() {
        return Err(Failure::new(format!(
            "the running version is too old to hand over: {restart}"
        )));
    }

    let program = std::env::current_exe().context(|| "find this program's path")?;
    let running = std::fs::read_link(format!("/proc/{pid}/exe")).context(|| "find the running program")?;
    let request = Request {
        program,
        check: check_only,
        skipped_nodes: skipped_nodes.to_vec(),
    };
    let began = Instant::now();
    let response =
        send(&socket(layout), &request).context(|| "the cluster's process did not answer. If the new binary has crashed, the previous one returns (see `keelson status`)")?;
    match response.failure {
        Some(why) => return Err(Failure::new(why)),
        None if check_only => println!("this machine can be upgraded to Keelson {version}"),
        None => println!(
            "this machine runs Keelson {version}: node Ready after {:.1} s",
            began.elapsed().as_secs_f64()
        ),
    }
    // The kernel appends " (deleted)" to the path of a binary that was replaced.
    let is_same_path = running
        .to_string_lossy()
        .starts_with(&*request.program.to_string_lossy());
    Ok((!is_same_path).then_some(running))
}

fn send(socket: &Path, request: &Request) -> io::Result<Response> {
    let mut stream = UnixStream::connect(socket)?;
    // Allow time for the old binary to stop, the new one to fail, and the old one to start again.
    stream.set_read_timeout(Some(3 * start_request::READY_TIMEOUT))?;
    writeln!(stream, "{}", serde_json::to_string(request)?)?;
    crate::host::requests::read_response(&stream)
}
