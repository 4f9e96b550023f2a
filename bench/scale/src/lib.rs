//! A whole control plane under hollow nodes and the load of upstream's scalability test.
//!
//! What it is not: a kubelet. A hollow node has a worker's connection, identity, Lease, status and watches. For each pod
//! it requests a token, writes Events, and reports it as running in one write.
//!
//! Entry points: [`master::Master`], [`phases::run`], and [`watches::of_worker`].

mod connection;
mod copies;
mod hollow;
mod load;
pub mod master;
mod objects;
pub mod phases;
mod pod_requests;
pub mod report;
mod stock_lease;
mod stream;
pub mod watches;

/// Any failure ends a side's run, and is printed.
pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;
