//! What the standard library lacks, and every component needs.
//!
//! It knows no runtime, no socket and no API object.

pub mod atomic;
mod backoff;
pub mod duration;
mod errors;
pub mod failure;
pub mod fair;
mod interner;
mod log_file;
pub mod log_level;
mod ready_batches;
pub mod secret;
pub mod service_manager;
mod sweep;
mod text;
mod watched;

pub use backoff::Backoff;
pub use errors::{error_chain, io_text};
pub use interner::Interner;
pub use log_file::{LogFile, Retention, Rotation};
pub use ready_batches::ready_batches;
pub use secret::Secret;
pub use sweep::sweep_before_growth;
pub use text::{decode_text, read_limited, read_text};
pub use watched::Watched;
