//! The scheduler: finds a node for each pod that has none, and binds it there.
//!
//! What it is: a queue of pods, a compact cache of the cluster, upstream's plugins behind upstream's extension points,
//! and an index that spares most decisions a visit to every node. What it is not: it never lists for a decision, and it
//! knows no kubelet or datastore.
//!
//! Invariants: one task owns queue, cache and index, and decides one pod at a time; a pod counts against its node from
//! the decision until its binding fails or the pod ends; a waiting pod is in exactly one part of the queue; the index
//! answers as an evaluation of every node would.
//!
//! Entry points: [`Options`] and [`run`]; [`offline`] decides without writing. A crash leaves at worst a pod unbound or
//! a preemption half done: the next start queues the pod again and honours its nomination.

mod cache;
mod config;
mod decide;
mod decode;
mod extender;
pub mod framework;
mod limits;
mod metrics;
pub mod offline;
mod options;
#[cfg(test)]
mod oracle;
mod plugins;
mod queue;
mod report;
mod request;
mod scheduler;
#[cfg(test)]
mod testing;
mod watch;

pub use config::ClientConnection;
pub use options::{Options, Resolved};

use config::Config;
use keelson_client::Client;
use keelson_client::leader::Leadership;
use std::pin::Pin;
use tokio_util::sync::CancellationToken;

/// The `spec.schedulerName` of a pod that names none.
pub const DEFAULT_SCHEDULER: &str = "default-scheduler";

/// Why the scheduler ended, or an offline evaluation failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("configuration: {0}")]
    Config(String),
    #[error("leader election lost")]
    LeadershipLost,
    #[error("invalid object: {0}")]
    Decode(#[from] serde_json::Error),
    #[error(transparent)]
    Api(#[from] keelson_client::Error),
    #[error("{0} ended unexpectedly")]
    Ended(&'static str),
}

/// Schedules until `stop`.
///
/// The future is boxed here, so that the scheduler is compiled with this crate and not with each that runs it.
#[inline(never)]
pub fn run(
    options: Options,
    client: Client,
    stop: CancellationToken,
) -> Pin<Box<dyn Future<Output = Result<(), Error>> + Send>> {
    Box::pin(elect(options, client, stop))
}

async fn elect(options: Options, client: Client, stop: CancellationToken) -> Result<(), Error> {
    let config = Config::load(options.config.as_deref(), &options.scheduler_name, &options.features)?;
    if !config.idle.is_empty() {
        tracing::warn!(
            settings = config.idle.join(", "),
            "the configuration has settings without effect here"
        );
    }
    let Some(election) = config.election.apply(options.leader_election.clone())? else {
        return scheduler::run(&config, &options, client, Leadership::unopposed(stop)).await;
    };
    let status = election.status_gauge(&options.metrics);
    let work = |leadership| async {
        let _leading = status.enter();
        if let Err(error) = scheduler::run(&config, &options, client.clone(), leadership).await {
            tracing::error!(%error, "the scheduler gives up its Lease");
        }
    };
    election
        .run(
            options.election_client.as_ref().unwrap_or(&client).clone(),
            stop.clone(),
            work,
        )
        .await;
    if stop.is_cancelled() {
        Ok(())
    } else {
        Err(Error::LeadershipLost)
    }
}
