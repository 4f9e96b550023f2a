//! Sockets, for all servers and clients.
//!
//! - [`accept`] is the one accept loop. [`Connections`] builds on it, and makes room for each new connection.
//! - [`ThreadPool`] spreads connections over threads.
//! - [`tls`] has the settings of TLS.
//! - [`http`] serves HTTP with limits on heads and on silence. [`client`] sends it.
//! - [`http2`] has the limits of HTTP/2.
//! - [`EverySecond`] keeps the verdict on a client certificate current.
//! - [`gather`] joins the frames of HTTP/2 into one write.
//! - [`ReadRounds`] reads quiet connections together, and [`time_grid`] lets their timers fire together.
//! - [`when_woken`] keeps what a connection rarely needs out of the way of its requests.
//!
//! It knows no service, no path and no user.

mod accept;
pub mod client;
mod connections;
mod every_second;
mod gather;
pub mod http;
pub mod http2;
mod open_files;
mod read_rounds;
mod thread_pool;
pub mod time_grid;
pub mod tls;
mod when_woken;

pub use accept::{accept, serve_bounded};
pub use connections::{Connection, Connections, host_prefix};
pub use every_second::{EverySecond, log_unauthenticated};
pub use gather::{Gather, Gathered, gather};
pub use open_files::raise_open_files;
pub use read_rounds::{DeferrableSocket, ReadRounds, ReadSwitch};
pub use thread_pool::{ThreadLoad, ThreadPool};
pub use when_woken::when_woken;
