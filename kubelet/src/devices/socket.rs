//! A gRPC server on a Unix socket.
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use keelson_client::transport::BoxError;
use keelson_net::http2::{IgnoreAuthority, ServerLimits};
use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt};
use std::path::Path;
use tokio::net::{UnixListener, UnixStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::service::Routes;

const CONNECTIONS_MAX: usize = 256;
const STREAMS_MAX: u32 = 200;

/// Serves on the socket `name` in a directory. Pods run without it too, so a failure is only logged.
pub fn start(directory: &Path, name: &str, routes: Routes, tasks: &TaskTracker, stop: &CancellationToken) {
    match bind(directory, name) {
        Ok(listener) => drop(tasks.spawn(serve(listener, routes, stop.clone()))),
        Err(error) => tracing::error!(directory = %directory.display(), %error, "open {name}"),
    }
}

/// Removes all sockets in `dir` first: that is how device plugins learn that they must register again.
fn bind(dir: &Path, name: &str) -> io::Result<UnixListener> {
    fs::DirBuilder::new().recursive(true).mode(0o750).create(dir)?;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_socket()
            && let Err(error) = fs::remove_file(entry.path())
        {
            tracing::warn!(socket = %entry.path().display(), %error, "remove an old socket");
        }
    }
    UnixListener::bind(dir.join(name))
}

/// Serves until `stop`, which also closes the connections.
async fn serve(listener: UnixListener, routes: Routes, stop: CancellationToken) {
    let handle = |(stream, _)| connection(stream, routes.clone());
    stop.run_until_cancelled(keelson_net::serve_bounded(
        CONNECTIONS_MAX,
        || listener.accept(),
        handle,
    ))
    .await;
}

async fn connection(stream: UnixStream, routes: Routes) -> Result<(), BoxError> {
    // Clients written in Go send the socket's path as the authority.
    let io = TokioIo::new(IgnoreAuthority::new(stream));
    let server = ServerLimits::for_requests(STREAMS_MAX).builder(TokioExecutor::new());
    Ok(server.serve_connection(io, TowerToHyperService::new(routes)).await?)
}
