//! The operations that change a machine or a cluster: starting, stopping, joining, leaving, upgrades, backups, key
//! rotation and the datastore's membership.
//!
//! Commands and components both call them. They take plain arguments, and print only their progress.

pub mod backup;
pub mod cluster_settings;
pub mod convert;
pub mod down;
pub mod helm;
pub mod import;
pub mod join;
pub mod leave;
pub mod local_cluster;
pub mod manifests;
pub mod membership;
pub mod node_credentials;
pub mod objects;
pub mod options;
pub mod rollout;
pub mod rotation;
pub mod test_cluster;
pub mod up;
pub mod upgrade;
