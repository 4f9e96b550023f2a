//! What objects consume of a ResourceQuota. The admission plugin charges by these rules and the controller recounts by
//! them, so the two cannot disagree.
//!
//! It is a set of pure functions: no I/O, no clock, nothing that a crash could leave.
//!
//! Entry points: a [`Footprint`] is what one object consumes, and a [`Quota`] selects and charges footprints. A
//! *resource* here is an API resource with its group (`pods`, `deployments.apps`), and a *name* is a key of `spec.hard`;
//! [`resource_of`] maps the one to the other.
mod amounts;
mod devices;
mod footprint;
mod names;
mod pod;
mod quota;
mod scope;
#[cfg(test)]
mod tests;

pub use amounts::Amounts;
pub use devices::{ClaimOwner, limits_extended_resource};
pub use footprint::Footprint;
pub use names::{CLAIMS, PODS, RESOURCE_CLAIMS, is_only_counted, resource_of};
pub use quota::{Quota, Request};
