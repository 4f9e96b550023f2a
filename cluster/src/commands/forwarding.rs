//! Runs a command that is about one machine in the nodes of a local cluster.

use super::{Command, ImagesCommand};
use crate::host::local_nodes::{LocalCluster, Node};
use crate::operations::local_cluster::{keelson_command, running_nodes};
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};

/// Where a command runs if its `--name` is that of a local cluster.
enum Destination {
    /// The command knows local clusters itself, or concerns no machine.
    ThisProcess,
    ControlPlaneNode,
    EveryNode,
    /// The command concerns real machines.
    Nowhere,
}

fn destination(command: &Command) -> Destination {
    use Command::*;
    match command {
        Upgrade(args) if args.changes_only_this_machine() => Destination::EveryNode,
        Upgrade(args) if args.installs_binary() => Destination::Nowhere,
        Images(args) if matches!(args.command, ImagesCommand::List) => Destination::EveryNode,
        Restart(_) | LogLevel { .. } => Destination::EveryNode,
        Backup(_) | Bundle(_) | Certificate(_) | Config(_) | Crictl(_) | Ctr(_) | Kubeconfig(_) | SecretsEncrypt(_)
        | Status(_) | Upgrade(_) => Destination::ControlPlaneNode,
        Convert(_) | Import(_) | Join(_) | Leave(_) | Reconnect(_) | Recover(_) | SystemdUnit(_) | Token(_) => {
            Destination::Nowhere
        }
        Completions { .. }
        | Console(_)
        | Down(_)
        | Explain(_)
        | Images(_)
        | Insight(_)
        | KubeApiserver(_)
        | KubeControllerManager(_)
        | KubeProxy(_)
        | KubeScheduler(_)
        | Kubectl(_)
        | Kubelet(_)
        | Kvstore { .. }
        | Logs(_)
        | Manual { .. }
        | Node(_)
        | Packages
        | PodNetwork(_)
        | Test(_)
        | Up(_)
        | Version { .. } => Destination::ThisProcess,
    }
}

/// Runs this process's command line where it belongs. Returns `None` if that is this process.
pub fn run(command: &Command, cluster_name: &str) -> Option<Result<()>> {
    let cluster = &LocalCluster::find(cluster_name)?;
    match destination(command) {
        Destination::ThisProcess => None,
        Destination::ControlPlaneNode => Some(run_in_control_plane_node(cluster)),
        Destination::EveryNode => Some(run_in_every_node(cluster)),
        Destination::Nowhere => Some(Err(Failure::new(format!(
            "this is for real machines, and {cluster_name:?} is a local cluster: `keelson node` changes its nodes, and \
             `keelson upgrade` alone upgrades them all"
        )))),
    }
}

fn run_in_control_plane_node(cluster: &LocalCluster) -> Result<()> {
    let mut command = keelson_command(cluster, Node::CONTROL_PLANE, std::env::args_os().skip(1))?;
    Err(keelson_process::program::become_tool(&mut command)).context(|| format!("enter {}", Node::CONTROL_PLANE))
}

fn run_in_every_node(cluster: &LocalCluster) -> Result<()> {
    let nodes = running_nodes(cluster)?;
    for node in &nodes {
        if nodes.len() > 1 {
            println!("{node}:");
        }
        let status = keelson_command(cluster, *node, std::env::args_os().skip(1))?.status();
        if !status.context(|| format!("enter {node}"))?.success() {
            return Err(Failure::new(format!("the command has failed on {node}")));
        }
    }
    Ok(())
}
