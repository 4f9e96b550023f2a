//! What the sockets of all servers need.
//!
//! - [`Connections`] accepts connections, and makes room for each new one.
//! - [`http`] limits request heads, and closes connections that stay silent.
//! - [`EverySecond`] keeps the verdict on a client certificate current.
//! - [`gather`] joins the frames of HTTP/2 into one write.
//!
//! What it is not: it knows no service, no path and no credential.

mod connections;
mod every_second;
mod gather;
pub mod http;
mod open_files;

pub use connections::{Accepted, Connection, Connections};
pub use every_second::EverySecond;
pub use gather::{Gather, Gathered, gather};
pub use open_files::raise_open_files;
