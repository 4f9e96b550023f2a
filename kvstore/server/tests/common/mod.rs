//! What the test programs share. Each uses a part of it.
#![allow(dead_code)]

pub mod etcd;
pub mod files;
pub mod free;
pub mod ours;
pub mod requests;
