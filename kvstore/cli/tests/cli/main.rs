//! The datastore as a program: its flags, its start, TLS files and tools.
#![allow(clippy::unwrap_used)]

mod connections;
mod program;
mod refusals;
mod start;
mod tls;
mod tools;
