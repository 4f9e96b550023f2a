//! A master's member of the datastore.

use super::control_plane::{member, tls};
use super::{Context, Master};
use crate::state::State;
use crate::state::layout::Layout;
use keelson_kvstore::{Kv, Options};
use keelson_stdx::failure::{Failure, Result};
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::sync::watch;

pub const NAME: &str = "kvstore";
/// RocksDB's block cache, bytes: small, since the API server's watch caches sit above it.
const STORE_CACHE_BYTES: usize = 8 << 20;
/// Twice etcd's. It also bounds the answer that confirms a read, and a master is busy with more than its datastore.
const HEARTBEAT: Duration = Duration::from_millis(200);
/// How long a stopping store waits for the API server to finish.
const USERS_TIMEOUT: Duration = Duration::from_secs(8);

/// The flags of `--etcd-arg`.
#[derive(clap::Args)]
pub struct Tuning {
    #[arg(long, value_parser = clap::value_parser!(u64).range(10..=10_000))]
    heartbeat_interval: Option<u64>,
    #[arg(long, value_parser = clap::value_parser!(u64).range(50..=50_000))]
    election_timeout: Option<u64>,
    #[arg(long, value_parser = crate::state::config::table::parse_quota)]
    pub quota_backend_bytes: Option<u64>,
    // The API server needs the defaults at least.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1_572_864..=32 << 20))]
    max_request_bytes: Option<u32>,
    #[arg(long, value_parser = clap::value_parser!(u16).range(128..))]
    max_txn_ops: Option<u16>,
}

impl Tuning {
    /// Reads a master's flags.
    pub fn new(state: &State) -> Result<Tuning> {
        crate::state::config::arguments::read("etcd-arg", &state.master.etcd_arg, "", &mut Vec::new())
    }
}

/// The member's options, but for its port.
pub fn options(layout: &Layout, state: &State) -> Result<Options> {
    let (mut options, tuning) = (Options::new(&state.node_name, layout.store()), Tuning::new(state)?);
    options.cache_bytes = STORE_CACHE_BYTES;
    let (raft, limits) = (&mut options.raft, &mut options.limits);
    raft.heartbeat = tuning.heartbeat_interval.map_or(HEARTBEAT, Duration::from_millis);
    raft.election = tuning.election_timeout.map_or(raft.election, Duration::from_millis);
    if raft.election < 5 * raft.heartbeat {
        return Err(Failure::new(
            "--etcd-arg: election-timeout must be at least 5 times heartbeat-interval",
        ));
    }
    limits.quota_bytes = super::datastore_quota::quota_bytes(layout, state);
    limits.request_bytes = tuning
        .max_request_bytes
        .map_or(limits.request_bytes, |bytes| bytes as usize);
    limits.txn_ops = tuning.max_txn_ops.map_or(limits.txn_ops, usize::from);
    Ok(options)
}

/// Returns the store, while it runs. At the stop it serves until the receiver and its clones are dropped.
pub fn start(ctx: &Context, master: &Master) -> watch::Receiver<Option<Kv>> {
    let (kv, kv_seen) = watch::channel(None);
    let (own, master) = (ctx.clone(), master.clone());
    ctx.supervisor.keep(NAME, move |stop| {
        let (ctx, master, kv) = (own.clone(), master.clone(), kv.clone());
        async move {
            let options = options(&ctx.layout, &ctx.state)?.serve_at(
                (Ipv4Addr::LOCALHOST, ctx.state.etcd_port).into(),
                Some(tls::server(&ctx)?),
            );

            let server = member::start(&ctx, &master, options).await?;
            kv.send_replace(Some(server.kv()));
            *master.kv.lock() = Some(server.kv());
            let outcome = tokio::select! {
                outcome = member::attend(&ctx, &master, &server, &stop) => outcome,
                never = super::datastore_quota::keep(&ctx, &master, &server) => match never {},
            };
            master.store.send_replace(None);
            if stop.is_cancelled() && tokio::time::timeout(USERS_TIMEOUT, kv.closed()).await.is_err() {
                tracing::warn!("the datastore stops before the API server");
            }
            kv.send_replace(None);
            server.shutdown().await;
            outcome
        }
    });
    kv_seen
}
