//! The node's HTTPS server: logs, exec, attach, port-forward, pods and figures, for those the API server lets.
//!
//! What it is not: it keeps no state of its own. Pods come from the agent's workers, containers from the runtime, and
//! the bytes of exec, attach and port-forward from the runtime's streaming server.
//!
//! Every request is authenticated and authorized before it is looked at. Upgraded streams are tasks of their own; they
//! end with either side, when nothing moves for [`streams::IDLE_TIMEOUT`], or at the agent's stop.
mod answer;
mod auth;
mod checkpoint;
mod configz;
mod container_logs;
mod metrics;
mod pod_logs;
mod query;
mod routes;
mod settings;
mod spdy;
mod streams;
mod summary;
mod system_logs;
mod target;
mod tls;

pub use settings::Serving;

use crate::agent::Agent;
use crate::pods::Pods;
use crate::{Error, Options, Result};
use auth::Auth;
use keelson_client::transport::BoxError;
use keelson_net::{Connection, Connections, EverySecond};
use keelson_stdx::fair::Pool;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::TaskTracker;

/// How long requests under way have to end after a stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Connections at once. A further one takes the place of one of whoever holds the most.
const CONNECTIONS_MAX: usize = 8192;
/// Upgraded streams at once. An API server has as many, and shares them out among namespaces.
const SESSIONS_MAX: usize = 4096;
/// Streams of one HTTP/2 connection.
const H2_STREAMS_MAX: u32 = 250;

/// The port, taken before the node is registered with it.
pub struct Listener {
    socket: TcpListener,
    local_addr: SocketAddr,
    tls: tls::Tls,
}

/// What every request can reach.
pub struct State {
    pub agent: Arc<Agent>,
    pub pods: Pods,
    pub auth: Auth,
    pub log_queries: pod_logs::Queries,
    /// Upgraded streams.
    pub sessions: Pool,
    pub tasks: TaskTracker,
}

/// Takes the port and reads the certificates.
pub fn bind(options: &Options) -> Result<Listener> {
    let tls = tls::Tls::new(options)?;
    let what = || format!("listen on {}", options.listen);
    let socket = (options.bind)(options.listen)
        .and_then(|socket| {
            socket
                .set_nonblocking(true)
                .and_then(|()| TcpListener::from_std(socket))
        })
        .map_err(Error::io(what()))?;
    let local_addr = socket.local_addr().map_err(Error::io(what()))?;
    Ok(Listener {
        socket,
        local_addr,
        tls,
    })
}

impl Listener {
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Serves until the agent's stop.
    pub async fn run(self, agent: Arc<Agent>, pods: Pods) {
        let stop = agent.stop.clone();
        let state = Arc::new(State {
            auth: Auth::new(agent.client.clone(), &agent.options.node_name, &agent.options.serving),
            sessions: Pool::new(SESSIONS_MAX),
            log_queries: Default::default(),
            tasks: TaskTracker::new(),
            agent,
            pods,
        });
        let (connections, tls) = (Connections::new(CONNECTIONS_MAX), Arc::new(self.tls));
        let handle = |stream, connection| serve(stream, connection, tls.clone(), state.clone());
        stop.run_until_cancelled(connections.serve_in(&self.socket, &state.tasks, handle))
            .await;
        state.tasks.close();
        if tokio::time::timeout(DRAIN_TIMEOUT, state.tasks.wait()).await.is_err() {
            tracing::debug!("some requests did not end in time");
        }
    }
}

async fn serve(
    stream: TcpStream,
    connection: Arc<Connection>,
    tls: Arc<tls::Tls>,
    state: Arc<State>,
) -> Result<(), BoxError> {
    stream.set_nodelay(true)?;
    // A peer that vanished without a word is noticed, however long its streams are silent.
    rustix::net::sockopt::set_socket_keepalive(&stream, true)?;
    let stream = keelson_net::tls::accept(stream, |_| tls.config(&state.agent.options)).await?;
    let chain = keelson_net::tls::client_chain(&stream);
    let (stop, verdict, shared) = (state.agent.stop.clone(), EverySecond::default(), connection.clone());
    let handle = move |request| {
        let certificate = verdict.get(|| Arc::new(tls.judge(&chain)));
        let (state, connection) = (state.clone(), shared.clone());
        async move { routes::handle(&state, &connection, &certificate, request).await }
    };
    let builder = keelson_net::http::builder(H2_STREAMS_MAX);
    // Followed logs do not end by themselves: the drain is bounded.
    let drained = async {
        stop.cancelled().await;
        tokio::time::sleep(DRAIN_TIMEOUT / 2).await;
    };
    tokio::select! {
        ended = keelson_net::http::serve(&builder, stream, connection, handle, stop.cancelled()) => ended,
        () = drained => Ok(()),
    }
}
