//! `keelson convert`: prepares a cluster from the first release for more machines.

use super::NameArgs;
use crate::operations::convert::{convert, is_needed};
use crate::state::comma_separated;
use crate::state::layout::Layout;
use keelson_print::println;
use keelson_stdx::failure::Result;

#[derive(clap::Args)]
pub struct ConvertArgs {
    #[command(flatten)]
    name: NameArgs,
    /// Convert the cluster. Without this flag, the command only reports what it would do
    #[arg(long)]
    yes: bool,
}

pub fn run(args: &ConvertArgs) -> Result<()> {
    let layout = Layout::new(&args.name.name)?;
    let _lock = crate::host::lock::command(&layout, "convert")?;
    let mut state = crate::host::data_directory::existing(&layout)?;
    if !is_needed(&layout, &state) {
        println!("cluster {:?} needs no conversion", layout.name);
        return Ok(());
    }
    state.node_cidrs = state.cluster.first_node_cidrs();
    println!("To make room for other machines, the conversion");
    println!(
        "  - stops all containers and starts them again, with addresses in {}",
        comma_separated(&state.node_cidrs)
    );
    println!(
        "  - replaces Node {:?} with one that has the same labels, annotations and taints",
        state.node_name
    );
    println!("  - keeps all other objects, the images and the persistent volumes");
    if !args.yes {
        println!("Nothing was changed. Run it with --yes to convert.");
        return Ok(());
    }
    convert(&layout, &state)?;
    println!(
        "cluster {:?} is converted: `keelson token create` adds a machine",
        layout.name
    );
    Ok(())
}
