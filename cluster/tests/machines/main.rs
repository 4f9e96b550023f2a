//! Clusters of several machines, which `cluster/lab` creates as namespaces. The cases run one after the other.
//!
//! `cargo test -p keelson --test machines [FILTER]...` runs the cases whose names contain a FILTER.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

#[path = "../e2e/commands.rs"]
mod commands;
mod harness;
mod lab;
mod lab_script;

fn main() -> std::process::ExitCode {
    let mut cases = Vec::new();
    cases.extend(lab_script::cases());
    harness::run(cases)
}
