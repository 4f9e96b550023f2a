//! Creates, changes and stops a local cluster, by running the ordinary commands in its nodes.
//!
//! [`crate::host::local_nodes`] provides the nodes. `node-1` is the control-plane node, and the others are workers.

pub mod images;
mod record;
mod settings;
pub mod up;

use super::down::Pace;
use crate::host::kubeconfig::targets;
use crate::host::local_nodes::helper::{self, Task};
use crate::host::local_nodes::{LocalCluster, Node};
use crate::state::State;
use crate::state::data::delete::Asked;
use keelson_print::{eprintln, println};
use keelson_process::program::own_binary;
use keelson_stdx::failure::{Context, Failure, Result};
use std::ffi::{OsStr, OsString};
use std::process::Command;

/// Fails unless the cluster has been started.
pub fn require_up(cluster: &LocalCluster) -> Result<()> {
    if cluster.is_up() {
        return Ok(());
    }
    Err(Failure::new(format!(
        "cluster {0:?} is down: `keelson up --name {0}` starts it",
        cluster.name
    )))
}

/// Fails unless the node is on.
pub fn require_on(cluster: &LocalCluster, node: Node) -> Result<()> {
    require_up(cluster)?;
    if cluster.is_on(node) {
        return Ok(());
    }
    Err(Failure::new(format!(
        "{node} is off: `keelson node on {node} --name {}` starts it",
        cluster.name
    )))
}

/// Returns the nodes that are on, and prints the others.
pub fn running_nodes(cluster: &LocalCluster) -> Result<Vec<Node>> {
    require_on(cluster, Node::CONTROL_PLANE)?;
    let (running, off): (Vec<_>, Vec<_>) = cluster.nodes().into_iter().partition(|node| cluster.is_on(*node));
    off.iter()
        .for_each(|node| eprintln!("leaving out {node} while it is off"));
    Ok(running)
}

/// Returns the command that runs this binary in a node.
pub fn keelson_command(
    cluster: &LocalCluster,
    node: Node,
    arguments: impl IntoIterator<Item = OsString>,
) -> Result<Command> {
    require_on(cluster, node)?;
    let binary = own_binary()?.into_os_string();
    Task::Execute(node, [binary].into_iter().chain(arguments).collect()).command(cluster)
}

/// Returns the command that runs one of this binary's commands for the cluster, in a node.
fn subcommand(cluster: &LocalCluster, node: Node, name: &str, arguments: &[impl AsRef<OsStr>]) -> Result<Command> {
    let start = [name, "--name", &cluster.name].map(OsString::from);
    keelson_command(
        cluster,
        node,
        start.into_iter().chain(arguments.iter().map(OsString::from)),
    )
}

/// Runs a [`subcommand`], and returns what it has printed.
fn run(cluster: &LocalCluster, node: Node, name: &str, arguments: &[impl AsRef<OsStr>]) -> Result<String> {
    helper::output(&mut subcommand(cluster, node, name, arguments)?)
}

/// Does `work` for all these nodes at once, and returns the results or the first failure.
fn in_parallel<T: Send>(nodes: &[Node], work: impl Fn(Node) -> Result<T> + Sync) -> Result<Vec<T>> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = nodes
            .iter()
            .map(|node| scope.spawn(|| work(*node).context(|| node.to_string())))
            .collect();
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|_| Err(Failure::new("a thread panicked"))))
            .collect()
    })
}

/// Returns the state of a node, if it has been started once.
fn state_of(cluster: &LocalCluster, node: Node) -> Option<State> {
    State::load_or_copy(&cluster.layout(node).ok()?)
}

/// Stops the pods and the nodes, and keeps their data. The caller holds the cluster's lock.
pub fn stop(cluster: &LocalCluster, pace: Pace) -> Result<()> {
    let flags: &[&str] = if pace == Pace::Now { &["--now"] } else { &[] };
    let running = cluster.nodes().into_iter().filter(|node| cluster.is_on(*node));
    let (control_plane, workers): (Vec<_>, Vec<_>) = running.partition(|node| *node == Node::CONTROL_PLANE);
    if cluster.is_up() && pace == Pace::Graceful {
        println!("stopping containers (`keelson down --now` does not wait)");
    }
    // The hooks of the workers' pods may need the API.
    for nodes in [workers, control_plane] {
        if let Err(error) = in_parallel(&nodes, |node| run(cluster, node, "down", flags)) {
            println!("  killing what did not stop in order: {error}");
        }
    }
    cluster.kill()
}

/// Deletes a stopped cluster, with its contexts.
pub fn purge(cluster: &LocalCluster, _: Asked) -> Result<()> {
    delete(cluster)
}

fn delete(cluster: &LocalCluster) -> Result<()> {
    if let Some(state) = state_of(cluster, Node::CONTROL_PLANE) {
        for problem in targets::remove(&cluster.layout(Node::CONTROL_PLANE)?, &state) {
            eprintln!("keelson: {problem}");
        }
    }
    Task::Delete.run(cluster)
}
