//! The Kubernetes API server: one generic registry for every kind over a [`storage::Storage`].
//!
//! What it is not: it runs no controller, and no component passes it by.
//!
//! Layout: `storage/` (trait, embedded store, etcd client, watch cache), `registry/` (the generic
//! create/get/list/watch/update/patch/delete), `kinds/` (per-kind strategy: prepare, validate, columns),
//! `auth/` (authentication, RBAC, tokens), `admission/`, `definitions/` (custom resources), `aggregation/` (APIs of
//! other servers), `bootstrap/` (the objects every cluster starts with), `endpoints/` (request parsing, content
//! negotiation, discovery, OpenAPI), `streaming/` (logs, exec, attach, port-forward, proxy), `resource_metrics/` (usage of
//! nodes and pods), `fairness/` (priority and fairness), `audit/`, `allocation/` (cluster IPs and node ports).
//! `heavy/` keeps costly requests off the shared threads, within the bounds of `limits`.
//! `objects` is how the server's own parts read and write stored objects.

// Proving that compiled CEL inside a persistent map is `Send` takes more steps than the default allows.
#![recursion_limit = "256"]

#[macro_use]
mod seeded;

pub mod admission;
pub mod aggregation;
pub mod audit;
pub mod auth;
pub mod bootstrap;
pub mod config_file;
mod conversion;
mod definitions;
pub mod endpoints;
pub mod kinds;
pub mod objects;
pub mod registry;
pub mod storage;
pub mod streaming;
pub mod webhook_client;

mod allocation;
mod connection;
mod expiring;
mod fairness;
mod heavy;
mod limits;
mod opaque;
mod options;
mod reload;
mod resource_metrics;
mod server;
pub mod tls;
mod webhooks;
pub use options::{Access, Limits, Options};
pub use server::Server;
