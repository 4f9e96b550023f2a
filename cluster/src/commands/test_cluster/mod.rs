//! `keelson test`: clusters for tests, which need neither root nor containers.

mod control;
mod lifecycle;

use crate::host::api::block_on;
use clap::{FromArgMatches, Subcommand};
use keelson_stdx::failure::Result;
use std::ffi::OsString;

#[derive(Subcommand)]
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

/// Returns the command of a valid `keelson test` line. Help and errors are left to the parser of all commands.
///
/// Building that parser takes a tenth of the time of a reset.
pub fn parse(arguments: &[OsString]) -> Option<Command> {
    let line = arguments.get(1..)?;
    if line.first()? != "test" {
        return None;
    }
    let parser = Command::augment_subcommands(clap::Command::new("test"));
    Command::from_arg_matches(&parser.try_get_matches_from(line).ok()?).ok()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_lines_bypass_the_parser_of_all_commands() {
        let parse = |line: &str| parse(&Vec::from_iter(line.split(' ').map(OsString::from)));
        assert!(matches!(parse("keelson test up --nodes=3"), Some(Command::Up(_))));
        for line in [
            "keelson",
            "keelson up",
            "keelson test",
            "keelson test up --help",
            "keelson test up --unknown",
        ] {
            assert!(parse(line).is_none(), "{line}");
        }
    }
}
