//! `keelson upgrade`: hands this machine, or all machines, over to this binary, or changes the Kubernetes version.

use super::NameArgs;
use crate::operations::upgrade;
use crate::state::layout::Layout;
use keelson_stdx::failure::Result;
use keelson_upstream::KubernetesVersion;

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
    /// Change the cluster's Kubernetes version, up or down, instead of its binary. Run it on a control-plane node
    #[arg(long, value_name = "VERSION", conflicts_with = "all")]
    kubernetes: Option<KubernetesVersion>,
    /// Leave this worker as it is, however old its version is. It can be repeated
    #[arg(long, value_name = "NAME", value_parser = crate::state::config::parsers::parse_name)]
    skip_node: Vec<String>,
}

impl UpgradeArgs {
    pub fn changes_only_this_machine(&self) -> bool {
        self.kubernetes.is_none() && !self.all
    }

    pub fn installs_binary(&self) -> bool {
        self.all
    }
}

pub fn run(args: &UpgradeArgs) -> Result<()> {
    let layout = Layout::new(&args.name.name)?;
    if let Some(version) = args.kubernetes {
        upgrade::kubernetes::change(&layout, version, args.check, &args.skip_node)
    } else if args.all {
        upgrade::all_machines(&layout, args.check, &args.skip_node)
    } else {
        upgrade::this_machine(&layout, args.check, &args.skip_node)
    }
}
