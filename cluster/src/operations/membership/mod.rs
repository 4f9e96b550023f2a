//! Several masters: who is a member of the datastore, who runs the singletons, joining, leaving and recovery.
//!
//! Each master writes its entry into the [`roster`], and the datastore's leader makes the members follow it by the
//! rules in [`plan`]. A master's own [`record`] on disk holds what it needs while there is no API.
//!
//! Invariants: the number of voters settles at 1, 3 or 5. No member is added while a singleton runs without a Lease.
//! A master that learns of a recovery never serves its old data again. A master that nobody has asked to join has no
//! peer port, no Lease and no timer.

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

/// The label of masters. A node cannot give it to itself.
pub const LABEL: &str = "node-role.kubernetes.io/control-plane";
