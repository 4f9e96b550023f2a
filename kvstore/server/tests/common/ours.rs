//! One member of ours in this process.

use keelson_kvstore::{Options, Server};
use std::path::Path;
use tempfile::TempDir;
use tonic::transport::Channel;

/// For a member that serves clients on a port of the kernel's choice.
pub fn options(dir: &Path) -> Options {
    // The binary does this too. A shell usually allows 1,024, and a process's first server derives all limits from that.
    keelson_net::raise_open_files();
    Options::new("default", dir).serve_at("127.0.0.1:0".parse().unwrap(), None)
}

/// A new member, and the folder that has to outlive it.
pub async fn start() -> (TempDir, Server) {
    start_with(|_| {}).await
}

pub async fn start_with(tune: impl FnOnce(&mut Options)) -> (TempDir, Server) {
    let dir = tempfile::tempdir().unwrap();
    let mut options = options(dir.path());
    tune(&mut options);
    (dir, Server::start(options).await.unwrap())
}

/// Why a member does not start.
pub async fn refusal(options: Options) -> String {
    Server::start(options).await.err().expect("it started").to_string()
}

pub fn url(server: &Server) -> String {
    format!("http://{}", server.client_addr().unwrap())
}

pub async fn connect(server: &Server) -> Channel {
    Channel::from_shared(url(server)).unwrap().connect().await.unwrap()
}
