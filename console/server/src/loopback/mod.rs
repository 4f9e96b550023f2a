//! Serves the console on loopback, and passes its requests on as the user of a kubeconfig.

mod forwards;
mod gate;
mod proxy;

use crate::{PATH, files, json};
use gate::Gate;
use http::{Method, Request, Response};
use keelson_client::Body;
use keelson_client::transport::Transport;
use keelson_machinery::status::ApiError;
use keelson_net::http::RequestBody;
use std::net::SocketAddr;
use std::sync::Arc;

/// The number of requests at once on one HTTP/2 connection.
const STREAMS_MAX: u32 = 200;
const CONNECTIONS_MAX: usize = 1024;

/// The cluster that the console shows.
pub struct Cluster {
    /// It has the user's credentials.
    pub transport: Arc<dyn Transport>,
    /// What the pages call it.
    pub name: String,
    /// For a user who cannot list namespaces.
    pub namespace: String,
}

/// The server of `keelson console`.
pub struct Server {
    cluster: Cluster,
    gate: Gate,
    forwards: forwards::Forwards,
    /// Gets the next invitation when one has been used.
    on_invitation: fn(&str),
}

impl Server {
    /// `address` is where it will listen.
    pub fn new(cluster: Cluster, address: SocketAddr, on_invitation: fn(&str)) -> Arc<Server> {
        Arc::new(Server {
            cluster,
            gate: Gate::new(address),
            forwards: Default::default(),
            on_invitation,
        })
    }

    /// An address that lets one browser in.
    pub fn invitation(&self) -> String {
        self.gate.invite(None)
    }

    /// The same for a browser that runs as the user of this process. It may stand in a command line, which all users can read.
    pub fn own_invitation(&self) -> String {
        self.gate.invite(Some(rustix::process::geteuid().as_raw()))
    }

    /// Serves until it is dropped.
    pub async fn serve(self: Arc<Self>, listener: tokio::net::TcpListener) {
        let serve_one = |stream, connection: Arc<keelson_net::Connection>| {
            let (server, peer) = (self.clone(), connection.clone());
            let handle = move |request| {
                let (server, peer) = (server.clone(), peer.clone());
                async move {
                    server
                        .route(request, &peer)
                        .await
                        .unwrap_or_else(|error| json(Err(error)))
                }
            };
            async move {
                keelson_net::http::serve(
                    &keelson_net::http::builder(STREAMS_MAX),
                    stream,
                    connection,
                    handle,
                    std::future::pending(),
                )
                .await
            }
        };
        match keelson_net::Connections::new(CONNECTIONS_MAX)
            .serve(&listener, serve_one)
            .await {}
    }

    async fn route(
        &self,
        mut request: Request<RequestBody>,
        peer: &keelson_net::Connection,
    ) -> Result<Response<Body>, ApiError> {
        gate::check_site(request.headers())?;
        let path = request.uri().path().to_owned();
        let own = path
            .strip_prefix(PATH)
            .or(["/", "/console"].contains(&&*path).then_some(""));
        let admitted = self
            .gate
            .admit(request.headers_mut())
            .inspect(|()| peer.identify("console", true));
        match own {
            Some("config") => Ok(json(Ok(match admitted {
                Ok(()) => {
                    serde_json::json!({"mode": "loopback", "cluster": self.cluster.name, "namespace": self.cluster.namespace})
                }
                Err(_) => serde_json::json!({"mode": "loopback"}),
            }))),
            Some("session") if request.method() == Method::POST => {
                let (secret, was_printed) = self.gate.redeem(request.headers(), peer.remote())?;
                if was_printed {
                    (self.on_invitation)(&self.invitation());
                }
                Ok(json(Ok(serde_json::json!({"token": secret}))))
            }
            Some("stream") => admitted.and_then(|()| proxy::stream(self.cluster.transport.clone(), request)),
            Some("forwards") => {
                admitted?;
                Ok(json(
                    self.forwards.serve(&self.cluster.transport, request.map(drop)).await,
                ))
            }
            Some(_) => Ok(files::serve(&request)),
            None => {
                admitted?;
                proxy::forward(&*self.cluster.transport, request).await
            }
        }
    }
}
