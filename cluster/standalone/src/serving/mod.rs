//! The port of the controller manager and of the scheduler: health, `/metrics` and `/configz`, by TLS.

mod guard;
mod trust;

use bytes::Bytes;
use clap::Args;
use guard::{Guard, GuardArgs};
use http::{HeaderValue, Request, Response, StatusCode, header, request::Parts};
use http_body_util::Full;
use keelson_apiserver::tls::Caller;
use keelson_client::transport::BoxError;
use keelson_metrics::Registry;
use keelson_net::{Connection, Connections, EverySecond};
use keelson_stdx::failure::{Context, Result};
use serde_json::Value;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;
use trust::{Trust, TrustArgs};

/// Connections at once. A further one takes the place of one of whoever holds the most.
const CONNECTIONS_MAX: usize = 256;
const STREAMS_MAX: u32 = 16;
const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";

#[derive(Args)]
pub struct ServingArgs {
    /// Address on which health and metrics are served
    #[arg(long, default_value = "0.0.0.0")]
    bind_address: IpAddr,
    #[command(flatten)]
    trust: TrustArgs,
    #[command(flatten)]
    guard: GuardArgs,
}

/// What a component shows.
pub struct Pages {
    pub metrics: Registry,
    pub configz: Option<Value>,
}

struct Server {
    trust: Trust,
    guard: Guard,
    pages: Pages,
}

impl ServingArgs {
    /// Listens at once and serves until `stop`. Port 0 serves nothing.
    pub async fn serve(self, component: &str, port: u16, pages: Pages, stop: CancellationToken) -> Result<()> {
        if port == 0 {
            return Ok(());
        }
        let authentication = self.guard.authentication_client(component)?;
        let server = Server {
            trust: Trust::open(self.trust, authentication.clone(), stop.clone())?,
            guard: Guard::new(self.guard, authentication, component)?,
            pages,
        };
        let addr = SocketAddr::new(self.bind_address, port);
        let listener = TcpListener::bind(addr).await.context(|| format!("listen on {addr}"))?;
        tokio::spawn(stop.run_until_cancelled_owned(Arc::new(server).accept(listener)));
        Ok(())
    }
}

impl Server {
    async fn accept(self: Arc<Self>, listener: TcpListener) {
        let handle = |stream, connection| self.clone().connection(stream, connection);
        Connections::new(CONNECTIONS_MAX).serve(&listener, handle).await;
    }

    async fn connection(self: Arc<Self>, stream: TcpStream, connection: Arc<Connection>) -> Result<(), BoxError> {
        let stream = keelson_net::tls::accept(stream, |_| Ok(self.trust.current().0.config.clone())).await?;
        let chain = keelson_net::tls::client_chain(&stream);
        let verdict = EverySecond::default();
        let handle = move |request: Request<_>| {
            let caller = verdict.get(|| {
                let (tls, proxy) = self.trust.current();
                Arc::new(tls.caller(Some(&proxy), &chain))
            });
            let (server, (head, _)) = (self.clone(), request.into_parts());
            async move { server.answer(&caller, head).await }
        };
        let mut builder = keelson_net::http::builder();
        builder.http2().max_concurrent_streams(STREAMS_MAX);
        keelson_net::http::serve(&builder, stream, connection, handle, std::future::pending()).await
    }

    async fn answer(&self, caller: &Caller, mut head: Parts) -> Response<Full<Bytes>> {
        let (status, content_type, text) = match self.guard.check(caller, &mut head).await {
            Err(refusal) => (refusal.code, JSON, refusal.status().to_string()),
            Ok(()) => match (head.uri.path(), &self.pages.configz) {
                ("/healthz" | "/livez" | "/readyz", _) => (StatusCode::OK, TEXT, "ok".to_owned()),
                ("/metrics", _) => (
                    StatusCode::OK,
                    keelson_metrics::CONTENT_TYPE,
                    self.pages.metrics.render(),
                ),
                ("/configz", Some(config)) => (StatusCode::OK, JSON, config.to_string()),
                _ => (StatusCode::NOT_FOUND, TEXT, "404 page not found\n".to_owned()),
            },
        };
        let mut response = Response::new(Full::from(text));
        *response.status_mut() = status;
        response
            .headers_mut()
            .insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
        response
    }
}
