//! `keelson node`: lists, adds, stops and enters the nodes of a local cluster.

use super::NameArgs;
use crate::host::local_nodes::helper::Task;
use crate::host::local_nodes::{LocalCluster, Node};
use crate::operations::local_cluster::{require_on, require_up, up};
use keelson_print::{eprintln, println};
use keelson_stdx::failure::{Context, Failure, Result};
use std::ffi::OsString;

#[derive(clap::Args)]
pub struct NodeArgs {
    #[command(flatten)]
    name: NameArgs,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// List the nodes, with their addresses and root directories
    List,
    /// Add a worker
    Add,
    /// Kill all processes of a node, as a power failure would. Its data is kept
    Off { node: Node },
    /// Start a node that is off, or reconnect one that is cut off
    On { node: Node },
    /// Drop all packets from and to a node. Its pods keep running
    Cut { node: Node },
    /// Run a command in a node, as its root user
    Exec {
        node: Node,
        /// The command and its arguments
        #[arg(last = true, required = true)]
        command: Vec<OsString>,
    },
}

pub fn run(args: &NodeArgs) -> Result<()> {
    let name = &args.name.name;
    let others: Vec<String> = LocalCluster::names()
        .into_iter()
        .filter(|other| other != name)
        .collect();
    if matches!(args.command, Command::List) && !others.is_empty() {
        eprintln!("your other local clusters, for --name: {}", others.join(", "));
    }
    let cluster = &LocalCluster::find(name).ok_or_else(|| {
        Failure::new(format!(
            "this user has no local cluster {name:?}: `keelson up --nodes 3` creates one. For simulated nodes, use `keelson test node`"
        ))
    })?;
    if let Command::Off { node } | Command::On { node } | Command::Cut { node } | Command::Exec { node, .. } =
        args.command
        && !cluster.nodes().contains(&node)
    {
        return Err(Failure::new(format!(
            "there is no {node}: `keelson node list` prints the nodes"
        )));
    }
    let _lock = match args.command {
        Command::List | Command::Exec { .. } => None,
        _ => Some(cluster.lock()?),
    };
    match args.command {
        Command::List => list(cluster),
        Command::Add => println!("{} is Ready", up::add_node(cluster)?),
        Command::Off { node } => {
            require_up(cluster)?;
            cluster.kill_node(node)?;
            println!("{node} is off");
        }
        Command::On { node } => {
            require_up(cluster)?;
            up::turn_on(cluster, node, &[])?;
            println!("{node} is on");
        }
        Command::Cut { node } => {
            require_on(cluster, node)?;
            Task::SetConnected(node, false).run(cluster)?;
            println!("{node} is cut off; `keelson node on {node}` reconnects it");
        }
        Command::Exec { node, ref command } => {
            require_on(cluster, node)?;
            let mut helper = Task::Execute(node, command.clone()).command(cluster)?;
            return Err(keelson_process::program::become_tool(&mut helper)).context(|| format!("enter {node}"));
        }
    }
    Ok(())
}

fn list(cluster: &LocalCluster) {
    println!("{:<9}{:<7}{:<13}DIRECTORY", "NAME", "STATE", "ADDRESS");
    for node in cluster.nodes() {
        let state = if cluster.is_cut_off(node) {
            "cut"
        } else if cluster.is_on(node) {
            "on"
        } else {
            "off"
        };
        println!(
            "{node:<9}{state:<7}{:<13}{}",
            node.address(),
            cluster.path_in(node, "/").display()
        );
    }
}
