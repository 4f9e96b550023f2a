//! The connections of a server that anybody can reach.
//!
//! Invariant: a new connection is always accepted. A full server closes a connection of whoever holds the most, so
//! holding connections keeps nobody else out. `table` chooses which.

mod table;

pub use table::host_prefix;

use crate::client::BoxError;
use crate::http::Activity;
use parking_lot::Mutex;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use table::{Owner, Table};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// One server's connections take at most one in this many of the files that the process may open.
const OPEN_FILES_DIVISOR: u64 = 4;

/// The open connections of one server. Clones share them.
#[derive(Clone)]
pub struct Connections(Arc<Mutex<Table>>);

impl Connections {
    /// Room for `connections_max`, or for fewer where the process may open few files.
    pub fn new(connections_max: usize) -> Self {
        let share = usize::try_from(crate::open_files::open_files() / OPEN_FILES_DIVISOR).unwrap_or(usize::MAX);
        Connections(Arc::new(Mutex::new(Table::new(connections_max.min(share)))))
    }

    /// Makes room for `connections_max`, or for as many as leave the rest of the process one share of its files. Only one
    /// server of a process may do that.
    pub fn set_capacity(&self, connections_max: usize) {
        let most = crate::open_files::open_files() / OPEN_FILES_DIVISOR * (OPEN_FILES_DIVISOR - 1);
        self.0
            .lock()
            .set_capacity(connections_max.min(most.try_into().unwrap_or(usize::MAX)));
    }

    /// How many connections are open.
    pub fn count(&self) -> usize {
        self.0.lock().count()
    }

    /// How many connections there is room for.
    pub fn capacity(&self) -> usize {
        self.0.lock().capacity()
    }

    /// Serves each connection in a task of `tasks`, which outlives this future.
    pub async fn serve_in<F, E>(
        &self,
        listener: &TcpListener,
        tasks: &TaskTracker,
        handle: impl Fn(TcpStream, Arc<Connection>) -> F,
    ) -> Infallible
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<BoxError>,
    {
        loop {
            if self.0.lock().is_full() {
                // The connection that made room for the last one closes its socket in a task of its own.
                tokio::task::yield_now().await;
            }
            let (stream, remote) = crate::accept(|| listener.accept()).await;
            let place = Place(self.admit(remote));
            let served = Box::pin(handle(stream, place.0.clone()));
            tasks.spawn(async move {
                let place = place;
                let outcome = tokio::select! {
                    biased;
                    () = crate::when_woken(place.0.evicted.cancelled()) => Ok(()),
                    outcome = served => outcome,
                };
                if let Err(error) = outcome {
                    let error: BoxError = error.into();
                    tracing::debug!(%remote, error, "a connection ended");
                }
            });
        }
    }

    /// Like [`Connections::serve_in`], but dropping the future ends the connections.
    pub async fn serve<F, E>(
        &self,
        listener: &TcpListener,
        handle: impl Fn(TcpStream, Arc<Connection>) -> F,
    ) -> Infallible
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<BoxError>,
    {
        let stop = CancellationToken::new();
        let _guard = stop.clone().drop_guard();
        let until_stop = |stream, connection| {
            let served = stop.clone().run_until_cancelled_owned(handle(stream, connection));
            async { served.await.unwrap_or(Ok(())) }
        };
        self.serve_in(listener, &TaskTracker::new(), until_stop).await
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
