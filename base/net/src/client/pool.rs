//! The connections to one origin.

use super::proxy::Proxy;
use super::{Address, Alpn, Body, BoxError, Origin, Route, Settings, Stream, http1};
use crate::http2::{ReadAhead, client_builder};
use http::{HeaderValue, Request, Response, header};
use http_body_util::BodyExt;
use hyper::client::conn::{http1 as h1, http2 as h2};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// Streams on one HTTP/2 connection before another is opened. kube-apiserver allows 100.
const STREAMS_MAX: usize = 90;
/// Idle HTTP/1.1 connections that are kept, and for how long they are reused.
const IDLE_MAX: usize = 64;
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
/// Connections that are tried for one request.
const TRIES_MAX: u32 = 3;
/// HTTP/2 pings of a connection with open streams, as in client-go.
const PING_INTERVAL: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(15);

type Idle = Mutex<Vec<(Instant, h1::SendRequest<Body>)>>;

pub struct Pool {
    origin: Origin,
    proxy: Option<Proxy>,
    /// Each stream holds a clone of its connection's `Arc`, which counts them.
    http2: Mutex<Vec<Arc<h2::SendRequest<Body>>>>,
    idle: Arc<Idle>,
    /// Held while connecting, so that a burst of requests opens one HTTP/2 connection and not one each.
    connecting: tokio::sync::Mutex<()>,
    is_http1: AtomicBool,
    last_used: Mutex<Instant>,
}

/// A request's place on a connection. It lasts as long as the response's body.
enum Lease {
    Http2(Arc<h2::SendRequest<Body>>),
    /// With the list that the connection returns to.
    Http1(Option<h1::SendRequest<Body>>, Option<Arc<Idle>>),
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Lease::Http1(sender, Some(idle)) = self {
            let mut idle = idle.lock();
            let has_room = idle.len() < IDLE_MAX;
            idle.extend(
                sender
                    .take()
                    .filter(|sender| has_room && !sender.is_closed())
                    .map(|sender| (Instant::now(), sender)),
            );
        }
    }
}

impl Pool {
    pub fn new(origin: Origin, settings: &Settings) -> Result<Pool, BoxError> {
        Ok(Pool {
            proxy: settings.proxies.select(&origin)?,
            is_http1: AtomicBool::new(settings.is_http1_only || !origin.is_tls),
            origin,
            http2: Mutex::default(),
            idle: Arc::default(),
            connecting: Default::default(),
            last_used: Mutex::new(Instant::now()),
        })
    }

    /// Whether nothing was sent for a long time. Responses that still stream keep their connections.
    pub fn is_abandoned(&self) -> bool {
        self.last_used.lock().elapsed() > IDLE_TIMEOUT
    }

    fn share(&self) -> Option<Lease> {
        let mut all = self.http2.lock();
        all.retain(|sender| !sender.is_closed());
        all.iter()
            .find(|sender| Arc::strong_count(sender) <= STREAMS_MAX)
            .cloned()
            .map(Lease::Http2)
    }

    async fn reuse(&self) -> Option<Lease> {
        while let Some((since, mut sender)) = { self.idle.lock().pop() } {
            if since.elapsed() < IDLE_TIMEOUT && sender.ready().await.is_ok() {
                return Some(Lease::Http1(Some(sender), Some(self.idle.clone())));
            }
        }
        self.share()
    }

    async fn open(&self, settings: &Settings, alpn: Alpn) -> Result<(Stream, bool), BoxError> {
        let Origin {
            is_tls,
            host,
            port,
            address,
        } = &self.origin;
        let name = settings.server_name.as_ref().unwrap_or(host);
        let (host, port) = address
            .as_ref()
            .map_or((host, port), |Address(host, port)| (host, port));
        let tls = is_tls
            .then(&settings.tls)
            .transpose()?
            .map(|config| (name.clone(), config));
        let route = Route {
            tls,
            proxy: self.proxy.clone(),
            egress: settings.proxies.egress.clone(),
            ..Route::new(host, *port, None)
        };
        Ok(Box::pin(route.connect(alpn)).await?)
    }

    async fn connect(&self, settings: &Settings) -> Result<Lease, BoxError> {
        let turn = match self.is_http1.load(Ordering::Relaxed) {
            true => None,
            false => Some(self.connecting.lock().await),
        };
        // Another request may have connected while this one waited.
        if let Some(lease) = self.share() {
            return Ok(lease);
        }
        let _turn = turn.filter(|_| !self.is_http1.load(Ordering::Relaxed));
        let (stream, is_http2) = self
            .open(
                settings,
                if settings.is_http1_only {
                    Alpn::Http1
                } else {
                    Alpn::Both
                },
            )
            .await?;
        self.is_http1.store(!is_http2, Ordering::Relaxed);
        if !is_http2 {
            return Ok(Lease::Http1(Some(http1(stream).await?), Some(self.idle.clone())));
        }
        let (sender, connection) = client_builder(ReadAhead::Consumed)
            .keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT)
            .handshake(TokioIo::new(stream))
            .await?;
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%error, "an HTTP/2 connection ended");
            }
        });
        let sender = Arc::new(sender);
        self.http2.lock().push(sender.clone());
        Ok(Lease::Http2(sender))
    }

    /// HTTP/1.1 names the host in a header, and only for a proxy in the URI too.
    fn address_http1(&self, request: &mut Request<Body>, uri: &http::Uri) -> Result<(), BoxError> {
        let host = uri
            .authority()
            .and_then(|authority| authority.as_str().rsplit('@').next());
        request
            .headers_mut()
            .insert(header::HOST, HeaderValue::from_str(host.unwrap_or_default())?);
        match self
            .proxy
            .as_ref()
            .filter(|proxy| proxy.speaks_http() && !self.origin.is_tls)
        {
            Some(proxy) => request
                .headers_mut()
                .extend(proxy.authorization().map(|value| (header::PROXY_AUTHORIZATION, value))),
            None => *request.uri_mut() = uri.path_and_query().map_or("/", |path| path.as_str()).parse()?,
        }
        Ok(())
    }

    /// With `copy`, a request is repeated on a new connection if the server has just closed an idle one.
    pub async fn send(
        &self,
        mut request: Request<Body>,
        settings: &Settings,
        copy: Option<&(dyn Fn() -> Request<Body> + Sync)>,
    ) -> Result<Response<Body>, BoxError> {
        *self.last_used.lock() = Instant::now();
        let (uri, is_upgrade) = (request.uri().clone(), request.headers().contains_key(header::UPGRADE));
        let (mut tries, mut may_reuse) = (0, !is_upgrade);
        loop {
            let reused = if may_reuse { self.reuse().await } else { None };
            let was_idle = matches!(reused, Some(Lease::Http1(..)));
            let mut lease = match reused {
                Some(lease) => lease,
                None if is_upgrade => Lease::Http1(Some(http1(self.open(settings, Alpn::Http1).await?.0).await?), None),
                None => self.connect(settings).await?,
            };
            let sent = match &mut lease {
                Lease::Http2(sender) => {
                    *request.uri_mut() = uri.clone();
                    request.headers_mut().remove(header::HOST);
                    h2::SendRequest::clone(sender).try_send_request(request).await
                }
                Lease::Http1(sender, _) => {
                    self.address_http1(&mut request, &uri)?;
                    sender
                        .as_mut()
                        .ok_or("the connection is gone")?
                        .try_send_request(request)
                        .await
                }
            };
            let mut failed = match sent {
                Ok(response) => return Ok(response.map(|body| hold(body, lease))),
                Err(failed) => failed,
            };
            (tries, may_reuse) = (tries + 1, may_reuse && !was_idle);
            match failed
                .take_message()
                .or_else(|| copy.filter(|_| was_idle).map(|copy| copy()))
            {
                Some(again) if tries < TRIES_MAX => request = again,
                _ => return Err(failed.into_error().into()),
            }
        }
    }
}

fn hold(body: hyper::body::Incoming, lease: Lease) -> Body {
    let keep = move |error: hyper::Error| {
        let _ = &lease;
        error.into()
    };
    body.map_err(keep).boxed()
}
