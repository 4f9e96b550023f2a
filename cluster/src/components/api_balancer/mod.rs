//! The API balancer: a TCP port on loopback that leads to an API server which works.
//!
//! A machine uses one server at a time, chosen by chance, and probes that one: once a second, or less often if the
//! server has many connections. It may then also move to one that has fewer. A machine that knows a single server probes
//! nothing. TLS passes through untouched.

//!
//! Invariant: connections are closed only when another server is ready to take their clients.

mod choose;
mod servers;
#[cfg(test)]
mod tests;

use choose::{Chosen, Https, Probe};
use keelson_client::{Client, Config};
use keelson_stdx::failure::Result;
use servers::Servers;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

/// How long a new connection is held while no server answers. Go's clients give a handshake ten seconds.
const HOLD_MAX: Duration = Duration::from_secs(9);
const RETRY: Duration = Duration::from_millis(100);
/// Further connections wait in the listener's backlog.
const CONNECTIONS_MAX: usize = 1024;

/// How the balancer finds API servers.
#[derive(Clone)]
pub struct Options {
    /// Where the list of servers is kept between starts.
    pub file: PathBuf,
    /// `HOST:PORT` of the server that the machine joined through.
    pub seed: String,
    /// The cluster's CA and an identity that may read EndpointSlice `default/kubernetes`. Its server is not used.
    pub credentials: Config,
}

/// The servers that are listed now, by the balancer's file.
pub fn listed(file: &std::path::Path) -> Vec<String> {
    Servers::load(file, "").listed
}

/// Forwards the connections of `listener` until `stop`. `client` is one of them, and follows the list of servers.
pub async fn run(listener: TcpListener, options: Options, client: Client, stop: CancellationToken) -> Result<()> {
    let servers = watch::Sender::new(Servers::load(&options.file, &options.seed));
    let probe = Https::new(options.credentials);
    tokio::select! {
        () = stop.cancelled() => {}
        () = servers::follow(client, &options.file, &options.seed, &servers, stop.clone()) => {}
        () = serve(listener, servers.subscribe(), &probe) => {}
    }
    Ok(())
}

async fn serve(listener: TcpListener, servers: watch::Receiver<Servers>, probe: &dyn Probe) {
    let (chosen, refused) = (watch::Sender::new(None), Arc::new(Notify::new()));
    let handle = |(client, _)| forward(client, chosen.subscribe(), refused.clone());
    let accept = keelson_net::serve_bounded(CONNECTIONS_MAX, || listener.accept(), handle);
    tokio::select! {
        () = accept => {}
        () = choose::run(servers, probe, &chosen, &refused) => {}
    }
}

async fn forward(mut client: TcpStream, chosen: watch::Receiver<Option<Chosen>>, refused: Arc<Notify>) {
    let Ok(Some((mut server, abandoned))) = tokio::time::timeout(HOLD_MAX, connect(chosen, &refused)).await else {
        tracing::warn!("no API server answers");
        return;
    };
    let copy = async {
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        // Without this a connection that its client closed would wait for a vanished server for ever.
        nix::sys::socket::setsockopt(&server, nix::sys::socket::sockopt::KeepAlive, &true)?;
        tokio::io::copy_bidirectional(&mut client, &mut server).await
    };
    if let Some(Err(error)) = abandoned.run_until_cancelled(copy).await {
        tracing::debug!(%error, "forward a connection to the API");
    }
}

/// Tries until the chosen server accepts. `None` when the balancer has stopped.
async fn connect(
    mut chosen: watch::Receiver<Option<Chosen>>,
    refused: &Notify,
) -> Option<(TcpStream, CancellationToken)> {
    loop {
        let Chosen { server, abandoned } = chosen.wait_for(Option::is_some).await.ok()?.clone()?;
        match abandoned.run_until_cancelled(TcpStream::connect(&server)).await {
            Some(Ok(stream)) => return Some((stream, abandoned)),
            Some(Err(error)) => {
                tracing::debug!(%error, server, "connect to the API server");
                refused.notify_one();
                tokio::time::sleep(RETRY).await;
            }
            None => {}
        }
    }
}
