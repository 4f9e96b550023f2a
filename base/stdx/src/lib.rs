//! What the standard library lacks, and every component needs.
//!
//! It knows no runtime, no socket and no API object.

pub mod atomic;
mod backoff;

pub use backoff::Backoff;
