//! `keelson kubectl`, `crictl` and `ctr`: the installed programs, pointed at this cluster.

use crate::host::kubeconfig::targets::usual_copy;
use crate::host::local_nodes::{LocalCluster, Node};
use crate::host::{containerd, preflight};
use crate::state::State;
use crate::state::layout::Layout;
use keelson_stdx::failure::{Failure, Result};
use std::ffi::OsString;
use std::process::Command;

#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub struct ToolArgs {
    /// Name of the cluster. This flag must come first
    #[arg(long, default_value = "keelson")]
    name: String,
    /// Arguments to pass to the tool
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<OsString>,
}

/// Becomes `program`. Returns only if that fails.
pub fn run(program: &str, args: &ToolArgs) -> Result<()> {
    let (layout, mut command) = (Layout::new(&args.name)?, Command::new(program));
    if preflight::find(program).is_none() {
        let source = match program {
            "kubectl" => "see https://kubernetes.io/docs/tasks/tools/",
            "crictl" => "it is in the package cri-tools; `keelson ctr` needs nothing more",
            _ => return Err(crate::host::packages::lack(program)),
        };
        return Err(Failure::new(format!("{program} is not installed: {source}")));
    }
    let socket = format!("unix://{}", crate::host::runtime::stored_socket(&layout).display());
    match program {
        "ctr" => command = containerd::ctr_command(&layout),
        "crictl" => {
            _ = command
                .env("CONTAINER_RUNTIME_ENDPOINT", &socket)
                .env("IMAGE_SERVICE_ENDPOINT", &socket)
        }
        _ if std::env::var_os("KUBECONFIG").is_some_and(|named| !named.is_empty()) => {}
        _ => {
            let layout = match LocalCluster::find(&layout.name) {
                Some(cluster) => cluster.layout(Node::CONTROL_PLANE)?,
                None => layout,
            };
            let own = State::load_or_copy(&layout).map(|state| state.own_kubeconfig(&layout));
            match own
                .into_iter()
                .chain([usual_copy(&layout)])
                .find(|path| std::fs::File::open(path).is_ok())
            {
                Some(path) => command.env("KUBECONFIG", path),
                // The user's current context may be another cluster's.
                None => command.args(["--context", &layout.name]),
            };
        }
    }
    Err(Failure::new(format!(
        "run {program}: {}",
        keelson_process::program::become_tool(command.args(&args.args))
    )))
}
