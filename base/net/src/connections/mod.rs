//! The accept loop's one step, and the limit on a server's connections.
//!
//! Invariant: a new connection is always accepted. A full server closes a connection of whoever holds the most, so
//! holding connections keeps nobody else out. `table` chooses which.

mod table;

use crate::http::Activity;
use parking_lot::Mutex;
use std::io::ErrorKind::{ConnectionAborted, ConnectionReset};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use table::{Owner, Table};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

/// One server's connections take at most one in this many of the files that the process may open.
const OPEN_FILES_DIVISOR: u64 = 4;
/// The pause after a failed accept. The usual cause is that the process has no descriptor left.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// The open connections of one server. Clones share them.
#[derive(Clone)]
pub struct Connections(Arc<Mutex<Table>>);

impl Connections {
    /// Room for `connections_max`, or for fewer where the process may open few files.
    pub fn new(connections_max: usize) -> Self {
        let share = usize::try_from(crate::open_files::open_files() / OPEN_FILES_DIVISOR).unwrap_or(usize::MAX);
        Connections(Arc::new(Mutex::new(Table::new(connections_max.min(share)))))
    }

    /// How many connections there is room for.
    pub fn capacity(&self) -> usize {
        self.0.lock().capacity()
    }

    /// Waits for the next connection. Dropping the future loses none.
    pub async fn accept(&self, listener: &TcpListener) -> Accepted {
        if self.0.lock().is_full() {
            // The connection that made room for the last one closes its socket in a task of its own.
            tokio::task::yield_now().await;
        }
        loop {
            match listener.accept().await {
                Ok((stream, remote)) => {
                    let connection = self.admit(remote);
                    return Accepted { stream, connection };
                }
                Err(error) if matches!(error.kind(), ConnectionAborted | ConnectionReset) => {}
                Err(error) => {
                    tracing::warn!(%error, "accept a connection");
                    tokio::time::sleep(ACCEPT_RETRY).await;
                }
            }
        }
    }

    pub(crate) fn admit(&self, mut remote: SocketAddr) -> Arc<Connection> {
        remote.set_ip(remote.ip().to_canonical());
        let (evicted, activity) = (CancellationToken::new(), Arc::new(Activity::new()));
        let id = self.0.lock().insert(remote.ip(), evicted.clone(), activity.clone());
        Arc::new(Connection {
            table: self.0.clone(),
            id,
            remote,
            evicted,
            activity,
            is_identified: AtomicBool::new(false),
            has_large_head: AtomicBool::new(false),
        })
    }
}

/// A new connection.
pub struct Accepted {
    stream: TcpStream,
    connection: Arc<Connection>,
}

impl Accepted {
    /// Runs `serve` to its end. Returns `None` if the connection had to make room for another first.
    pub async fn run<F: Future>(self, serve: impl FnOnce(TcpStream, Arc<Connection>) -> F) -> Option<F::Output> {
        let _place = Place(self.connection.clone());
        let evicted = self.connection.evicted.clone();
        evicted.run_until_cancelled(serve(self.stream, self.connection)).await
    }
}

/// Frees the place when serving ends, though an upgraded stream may keep the [`Connection`] for longer.
struct Place(Arc<Connection>);

impl Drop for Place {
    fn drop(&mut self) {
        self.0.table.lock().remove(self.0.id);
    }
}

/// What a server knows of one connection.
pub struct Connection {
    table: Arc<Mutex<Table>>,
    id: u64,
    remote: SocketAddr,
    evicted: CancellationToken,
    pub(crate) activity: Arc<Activity>,
    /// These two spare each request the table's lock.
    is_identified: AtomicBool,
    has_large_head: AtomicBool,
}

impl Connection {
    /// The client's address.
    pub fn remote(&self) -> SocketAddr {
        self.remote
    }

    /// Whether a request of this connection was authenticated.
    pub fn is_identified(&self) -> bool {
        self.is_identified.load(Ordering::Relaxed)
    }

    /// Reports that a request was authenticated. From the first one on, the connection counts for that user and no
    /// longer for its address. An administrator's connection is never closed to make room.
    pub fn identify(&self, user: &str, is_administrator: bool) {
        if !self.is_identified.swap(true, Ordering::Relaxed) {
            let owner = match is_administrator {
                true => Owner::Administrator,
                false => Owner::User(user.into()),
            };
            self.table.lock().set_owner(self.id, owner);
        }
        if self.has_large_head.swap(false, Ordering::Relaxed) {
            self.table.lock().forget_large_head(self.id);
        }
    }

    /// Reports that the client is sending a large head, which the server has to keep before it knows who sends it.
    pub(crate) fn count_large_head(&self) {
        if !self.has_large_head.swap(true, Ordering::Relaxed) {
            self.table.lock().count_large_head(self.id);
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.table.lock().remove(self.id);
    }
}

#[cfg(test)]
mod tests;
