//! `keelson test`: clusters for tests, which need neither root nor containers.

mod control;
mod lifecycle;

use crate::host::api::block_on;
use keelson_stdx::failure::Result;

#[derive(clap::Subcommand)]
pub enum Command {
    /// Run a command against a new cluster with simulated nodes, and return its exit code
    Run(lifecycle::RunArgs),
    /// Start a cluster with simulated nodes in the background
    Up(lifecycle::UpArgs),
    /// List your test clusters
    List(lifecycle::ListArgs),
    /// Stop a test cluster. Its objects and saves are gone with it
    Down(lifecycle::DownArgs),
    /// Save all objects of a test cluster under a name
    Save(control::SaveArgs),
    /// Return a test cluster to a save. Watches keep running, and see ordinary events
    Reset(control::ResetArgs),
    /// Add, remove, switch off or switch on a simulated node
    Node(control::NodeArgs),
    /// Make the API server of a test cluster fail or delay requests
    Fault(control::FaultArgs),
    /// Run a command whose envtest suites start Keelson in place of etcd and kube-apiserver
    Envtest(lifecycle::EnvtestArgs),
}

pub fn run(command: Command) -> Result<()> {
    let exit_code = match command {
        Command::Run(args) => lifecycle::run(&args)?,
        Command::Up(args) => lifecycle::up(&args)?,
        Command::Envtest(args) => lifecycle::envtest(&args)?,
        Command::List(args) => return lifecycle::list(&args),
        Command::Down(args) => return lifecycle::down(&args),
        Command::Save(args) => return block_on(control::save(&args)),
        Command::Reset(args) => return block_on(control::reset(&args)),
        Command::Node(args) => return block_on(control::node(&args)),
        Command::Fault(args) => return block_on(control::fault(&args)),
    };
    if exit_code != 0 {
        std::process::exit(exit_code);
    }
    Ok(())
}
