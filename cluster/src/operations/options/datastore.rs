//! The options of a control-plane node's member of the datastore.

use crate::state::State;
use crate::state::config::etcd_args::EtcdArgs;
use crate::state::data::Disk;
use crate::state::layout::Layout;
use keelson_kvstore::{Options, Tuning};
use keelson_stdx::failure::{Failure, Result};
use std::time::Duration;

/// The size of RocksDB's block cache. It is small, because the API server's watch caches sit above it.
const STORE_CACHE_BYTES: usize = 8 << 20;

/// The default size of the value cache. It is small for the same reason, and holds what is read again and again.
const VALUE_CACHE_BYTES: usize = 1 << 20;

/// The heartbeat interval, which is twice etcd's. It also limits the response that confirms a read, and the node is
/// busy with more than its datastore.
const HEARTBEAT: Duration = Duration::from_millis(200);

/// The largest default quota, which is the most that etcd's manual advises. The API server holds all live objects in
/// memory.
const QUOTA_BYTES_MAX: u64 = 8 << 30;

/// Returns the quota: the setting, or else half of the disk, because a defragmentation writes the data a second time.
pub fn quota_bytes(layout: &Layout, state: &State) -> u64 {
    let disk = Disk::of(&layout.store())
        .map(|disk| disk.total_bytes / 2)
        .filter(|bytes| *bytes > 0);
    state
        .quota_bytes
        .or_else(|| {
            crate::state::config::etcd_args::EtcdArgs::new(state)
                .ok()?
                .quota_backend_bytes
                .filter(|bytes| *bytes > 0)
        })
        .unwrap_or(disk.unwrap_or(u64::MAX).min(QUOTA_BYTES_MAX))
}

/// Returns the member's options, except for its port.
pub fn options(layout: &Layout, state: &State) -> Result<Options> {
    let mut options = Options::new(&state.node_name, layout.store());
    let tuning = EtcdArgs::new(state)?;
    options.cache_bytes = STORE_CACHE_BYTES;
    let raft = &mut options.raft;
    let limits = &mut options.limits;
    raft.heartbeat = tuning.heartbeat_interval.map_or(HEARTBEAT, Duration::from_millis);
    raft.election = tuning.election_timeout.map_or(raft.election, Duration::from_millis);
    if raft.election < 5 * raft.heartbeat {
        return Err(Failure::new(
            "--etcd-arg: election-timeout must be at least 5 times heartbeat-interval",
        ));
    }
    limits.quota_bytes = quota_bytes(layout, state);
    limits.request_bytes = tuning
        .max_request_bytes
        .map_or(limits.request_bytes, |bytes| bytes as usize);
    limits.txn_ops = tuning.max_txn_ops.map_or(limits.txn_ops, usize::from);
    Ok(options)
}

/// Returns the member's threads and the size of its value cache.
pub fn tuning(state: &State) -> Result<Tuning> {
    let flags = EtcdArgs::new(state)?;
    let cache_bytes = flags
        .value_cache_bytes
        .and_then(keelson_kvstore_cli::value_cache_limit_bytes);
    let mut tuning = Tuning::default();
    tuning.value_cache_bytes = Some(cache_bytes.unwrap_or(VALUE_CACHE_BYTES));
    tuning.serving_threads = flags.serving_threads.map_or(0, usize::from);
    tuning.check().map_err(|error| Failure::new(error.to_string()))?;
    Ok(tuning)
}
