//! The controllers: loops that compare what the API says should be with what it says is, and act.
//!
//! What it is: one manager that runs upstream's controllers, a module each, on shared informers.
//! What it is not: it holds no state of its own (all of it is in the API), reads no datastore, and knows
//! no sockets: every byte goes through [`keelson_client::Client`].
//!
//! Invariants: reconciles are level-triggered and idempotent; nothing is resynced on a clock, a timer
//! exists only where a deadline does, and in the autoscaler; the pure core of each controller takes objects
//! and gives back decisions, so that tests need no server.
//!
//! Entry points: [`Options`], [`run`], [`CONTROLLERS`]. A crash or a cancel leaves at worst objects created but not yet
//! counted in a status: the next start reads everything again and continues.

mod certificates;
mod clusterroleaggregation;
mod common;
mod cronjob;
mod daemonset;
mod deployment;
mod devicetainteviction;
mod disruption;
mod endpoints;
mod endpointslice;
mod endpointslicemirroring;
mod garbagecollector;
mod job;
mod manager;
mod namespace;
pub mod nodeapprover;
mod nodeipam;
mod nodelifecycle;
mod nodettl;
mod options;
mod podautoscaler;
mod podgc;
mod policystatus;
mod replicaset;
mod replicationcontroller;
mod resourceclaim;
mod resourcequota;
mod rootca;
mod serviceaccount;
mod servicecidr;
#[cfg(test)]
mod stale_cache_tests;
mod statefulset;
mod storagemigration;
mod storageversiongc;
mod table;
mod tainteviction;
#[cfg(test)]
mod timer_tests;
mod tokens;
mod ttlafterfinished;
mod volume;

pub use nodeipam::NodeRanges;
pub use nodelifecycle::NodeEviction;
pub use options::{Options, Signing, SigningFiles};
pub use podautoscaler::AutoscalerOptions;
pub use table::{CONTROLLERS, Controller};
pub use volume::local::{Claims, LOCAL_PROVISIONER, VolumeDirectories, local_class, provision_local_volumes};

use futures::future::BoxFuture;
use keelson_client::Client;
use tokio_util::sync::CancellationToken;

/// The manager's own identity, which the shared informers and the Lease use.
pub const MANAGER: &str = "kube-controller-manager";

/// What ends the controller manager before its stop token does.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("options: {0}")]
    Options(String),
    #[error("leader election lost")]
    LeadershipLost,
}

/// Runs the controllers until `stop`.
///
/// `client_for` gives the client that acts as ServiceAccount `kube-system/<name>`, by upstream's account of each
/// controller (`deployment-controller`, `generic-garbage-collector`, `node-controller`, …); it is also called with
/// `kube-controller-manager`, for the shared informers and the Lease.
pub async fn run(
    options: Options,
    client_for: impl Fn(&str) -> Client + Send + Sync,
    stop: CancellationToken,
) -> Result<(), Error> {
    manage(options, &client_for, stop).await
}

/// Boxed here, so that the controllers are compiled with this crate and not with each that runs them.
#[inline(never)]
fn manage<'a>(
    options: Options,
    client_for: &'a (dyn Fn(&str) -> Client + Send + Sync),
    stop: CancellationToken,
) -> BoxFuture<'a, Result<(), Error>> {
    Box::pin(manager::run(options, client_for, stop))
}
