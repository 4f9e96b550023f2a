//! A worker's way to the API servers.

use crate::components::api_balancer;
use crate::components::supervisor::Supervisor;
use crate::state::State;
use crate::state::layout::Layout;
use keelson_client::{Client, Config};
use keelson_kubelet::credentials::ClientCredentials;
use keelson_stdx::failure::{Context as _, Result};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Listens before it returns, so that no other component finds the port closed.
pub fn start(
    supervisor: &Supervisor,
    layout: &Layout,
    state: &State,
    credentials: Arc<ClientCredentials>,
) -> Result<()> {
    let port = state.api_port;
    let socket = Arc::new(
        keelson_process::listeners::tcp((Ipv4Addr::LOCALHOST, port).into())
            .context(|| format!("listen on port {port}"))?,
    );
    let options = api_balancer::Options {
        file: layout.api_servers(),
        seed: state.joined.clone().unwrap_or_default(),
        credentials: Config::from_kubeconfig_file(&layout.node_kubeconfig())
            .context(|| "read the node's kubeconfig")?,
    };
    supervisor.keep("api-balancer", move |stop| {
        let (socket, options, credentials) = (socket.clone(), options.clone(), credentials.clone());
        async move {
            loop {
                let listener = socket.try_clone().and_then(tokio::net::TcpListener::from_std);
                let (client, round) = (Client::new(credentials.clone(), "keelson"), stop.child_token());
                let _end = round.clone().drop_guard();
                let listener = listener.context(|| "use the listener")?;
                tokio::select! {
                    ended = api_balancer::run(listener, options.clone(), client, round) => return ended,
                    // This also closes the connections that were made with the old certificate.
                    () = credentials.renewed() => {}
                }
            }
        }
    });
    Ok(())
}
