//! `keelson import`: takes over a cluster of kubeadm or k3s.

use super::NameArgs;
use crate::operations::import;
use crate::state::config::CommandLine;
use crate::state::layout::Layout;
use keelson_print::println;
use keelson_stdx::failure::Result;
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct ImportArgs {
    /// An etcd snapshot, or the file server/db/state.db of k3s, with its state.db-wal beside it
    #[arg(value_parser = |text: &str| std::path::absolute(text))]
    file: PathBuf,
    /// Directory with the old cluster's CA and ServiceAccount key (default: server/tls of k3s above FILE, or else
    /// /etc/kubernetes/pki)
    #[arg(long, value_name = "DIR")]
    pki: Option<PathBuf>,
    /// Import the cluster and start it. Without this flag, the command only reports what would carry over
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    name: NameArgs,
    #[command(flatten)]
    settings: CommandLine,
}

pub fn run(args: &ImportArgs) -> Result<()> {
    let layout = Layout::new(&args.name.name)?;
    import::run(&layout, &args.file, args.pki.as_deref(), &args.settings, args.yes)?;
    if args.yes {
        println!(
            "cluster {:?} is up; `keelson token create` prints the line for the other machines",
            layout.name
        );
    } else {
        println!("\nNothing was changed. Stop the old cluster on this machine, then run this with --yes.");
    }
    Ok(())
}
