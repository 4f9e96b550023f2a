//! The Kubernetes API server: one generic registry for every kind over a [`keelson_storage::Storage`].
//!
//! It runs no controller, and no component bypasses it. Kinds, apply, storage, authentication, authorization and
//! admission are crates of their own, in the directories beside `src/`.
//!
//! | module | job |
//! |---|---|
//! | `endpoints` | parses requests, negotiates content, serves discovery and OpenAPI |
//! | `registry` | create, get, list, watch, update, patch and delete, for every kind |
//! | `cacher` | the watch cache |
//! | `catalogue`, `crd`, `aggregation` | the kinds served now: built in, custom, and of other servers |
//! | `streaming`, `resource_metrics` | logs, exec, attach, port-forward, proxy; usage of nodes and pods |
//! | `insight`, `trace` | what `keelson-insight` reads and records; spans |
//! | `flow_control` | decides when and on which thread a request runs: priority and fairness, and the mechanisms beside it |
//! | `audit`, `allocation`, `bootstrap` | the audit log; cluster IPs and node ports; a cluster's first objects |
//! | `test_group` | the saves, resets and faults of a test cluster |

// Proving that compiled CEL inside a persistent map is `Send` takes more steps than the default allows.
#![recursion_limit = "256"]

#[macro_use]
mod seeded;

pub mod aggregation;
pub mod audit;
pub mod bootstrap;
pub mod endpoints;
pub mod registry;
pub mod streaming;

mod allocation;
mod cacher;
mod catalogue;
mod connection;
mod crd;
mod flow_control;
mod insight;
mod options;
mod resource_metrics;
mod server;
mod service_resolver;
pub mod test_group;
pub mod tls;
mod trace;
mod write_spreading;
pub use keelson_webhooks::{EgressNetwork, EgressSelector};
pub use options::{Access, Console, Limits, Options};
pub use server::{Server, dry_run};

/// The header in which `/readyz?connections` gives the number of the server's connections. Workers spread by it.
pub const CONNECTIONS_HEADER: &str = "keelson-connections";
