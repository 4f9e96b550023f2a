//! The HTTP client: HTTP/2 where the server speaks it, HTTP/1.1 where it does not and for upgrades.
//!
//! [`Route`] opens one connection. [`Client`] keeps connections for reuse, goes through proxies, and follows redirects.
//!
//! Invariants: a streamed request is sent again only if it never left. A connection that has failed is never picked
//! again. Credentials in headers do not follow a redirect to another host.

mod egress;
mod lenient;
mod pool;
mod proxy;
mod route;
mod tunnel;

pub use egress::Egress;
pub use lenient::lenient_http1;
pub use proxy::{Proxies, http_connect};
pub use route::{Alpn, Io, Route, Stream, authority, http1, is_not_tls};
pub use tunnel::Tunnel;

use crate::tls::ClientConfig;
use bytes::Bytes;
use http::{Method, Request, Response, Uri, header};
use http_body_util::{BodyExt, Full};
use parking_lot::Mutex;
use pool::Pool;
use std::collections::HashMap;
use std::sync::Arc;

/// Any error.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;
/// The body of a request or response. It may stream.
pub type Body = http_body_util::combinators::BoxBody<Bytes, BoxError>;

/// A future that is compiled here. That of an `async fn` is compiled again in each crate that awaits it.
pub type BoxFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// As in Go.
const REDIRECTS_MAX: usize = 10;

/// How a [`Client`] connects.
pub struct Settings {
    /// Called for each new connection, so that renewed files need no restart.
    pub tls: Box<dyn Fn() -> Result<Arc<ClientConfig>, BoxError> + Send + Sync>,
    /// The name that certificates must have, if it is not the URL's host.
    pub server_name: Option<String>,
    pub proxies: Proxies,
    pub is_http1_only: bool,
}

/// As an extension of a request: connect to this host and port, without a proxy, whatever the URL names.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Address(pub String, pub u16);

/// What connections must have in common to be shared.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Origin {
    is_tls: bool,
    host: String,
    port: u16,
    address: Option<Address>,
}

impl Origin {
    fn new(uri: &Uri, address: Option<&Address>) -> Result<Origin, BoxError> {
        let is_tls = match uri.scheme_str().unwrap_or_default() {
            scheme @ ("http" | "https") => scheme == "https",
            other => return Err(format!("unsupported protocol scheme {other:?}").into()),
        };
        Ok(Origin {
            is_tls,
            host: uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned(),
            port: uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 }),
            address: address.cloned(),
        })
    }
}

/// Connects at the first request, and again when a connection is lost.
pub struct Client {
    settings: Settings,
    pools: Mutex<HashMap<Origin, Arc<Pool>>>,
}

impl Client {
    /// Opens nothing yet.
    pub fn new(settings: Settings) -> Client {
        Client {
            settings,
            pools: Mutex::default(),
        }
    }

    fn pool<B>(&self, request: &Request<B>) -> Result<Arc<Pool>, BoxError> {
        let origin = Origin::new(request.uri(), request.extensions().get())?;
        let mut pools = self.pools.lock();
        if let Some(pool) = pools.get(&origin) {
            return Ok(pool.clone());
        }
        pools.retain(|_, pool| !pool.is_abandoned());
        let pool = Arc::new(Pool::new(origin.clone(), &self.settings)?);
        pools.insert(origin, pool.clone());
        Ok(pool)
    }

    /// Sends one request, whose URI is absolute. A redirect is returned like any response.
    pub fn send(&self, request: Request<Body>) -> BoxFuture<'_, Result<Response<Body>, BoxError>> {
        Box::pin(async move { self.pool(&request)?.send(request, &self.settings, None).await })
    }

    /// Sends a request that may be repeated, and follows redirects as Go does. It does not go from HTTPS to HTTP.
    pub fn call(&self, mut request: Request<Bytes>) -> BoxFuture<'_, Result<Response<Body>, BoxError>> {
        Box::pin(async move {
            for _ in 0..REDIRECTS_MAX {
                let copy = || request.clone().map(|body| Full::new(body).map_err(Into::into).boxed());
                let response = self.pool(&request)?.send(copy(), &self.settings, Some(&copy)).await?;
                let status = response.status().as_u16();
                match response.headers().get(header::LOCATION) {
                    Some(location) if matches!(status, 301..=303 | 307 | 308) => {
                        redirect(&mut request, status, location.to_str()?)?
                    }
                    _ => return Ok(response),
                }
            }
            Err(format!("stopped after {REDIRECTS_MAX} redirects").into())
        })
    }
}

fn redirect(request: &mut Request<Bytes>, status: u16, location: &str) -> Result<(), BoxError> {
    let from = url::Url::parse(&request.uri().to_string())?;
    let to = from
        .join(location)
        .map_err(|error| format!("failed to parse Location header {location:?}: {error}"))?;
    if from.scheme() == "https" && to.scheme() != "https" {
        return Err(format!("refusing a redirect from https to {}", to.scheme()).into());
    }
    if to.origin() != from.origin() {
        request.extensions_mut().remove::<Address>();
    }
    if to.host() != from.host() {
        request.headers_mut().remove(header::AUTHORIZATION);
    }
    if status <= 303 && request.method() != Method::HEAD {
        (*request.method_mut(), *request.body_mut()) = (Method::GET, Bytes::new());
        request.headers_mut().remove(header::CONTENT_TYPE);
    }
    *request.uri_mut() = to.as_str().parse()?;
    Ok(())
}
