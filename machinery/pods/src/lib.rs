//! The rules about pods that several components must agree on.
//!
//! It answers what a pod asks for ([`requests`], [`limits`], [`Qos`]), where it may run ([`taints`], [`affinity`]) and
//! what state it is in ([`status`]). It is a set of pure functions: no I/O, no clock, nothing that a crash could leave.
//!
//! Resources and QoS are read through [`PodView`], from a typed pod or from the JSON tree that the API server holds.
//! The pod must have the API's defaults: a missing request is not replaced by its limit here.
pub mod affinity;
pub mod declared_features;
pub mod device_resources;
pub mod device_taints;
pub mod ports;
mod qos;
mod resources;
pub mod slim;
pub mod status;
pub mod taints;
mod view;
pub mod volumes;

pub use qos::Qos;
pub use resources::{Amount, Options, ResourceList, is_pod_level_resource, limits, requests};
pub use view::{PodView, is_sidecar};
