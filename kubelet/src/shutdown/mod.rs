//! Graceful node shutdown.
pub mod settings;
