//! The store through its public functions, over RocksDB and in memory.
#![allow(clippy::unwrap_used)]

mod auth;
mod behaviour;
mod c_header;
mod cluster;
mod common;
mod dump;
mod guarded_put;
mod listing;
mod long;
mod model;
mod scrub;
mod snapshot;
mod value_cache;
mod write_queue;
