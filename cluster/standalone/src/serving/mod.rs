//! The port of the controller manager and of the scheduler: health, `/metrics` and `/configz`, by TLS.

mod guard;
mod trust;

use bytes::Bytes;
use clap::Args;
use futures::future::BoxFuture;
use guard::{Guard, GuardArgs};
use http::{HeaderValue, Request, Response, StatusCode, header, request::Parts};
use http_body_util::{BodyExt, Full, Limited};
use keelson_apiserver::tls::Caller;
use keelson_client::transport::BoxError;
use keelson_metrics::{HealthChecks, Registry};
use keelson_net::{Connection, Connections, EverySecond};
use keelson_status_pages::{StatusPages, accept_header};
use keelson_stdx::failure::{Context, Result};
use keelson_stdx::log_level;
use keelson_upstream::Features;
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
    /// IP address on which health checks and metrics are served
    #[arg(long, default_value = "0.0.0.0")]
    bind_address: IpAddr,
    #[command(flatten)]
    trust: TrustArgs,
    #[command(flatten)]
    guard: GuardArgs,
}

/// The source of the page `/metrics`.
pub enum MetricsSource {
    Registry(Registry),
    /// A function that writes the text, or returns `None` while the component does not run.
    Text(Box<dyn Fn() -> BoxFuture<'static, Option<String>> + Send + Sync>),
}

/// What a component shows.
pub struct Pages {
    pub metrics: MetricsSource,
    pub configz: Option<Value>,
    pub status_pages: Option<StatusPages>,
}

impl Pages {
    /// Creates the pages of the controller manager or the scheduler.
    pub fn new(component: &'static str, features: Features, registry: Registry, configz: Option<Value>) -> Pages {
        let status_pages = StatusPages::new(component, features, &["/healthz", "/livez", "/metrics", "/readyz"]);
        Pages {
            metrics: MetricsSource::Registry(registry),
            configz,
            status_pages: Some(status_pages),
        }
    }
}

fn response(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

impl MetricsSource {
    async fn respond(&self, accept: &str) -> Response<Full<Bytes>> {
        match self {
            MetricsSource::Registry(registry) => {
                let page = registry.scrape(accept);
                response(StatusCode::OK, page.content_type(), page.into_bytes())
            }
            MetricsSource::Text(write) => match write().await {
                Some(text) => response(StatusCode::OK, keelson_metrics::CONTENT_TYPE, text),
                None => response(StatusCode::SERVICE_UNAVAILABLE, TEXT, "the component does not run\n"),
            },
        }
    }
}

struct Server {
    trust: Trust,
    guard: Guard,
    pages: Pages,
    checks: HealthChecks,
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
            guard: Guard::new(&self.guard, authentication, self.guard.authorization_client(component)?),
            pages,
            checks: HealthChecks::default(),
        };
        let addr = SocketAddr::new(self.bind_address, port);
        let listener = TcpListener::bind(addr).await.context(|| format!("listen on {addr}"))?;
        tokio::spawn(stop.run_until_cancelled_owned(Arc::new(server).accept(listener)));
        Ok(())
    }
}

/// Serves the port of a component within `keelson up`, until it is dropped. `flags` are those of [`ServingArgs`], and
/// `reviews` asks the API server about callers.
pub fn serve_embedded(
    flags: &[String],
    reviews: keelson_client::Client,
    listener: TcpListener,
    pages: Pages,
) -> Result<BoxFuture<'static, ()>> {
    let matches = ServingArgs::augment_args(clap::Command::new("").no_binary_name(true)).try_get_matches_from(flags);
    let args: ServingArgs = matches
        .and_then(|matches| clap::FromArgMatches::from_arg_matches(&matches))
        .context(|| "configure a port of metrics")?;
    let server = Server {
        trust: Trust::open(args.trust, None, CancellationToken::new())?,
        guard: Guard::new(&args.guard, Some(reviews.clone()), Some(reviews)),
        pages,
        checks: HealthChecks::default(),
    };
    Ok(Box::pin(Arc::new(server).accept(listener)))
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
            let (server, (head, body)) = (self.clone(), request.into_parts());
            let body = Limited::new(body, log_level::BODY_BYTES_MAX).boxed();
            async move { server.answer(&caller, head, body).await }
        };
        let builder = keelson_net::http::builder(STREAMS_MAX);
        keelson_net::http::serve(&builder, stream, connection, handle, std::future::pending()).await
    }

    async fn answer(&self, caller: &Caller, mut head: Parts, body: keelson_client::Body) -> Response<Full<Bytes>> {
        let (status, content_type, text) = match self.guard.check(caller, &mut head).await {
            Err(refusal) => (refusal.code, JSON, refusal.status().to_string()),
            Ok(()) => match (head.uri.path(), &self.pages.configz) {
                (path @ ("/healthz" | "/livez" | "/readyz"), _) => {
                    self.checks.record(&path[1..], "ping", true);
                    (StatusCode::OK, TEXT, "ok".to_owned())
                }
                ("/metrics", _) => return self.pages.metrics.respond(accept_header(&head.headers)).await,
                (path, _)
                    if let Some(pages) = &self.pages.status_pages
                        && let Some(page) = pages.respond(path, &head.headers) =>
                {
                    (page.status, page.content_type, page.body)
                }
                ("/metrics/slis", _) => (StatusCode::OK, keelson_metrics::CONTENT_TYPE, self.checks.render()),
                (log_level::PATH, _) if head.method == http::Method::PUT => {
                    let (code, text) = log_level::put(&body.collect().await.unwrap_or_default().to_bytes());
                    (code.try_into().unwrap_or(StatusCode::BAD_REQUEST), TEXT, text)
                }
                ("/configz", Some(config)) => (StatusCode::OK, JSON, config.to_string()),
                _ => (StatusCode::NOT_FOUND, TEXT, "404 page not found\n".to_owned()),
            },
        };
        response(status, content_type, text)
    }
}
