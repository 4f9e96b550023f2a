//! The options of the components, derived from the settings and checked before anything starts.

pub mod apiserver;
pub mod kubelet;
