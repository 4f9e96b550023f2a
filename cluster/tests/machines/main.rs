//! Clusters of several machines, which `cluster/lab` creates as namespaces. The cases run one after the other.
//!
//! `cargo test -p keelson --features system-tests --test machines [FILTER]...` runs the cases whose names contain a FILTER.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

mod backup;
#[path = "../certificates/mod.rs"]
mod certificates;
mod clients;
#[path = "../e2e/commands.rs"]
mod commands;
mod crowds;
mod damage;
mod data;
mod database;
mod dual_stack;
mod faulty_s3;
mod harness;
mod ingress;
mod insight;
mod join;
mod lab;
mod lab_script;
mod masters;
mod network;
mod policy;
mod released;
mod repair;
mod restarts;
mod scale;
mod scripts;
mod services;
mod settings;
mod starts;
#[path = "../e2e/suite.rs"]
mod suite;
mod tls;
mod trust;
mod tutorial;
mod upgrade;

fn main() -> std::process::ExitCode {
    let mut cases = Vec::new();
    cases.extend(backup::cases());
    cases.extend(faulty_s3::cases());
    cases.extend(upgrade::cases());
    cases.extend(crowds::cases());
    cases.extend(ingress::cases());
    cases.extend(insight::cases());
    cases.extend(dual_stack::cases());
    cases.extend(lab_script::cases());
    cases.extend(join::cases());
    cases.extend(network::cases());
    cases.extend(policy::cases());
    cases.extend(masters::cases());
    cases.extend(services::cases());
    cases.extend(tls::cases());
    cases.extend(clients::cases());
    cases.extend(trust::cases());
    cases.extend(tutorial::cases());
    cases.extend(data::cases());
    cases.extend(starts::cases());
    cases.extend(settings::cases());
    cases.extend(repair::cases());
    cases.extend(restarts::cases());
    cases.extend(damage::cases());
    cases.extend(released::cases());
    cases.extend(scale::cases());
    cases.extend(scripts::cases());
    harness::run(cases)
}
