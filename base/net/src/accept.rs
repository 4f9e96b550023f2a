//! The accept loop, for listeners of any kind.

use std::io::{self, ErrorKind};
use std::time::Duration;
use tokio::task::JoinSet;

/// The pause after a failed accept. The usual cause is that the process has no descriptor left.
const RETRY: Duration = Duration::from_millis(50);

/// Calls `attempt` until it returns a connection. No error ends a server.
pub async fn accept<T, F: Future<Output = io::Result<T>>>(attempt: impl Fn() -> F) -> T {
    loop {
        match attempt().await {
            Ok(connection) => return connection,
            // The client has left already.
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::ConnectionAborted | ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset
                ) => {}
            Err(error) => {
                tracing::warn!(%error, "accept a connection");
                tokio::time::sleep(RETRY).await;
            }
        }
    }
}

/// Serves trusted clients, each in a task. Beyond `connections_max` they wait. Dropping the future ends the tasks.
pub async fn serve_bounded<T, A, F>(connections_max: usize, attempt: impl Fn() -> A, handle: impl Fn(T) -> F)
where
    A: Future<Output = io::Result<T>>,
    F: Future<Output: Send> + Send + 'static,
{
    let mut tasks = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = tasks.join_next() => {}
            connection = accept(&attempt), if tasks.len() < connections_max => drop(tasks.spawn(handle(connection))),
        }
    }
}
