//! `keelson`: the one binary. Every component is a subcommand; `up` composes them all on one machine.
//!
//! The modules are layers, and each imports only those below it:
//! 1. [`commands`] parse the command line, call an operation, and print the result.
//! 2. [`components`] are the supervised tasks of the cluster's process.
//! 3. [`operations`] change a machine or a cluster: start, join, leave, upgrade, backup, rotation and membership.
//! 4. [`host`] deals with containerd, systemd, the kernel and the running process.
//! 5. [`state`] is the settings, the data directory and the keys.
//!
//! Invariants: a failed first `up` leaves nothing behind; no later start, restart or failure touches a container or
//! deletes data (see [`state::data`]); `down` leaves nothing in the kernel.

#[global_allocator]
static ALLOCATOR: keelson_allocator::Allocator = keelson_allocator::Allocator;

mod commands;
mod components;
mod host;
mod operations;
mod state;

use keelson_print::eprintln;
use std::process::ExitCode;

fn main() -> ExitCode {
    keelson_allocator::begin_with_small_pages();
    keelson_allocator::limit_system_arenas();
    #[cfg(feature = "seeded-bugs")]
    keelson_bugs::planted();
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    host::preflight::use_built_in_name_services();
    keelson_net::raise_open_files();
    host::preflight::complete_path();
    let run = || host::local_nodes::helper::run_own_task().unwrap_or_else(commands::run);
    let code = commands::datastore().unwrap_or_else(|| match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("{}keelson: {e}", keelson_process::logs::journal_priority("ERROR"));
            let is_service = std::env::var_os("INVOCATION_ID").is_some();
            if e.is_permanent() && is_service {
                host::systemd::EXIT_FOR_GOOD.into()
            } else {
                ExitCode::FAILURE
            }
        }
    });
    if keelson_print::lost_output() {
        ExitCode::FAILURE
    } else {
        code
    }
}
