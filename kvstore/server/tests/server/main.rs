//! One member or a few in this process, over real ports, alone and beside a real etcd.
//!
//! `cluster` and `ports` are programs of their own: one takes the log of its process, the other measures its memory.
#![allow(clippy::unwrap_used)]

mod auth;
mod auth_beside_etcd;
mod auth_calls;
mod auth_cluster;
mod beside;
mod beside_etcd;
mod certificates;
#[path = "../common/mod.rs"]
mod common;
mod damage_reports;
mod damaged_files;
mod frames;
mod gateway_beside_etcd;
mod hashes;
mod keys;
mod member;
mod metrics;
mod plain;
mod reflection;
mod repair;
mod restore;
mod scattered_lists;
mod script;
mod snapshots;
mod turns_beside_etcd;
