//! What the standard library lacks, and every component needs.
//!
//! It knows no runtime, no socket and no API object.

mod backoff;

pub use backoff::Backoff;
