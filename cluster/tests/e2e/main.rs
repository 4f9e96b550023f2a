//! End to end: the built binary, real containerd, real kubectl and etcdctl. Flows run in order on one cluster of a
//! name of its own; each is reported like a test, and whatever happens the cluster is purged at the end.
//!
//! `cargo test -p keelson --test e2e [FILTER]` runs the flows whose names contain FILTER (and `up` and `down`).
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
mod unreadable;
mod volumes;
mod workloads;

use harness::{Cluster, Flow};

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
    let filter = std::env::args().skip(1).find(|a| !a.starts_with('-'));
    harness::run(Cluster::new(), flows(), filter.as_deref())
}
