//! Clusters of several whole members in this process, over real ports, driven by gRPC stubs.
#![allow(clippy::unwrap_used)]

#[path = "../common/mod.rs"]
mod common;
mod corruption;
mod downgrade;
mod embedded;
mod etcds;
mod fixture;
mod leaders;
mod leases;
mod logged;
mod lost_log_end;
mod membership;
mod repair;
mod snapshots;
mod space;
mod starts;
