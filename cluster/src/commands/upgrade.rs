//! `keelson upgrade`: hands this machine, or all machines, over to this binary.

use super::NameArgs;
use crate::operations::upgrade;
use crate::state::layout::Layout;
use keelson_stdx::failure::Result;

#[derive(clap::Args)]
pub struct UpgradeArgs {
    #[command(flatten)]
    name: NameArgs,
    /// Only check whether the upgrade would be allowed
    #[arg(long)]
    check: bool,
    /// Install this binary on all machines, control-plane nodes first, and stop at the first failure. Run it on a
    /// control-plane node
    #[arg(long)]
    all: bool,
    /// Leave this worker as it is, however old its version is. It can be repeated
    #[arg(long, value_name = "NAME", value_parser = crate::state::config::parsers::parse_name)]
    skip_node: Vec<String>,
}

pub fn run(args: &UpgradeArgs) -> Result<()> {
    let layout = Layout::new(&args.name.name)?;
    if args.all {
        upgrade::all_machines(&layout, args.check, &args.skip_node)
    } else {
        upgrade::this_machine(&layout, args.check, &args.skip_node)
    }
}
