//! `keelson`: the one binary. Every component is a subcommand; `up` composes them all on one machine.
//!
//! What it is not: no component's logic lives here, only composition, the machine's set-up and its removal.
//! Invariants: a failed first `up` leaves nothing behind; no later start, restart or failure touches a container or
//! deletes data (see [`data`]); `down` leaves nothing in the kernel.

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

mod addons;
mod approver;
mod backup;
mod balancer;
mod cgroups;
mod cli;
mod component;
mod components;
mod containerd;
mod control;
mod data;
mod down;
mod explain;
mod fail;
mod images;
mod join;
mod kubeconfig;
mod layout;
mod listeners;
mod local_volumes;
mod lock;
mod logs;
mod masters;
mod memory;
mod network;
mod node_credentials;
mod pki;
mod pods;
mod preflight;
mod requests;
mod standard_paths;
mod state;
mod status;
mod supervisor;
mod switch;
mod systemd;
mod up;
mod upgrade;

use keelson_print::eprintln;
use std::process::ExitCode;

fn main() -> ExitCode {
    #[cfg(feature = "seeded-bugs")]
    keelson_bugs::planted();
    keelson_net::raise_open_files();
    preflight::complete_path();
    let code = cli::datastore().unwrap_or_else(|| match cli::run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("{}keelson: {e}", logs::journal_priority("ERROR"));
            e.exit_code()
        }
    });
    if keelson_print::lost_output() {
        ExitCode::FAILURE
    } else {
        code
    }
}
