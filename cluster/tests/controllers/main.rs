//! The controllers and the scheduler against the real API server and datastore, with hollow nodes.
#![allow(clippy::unwrap_used)]
mod budgets;
mod cronjobs;
mod daemonsets;
mod flows;
mod jobs;
mod mirrored;
mod world;
