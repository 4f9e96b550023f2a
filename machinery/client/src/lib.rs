//! The client of the Kubernetes API that every Keelson component uses.
//!
//! What it is: a transport-neutral client, informers with indexers, a rate-limited workqueue, leader
//! election and an event recorder. What it is not: a copy of the API's types (those are
//! `k8s-openapi`'s), or a way round the API: every byte goes through a [`Transport`].
//!
//! Invariants: an informer's handlers see a change only after its store holds it, in the order of the watch;
//! an object that cannot be read costs only itself, and is never taken for deleted;
//! a workqueue hands an item to one worker at a time; a leader's work runs only while its Lease is renewed;
//! no answer and no file of the user's makes the crate panic; what repeats has a bound and a backoff.
//!
//! Entry points: [`Client`], [`Api`], [`DynamicApi`], [`untyped`], [`await_condition`], [`Informer`],
//! [`InformerFactory`], [`WorkQueue`], [`leader::LeaderElection`], [`EventRecorder`], [`Kubeconfig`], [`Config`],
//! [`Health`], and [`reflector::Reflector`] for a store of one's own.
//!
//! A crash or a cancel leaves nothing but what the server has: copies and queues are rebuilt from a list, a
//! Lease that was not released expires, events that were not yet written are lost.

pub mod api;
pub mod client;
pub mod config;
pub mod dynamic;
mod endpoint;
pub mod error;
pub mod events;
#[cfg(test)]
mod fake;
pub mod health;
pub mod informer;
pub mod json;
#[cfg_attr(
    not(test),
    expect(dead_code, reason = "the compiler is to see it, and the tests call it")
)]
mod kinds;
mod kubeconfig;
pub mod leader;
mod lines;
mod metrics;
pub mod net;
pub mod node;
mod object_ext;
pub mod openings;
mod query;
pub mod reflector;
pub mod review;
pub mod transport;
pub mod untyped;
pub mod wait;
mod watch;
pub mod workqueue;

pub use api::{Api, DeleteParams, ListParams, Patch, PatchParams, Propagation, WatchEvent};
pub use client::Client;
pub use config::{Config, Connection};
pub use dynamic::{DynamicApi, DynamicObject, GroupVersionResource};
pub use error::{Error, Result};
pub use events::EventRecorder;
pub use health::Health;
pub use informer::{Event, Informer, InformerFactory, Store};
pub use kubeconfig::Kubeconfig;
pub use lines::Lines;
pub use object_ext::ObjectExt;
pub use transport::{Body, Transport};
pub use wait::await_condition;
pub use workqueue::WorkQueue;
