//! End-to-end tests: the built binary, real containerd, and the real kubectl and etcdctl.
//!
//! The flows run one after the other on one cluster, which has a name of its own and is purged at the end.
//! `cargo test -p keelson --features system-tests --test e2e [FILTER]...` runs those whose names contain a FILTER.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

mod apiserver_args;
mod apply;
mod autoscaling;
mod clientgo;
mod commands;
mod controllers;
mod credentials;
mod harness;
mod installers;
mod kubectl;
mod kubelet_config;
mod lifecycle;
mod limits;
mod node;
mod store;
mod suite;
mod unreadable;
mod volumes;
mod workloads;

use harness::Flow;

fn flows() -> Vec<Flow> {
    let mut all = lifecycle::first();
    // Early, while a restart of the cluster has few pods to bring back.
    all.extend(volumes::flows());
    all.extend(limits::flows());
    all.extend(store::flows());
    all.extend(unreadable::flows());
    all.extend(kubectl::flows());
    all.extend(apply::flows());
    all.extend(credentials::flows());
    all.extend(clientgo::flows());
    all.extend(autoscaling::flows());
    all.extend(node::flows());
    all.extend(installers::flows());
    all.extend(workloads::flows());
    all.extend(controllers::flows());
    all.extend(lifecycle::last());
    all
}

fn main() -> std::process::ExitCode {
    harness::run(flows())
}
