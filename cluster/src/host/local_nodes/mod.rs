//! Runs the nodes of a local cluster: several machines in namespaces of this one, with or without root.
//!
//! Each node has its own root directory, processes, network, host name and cgroups. The ordinary `keelson up` and
//! `keelson join` run in it, and take it for a machine. Three more processes belong to the cluster:
//! - The *router* holds the [`network`] between the nodes and, without root, their [`user_namespace`].
//! - The [`uplink`] carries connections from the nodes to other machines.
//! - The *forwarder* carries connections to the published [`ports`].
//!
//! No command changes its own namespaces. It starts a [`helper`] for that. This machine's network, mounts and kernel
//! settings stay as they are.

mod cgroups;
mod directory;
pub mod helper;
mod lifecycle;
mod network;
pub mod ports;
mod process;
pub mod requirements;
mod root_directory;
mod uplink;
mod user_namespace;

pub use directory::{LocalCluster, NODES_MAX, Node};
pub use root_directory::{check_reaches_machine, is_inside_node};
