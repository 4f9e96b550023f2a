//! `keelson leave`: removes this machine from its cluster.

use super::NameArgs;
use crate::operations::leave::{self, Drain};
use crate::state::data::delete;
use crate::state::layout::Layout;
use keelson_print::println;
use keelson_stdx::duration;
use keelson_stdx::failure::Result;
use std::time::Duration;

#[derive(clap::Args)]
pub struct LeaveArgs {
    #[command(flatten)]
    name: NameArgs,
    /// How long to wait for the pods to be evicted
    #[arg(long, default_value = "5m", value_parser = duration::parse)]
    timeout: Duration,
    /// Skip the drain, and leave even if the cluster is unreachable
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    volumes: delete::VolumesFlag,
}

pub fn run(args: &LeaveArgs) -> Result<()> {
    let drain = if args.force {
        Drain::Skip
    } else {
        Drain::Within(args.timeout)
    };
    let node_name = leave::run(&Layout::new(&args.name.name)?, drain, &args.volumes)?;
    println!("node {node_name:?} has left the cluster");
    Ok(())
}
