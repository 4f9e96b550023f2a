//! Changes the set of control-plane nodes: joining, leaving, repair and recovery.
//!
//! Each control-plane node writes its entry into the [`roster`], and the datastore's leader makes the members match it
//! (`components/control_plane/plan.rs` has the rules). A node's own [record](crate::state::control_plane) on disk holds
//! what it needs while there is no API.
//!
//! Invariants: the number of voters settles at 1, 3 or 5. No member is added while a singleton task runs without a
//! Lease. A node that learns of a recovery never serves its old data again. A single control-plane node that nobody has
//! tried to join has no peer port, no Lease and no timer.

pub mod join;
pub mod keys;
pub mod leave;
pub mod peers;
pub mod reconnect;
pub mod recover;
pub mod repair;
pub mod roster;

pub use keys::share;
pub use roster::label_node;

/// The label of control-plane nodes. A node cannot give it to itself.
pub const LABEL: &str = "node-role.kubernetes.io/control-plane";
