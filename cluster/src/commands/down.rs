//! `keelson down`: stops the cluster on this machine, and deletes it on request.

use super::NameArgs;
use crate::host::local_nodes::LocalCluster;
use crate::host::lock;
use crate::operations::down::{Pace, purge, stop};
use crate::operations::local_cluster;
use crate::state::State;
use crate::state::data::delete::PurgeFlag;
use crate::state::layout::Layout;
use keelson_print::println;
use keelson_stdx::failure::{Failure, Result};

#[derive(clap::Args)]
pub struct DownArgs {
    #[command(flatten)]
    name: NameArgs,
    #[command(flatten)]
    purge: PurgeFlag,
    /// Skip preStop hooks, and kill containers 2 seconds after SIGTERM
    #[arg(long)]
    now: bool,
}

pub fn run(args: &DownArgs) -> Result<()> {
    let layout = &Layout::new(&args.name.name)?;
    let name = &args.name.name;
    let pace = if args.now { Pace::Now } else { Pace::Graceful };
    if let Some(cluster) = LocalCluster::find(name) {
        return stop_local_cluster(&cluster, pace, &args.purge);
    }
    let _lock = lock::command(layout, "down")?;
    if !layout.data.exists() && !layout.run.exists() {
        return Err(Failure::new(format!("there is no cluster {name:?}")));
    }
    // A damaged state file must not keep anybody from stopping.
    let state = State::load_or_copy(layout);
    stop(layout, state.as_ref(), pace)?;
    let Some(asked) = args.purge.asked() else {
        if layout.removed_marker().exists() {
            println!("cluster {name:?} is down; {}", crate::operations::down::REMOVED);
        } else {
            print_data_is_kept(name);
        }
        return Ok(());
    };
    purge(layout, state.as_ref(), asked)?;
    match state.filter(|state| state.joined.is_some()) {
        Some(State { node_name, .. }) => println!(
            "cluster {name:?} is gone from this machine; if its Node is left, run `kubectl delete node {node_name}`"
        ),
        None => println!("cluster {name:?} is gone"),
    }
    Ok(())
}

fn stop_local_cluster(cluster: &LocalCluster, pace: Pace, purge: &PurgeFlag) -> Result<()> {
    let _lock = cluster.lock()?;
    local_cluster::stop(cluster, pace)?;
    match purge.asked() {
        Some(asked) => {
            local_cluster::purge(cluster, asked)?;
            println!("cluster {:?} is gone", cluster.name);
        }
        None => print_data_is_kept(&cluster.name),
    }
    Ok(())
}

fn print_data_is_kept(name: &str) {
    println!("cluster {name:?} is down; its data is kept: `keelson up --name {name}` brings it back");
}
