//! Eviction of pods when the node runs out of a resource.
pub mod settings;
