//! Services of type LoadBalancer on bare machines. A Service gets the nodes' addresses, or an address of its own from a
//! range, which one node announces on its link.
//!
//! What it is not: it forwards no packet. The proxy does that, for the addresses in a Service's status.
//!
//! Invariants: a port of the nodes and an address of the range belong to one Service, which keeps them; a port that a
//! machine needs is never given out; Services of another class are never written; Nodes and EndpointSlices are not
//! watched before the first LoadBalancer exists.
//!
//! Entry points: [`controller::run`] on one master, [`announcer::run`] and [`ports::publish`] on every node. All state
//! is in the Services' status. After a crash, the kernel removes an announced address within seconds.

pub mod announcer;
pub mod controller;
mod objects;
pub mod ports;

/// A running part of this crate. It is boxed so that it is compiled here and not with each caller.
pub type Task = std::pin::Pin<Box<dyn Future<Output = ()> + Send>>;
