//! One connection to a backend, HTTP/1.1, for one request.

use super::Streaming;
use super::tls::Trust;
use http::{HeaderMap, Request, Response};
use hyper::body::Incoming;
use keelson_client::Body;
use keelson_net::client::{Route, Tunnel, authority};
use std::io;
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a backend may take to answer a request to upgrade. Plain requests may take as long as their client waits.
pub(super) const UPGRADE_TIMEOUT: Duration = Duration::from_secs(60);

/// Where a request goes to.
#[derive(Clone, Debug)]
pub(super) struct Backend {
    /// An address or a name, without brackets.
    pub host: String,
    pub port: u16,
    /// `None` is plain HTTP.
    pub trust: Option<Trust>,
    /// That of a node which cannot be dialled.
    pub tunnel: Option<Tunnel>,
}

impl Backend {
    pub fn authority(&self) -> String {
        authority(&self.host, self.port)
    }

    pub fn scheme(&self) -> &'static str {
        if self.trust.is_some() { "https" } else { "http" }
    }

    pub fn route(&self, streaming: &Streaming) -> Upstream {
        let mut route = Route::new(
            &self.host,
            self.port,
            self.trust.map(|trust| streaming.tls.config(trust)),
        )
        .with_egress(&streaming.egress);
        route.tunnel.clone_from(&self.tunnel);
        Upstream::new(route)
    }

    /// [`Upstream::send`] of its route.
    pub async fn send(&self, streaming: &Streaming, request: Request<Body>) -> io::Result<Response<Incoming>> {
        self.route(streaming).send(request).await
    }
}

/// A backend with all that a request to it takes.
pub(crate) struct Upstream {
    pub route: Route,
    /// Put on each request in the place of what the client sent under these names.
    pub headers: HeaderMap,
}

impl Upstream {
    pub fn new(mut route: Route) -> Upstream {
        route.connect_timeout = CONNECT_TIMEOUT;
        Upstream {
            route,
            headers: HeaderMap::new(),
        }
    }

    pub fn authority(&self) -> String {
        authority(&self.route.host, self.route.port)
    }

    /// Sends a request whose URI is a path and query. The connection lasts as long as the response's body, or as
    /// what it is upgraded to.
    pub async fn send(&self, mut request: Request<Body>) -> io::Result<Response<Incoming>> {
        let mut sender = self.route.connect_http1().await?;
        request.headers_mut().extend(self.headers.clone());
        keelson_trace::inject(request.headers_mut());
        sender
            .send_request(request)
            .await
            .map_err(|e| io::Error::other(keelson_stdx::error_chain(&e)))
    }
}
