//! The Kubernetes versions that Keelson speaks, and their feature gates.
//!
//! The build joins `facts/`, which `upstream/follow` extracts from upstream's modules, with `status/`, which says what
//! Keelson has of each. It does no I/O and has no global state: every component gets its [`Features`] in its options.

pub mod facts;
mod features;
mod gate;
mod version;

pub use features::{Features, GateError};
pub use gate::{Gate, Support};
pub use version::{KubernetesVersion, UnknownVersion};
