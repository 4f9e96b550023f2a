//! `keelson join`: makes this machine a node of a cluster, or repairs one that is.

use super::NameArgs;
use crate::operations::{join, up};
use crate::state::config::CommandLine;
use crate::state::layout::Layout;
use keelson_print::println;
use keelson_stdx::failure::Result;

#[derive(clap::Args)]
pub struct JoinArgs {
    /// Address of the API server on a control-plane node (default: --server)
    #[arg(value_name = "HOST:PORT")]
    address: Option<String>,
    /// Token from `keelson token create` (default: --token)
    #[arg(value_name = "TOKEN")]
    secret: Option<String>,
    #[command(flatten)]
    name: NameArgs,
    #[command(flatten)]
    settings: CommandLine,
}

/// Returns when this machine is a Ready node.
pub fn run(args: &JoinArgs) -> Result<()> {
    let layout = Layout::new(&args.name.name)?;
    let mut command_line = args.settings.clone();
    if let Some(address) = &args.address {
        command_line.set("server", address);
    }
    if let Some(secret) = &args.secret {
        command_line.set("token", secret);
    }
    let config = up::load_config(&layout, &command_line, false)?;
    if config.joins.is_some() {
        config.notes.iter().for_each(|line| println!("  {line}"));
        if args.address.is_none() {
            return join::when_ready(&layout, &config, join::Then::Start { without_systemd: false });
        }
    }
    join::now(&layout, &config)
}
