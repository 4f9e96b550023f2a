//! `keelson test`, through the binary. None of it needs root.
#![allow(clippy::unwrap_used)]

mod envtest;
mod faults;
mod harness;
mod lifecycle;
mod outside;
mod resets;
mod rights;
mod simulation;
