//! The flags that `--etcd-arg` accepts.

use crate::state::State;
use keelson_stdx::failure::Result;

/// The flags of `--etcd-arg`.
#[derive(clap::Args)]
pub struct EtcdArgs {
    #[arg(long, value_parser = clap::value_parser!(u64).range(10..=10_000))]
    pub heartbeat_interval: Option<u64>,
    #[arg(long, value_parser = clap::value_parser!(u64).range(50..=50_000))]
    pub election_timeout: Option<u64>,
    #[arg(long, value_parser = crate::state::config::parsers::parse_quota)]
    pub quota_backend_bytes: Option<u64>,
    // The API server needs at least the defaults.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1_572_864..=32 << 20))]
    pub max_request_bytes: Option<u32>,
    #[arg(long, value_parser = clap::value_parser!(u16).range(128..))]
    pub max_txn_ops: Option<u16>,
}

impl EtcdArgs {
    /// Parses this node's `--etcd-arg` flags.
    pub fn new(state: &State) -> Result<EtcdArgs> {
        crate::state::config::arguments::read("etcd-arg", &state.master.etcd_arg, "", &mut Vec::new())
    }
}
