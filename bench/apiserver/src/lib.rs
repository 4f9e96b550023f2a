//! What benchmarks against an API server share: the servers with their keys, a client that costs little, and its load.

pub mod client;
mod hpack;
pub mod load;
pub mod objects;
pub mod pki;
pub mod servers;
pub mod work;
