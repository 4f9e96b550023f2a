//! `keelson recover`: makes a surviving control-plane node the only one.

use crate::operations::membership::recover;
use crate::state::layout::Layout;
use keelson_print::println;
use keelson_stdx::failure::Result;

#[derive(clap::Args)]
pub struct RecoverArgs {
    #[command(flatten)]
    name: crate::commands::NameArgs,
    /// Recover the cluster. Without this flag, the command only reports what it would do
    #[arg(long)]
    yes: bool,
}

pub fn run(args: &RecoverArgs) -> Result<()> {
    let layout = Layout::new(&args.name.name)?;
    recover::run(&layout, args.yes)?;
    println!(
        "cluster {:?} is recovered; `kubectl delete node NAME` removes a master that is lost for good",
        layout.name
    );
    Ok(())
}
