//! Sends a request to an endpoint of a backend, and to another one where that is safe.

use super::body::{Exchange, Reply, Upload};
use super::headers;
use super::pool::{IDLE_TIME_MAX, Lease, Link, RECENTLY};
use super::request::Outcome;
use crate::backends::{Endpoint, Preference};
use crate::limits::{DISCARDED_BYTES_MAX, ENDPOINTS_TRIED_MAX};
use crate::routing::rule::{Backend, Retries};
use http::request::Parts;
use http::{HeaderValue, Request, Response, StatusCode, Uri, Version, header};
use http_body::Body;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;

/// How long an unwanted body may take before its connection is given up.
const DISCARD_TIMEOUT: Duration = Duration::from_millis(100);

/// A backend, and how one request reaches it.
pub(super) struct Target<'a> {
    pub backend: &'a Backend,
    pub link: Link<'a>,
    pub preference: Preference<'a>,
    pub retries: Option<&'a Retries>,
    /// Whether the request keeps its `Host` header. Otherwise, that names the endpoint.
    pub passes_host: bool,
}

impl<'a> Target<'a> {
    /// Any endpoint, in the backend's own protocol.
    pub fn new(backend: &'a Backend) -> Target<'a> {
        let name = backend.external.as_ref().map(|external| &*external.host);
        let link = Link {
            protocol: backend.protocol,
            tls: backend.tls.as_deref(),
            name,
        };
        Target {
            backend,
            link,
            preference: Preference::None,
            retries: None,
            passes_host: true,
        }
    }

    /// Like [`Target::send`], for a response that needs nothing of its connection.
    pub async fn fetch(&self, head: Parts, upload: Upload) -> Outcome {
        let exchange = upload.exchange.clone();
        let (mut response, lease) = self.send(head, upload, &exchange).await?;
        if response.status().is_informational() {
            return Err(StatusCode::BAD_GATEWAY);
        }
        headers::remove_hop_by_hop(response.headers_mut());
        Ok(Reply::relay(response, lease, exchange))
    }

    /// Sends a request that has a path and a `Host` header, and returns when the head of the response has arrived.
    pub async fn send(
        &self,
        mut head: Parts,
        upload: Upload,
        exchange: &Arc<Exchange>,
    ) -> Result<(Response<Incoming>, Lease), StatusCode> {
        self.frame(&mut head, &upload).ok_or(StatusCode::BAD_REQUEST)?;
        let is_empty = upload.is_end_stream();
        let repeatable = is_empty && head.method.is_idempotent();
        let mut request = Request::from_parts(head, upload);
        let mut idle_max = Some(if repeatable { IDLE_TIME_MAX } else { RECENTLY });
        let (resolved, mut failed) = (self.resolve(exchange).await?, Vec::new());
        let mut status = StatusCode::SERVICE_UNAVAILABLE;
        let mut next = None;
        while let Some(endpoint) = next.take().or_else(|| self.choose(exchange, &resolved, &failed)) {
            let address = endpoint.address;
            status = StatusCode::BAD_GATEWAY;
            let permit = match exchange.peer.proxy.guard.permit(self.backend, address) {
                Ok(permit) => permit,
                Err(refusal) => {
                    tracing::debug!(%address, %refusal, "a route may not reach an endpoint");
                    failed.push(address);
                    continue;
                }
            };
            // Only the first try uses the pool. A stale connection does not count against its endpoint.
            let pooled = idle_max
                .take()
                .and_then(|idle_max| Lease::reuse(&endpoint, &permit, self.link, idle_max));
            let mut lease = if let Some(lease) = pooled {
                lease
            } else {
                failed.push(address);
                exchange.allow(exchange.timeouts.connect);
                match exchange
                    .in_time(Box::pin(Lease::connect(endpoint, permit, self.link)))
                    .await
                {
                    Some(Ok(lease)) => lease,
                    Some(Err(error)) => {
                        tracing::debug!(%address, %error, "cannot connect to an endpoint");
                        continue;
                    }
                    None => {
                        status = StatusCode::GATEWAY_TIMEOUT;
                        continue;
                    }
                }
            };
            let (mut head, body) = request.into_parts();
            if !self.passes_host {
                self.name_endpoint(&mut head, address).ok_or(StatusCode::BAD_GATEWAY)?;
            }
            let copy = repeatable.then(|| head.clone());
            exchange.allow(if is_empty {
                exchange.timeouts.read
            } else {
                exchange.timeouts.send
            });
            // Pinned here, because `in_time` would hold and copy this large future twice.
            let sent = exchange
                .in_time(std::pin::pin!(lease.send(Request::from_parts(head, body))))
                .await;
            let (outcome, unsent) = match sent {
                Some(Ok(response)) => (Some(Ok((response, lease))), None),
                None => (Some(Err(StatusCode::GATEWAY_TIMEOUT)), None),
                Some(Err(mut error)) => {
                    tracing::debug!(%address, error = %error.error(), "an endpoint did not answer");
                    (None, error.take_message())
                }
            };
            if let Some(outcome) = outcome {
                let is_retried = |retries: &Retries| {
                    outcome.as_ref().map_or(retries.after_timeout, |(response, _)| {
                        retries.statuses.contains(&response.status())
                    })
                };
                if repeatable && self.retries.is_some_and(is_retried) {
                    failed.push(address);
                    failed.dedup();
                    next = self.choose(exchange, &resolved, &failed);
                }
                if next.is_none() {
                    return outcome;
                }
            }
            let copy = copy.map(|head| Request::from_parts(head, exchange.upload(None)));
            request = unsent.or(copy).ok_or(*exchange.refused.get().unwrap_or(&status))?;
        }
        Err(status)
    }

    /// Opens a bare connection to an endpoint, for a relay.
    pub async fn connect(&self, exchange: &Exchange) -> Option<TcpStream> {
        let (resolved, mut failed) = (self.resolve(exchange).await.ok()?, Vec::new());
        loop {
            let address = self.choose(exchange, &resolved, &failed)?.address;
            failed.push(address);
            let proxy = &exchange.peer.proxy;
            let permit = match proxy.guard.permit_relay(self.backend, address, &proxy.table.load()) {
                Ok(permit) => permit,
                Err(refusal) => {
                    tracing::debug!(%address, %refusal, "a connection may not be relayed to an endpoint");
                    continue;
                }
            };
            exchange.allow(exchange.timeouts.connect);
            if let Some(Ok(stream)) = exchange.in_time(permit.connect()).await {
                return Some(stream);
            }
        }
    }

    /// Gives a request the form of its protocol.
    fn frame(&self, head: &mut Parts, upload: &Upload) -> Option<()> {
        let protocol = self.link.protocol;
        head.version = Version::HTTP_11;
        if protocol.http2 {
            let host = head.headers.remove(header::HOST)?;
            let uri = Uri::builder()
                .scheme(if protocol.tls { "https" } else { "http" })
                .authority(host.as_bytes());
            head.uri = uri.path_and_query(head.uri.path_and_query()?.clone()).build().ok()?;
            head.version = Version::HTTP_2;
        } else if upload.size_hint().exact().is_none() {
            // Without this header hyper would drop a GET's body of unknown length.
            head.headers.remove(header::CONTENT_LENGTH);
            head.headers
                .insert(header::TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
        }
        Some(())
    }

    /// Makes the endpoint the host of a request that has the form of its protocol.
    fn name_endpoint(&self, head: &mut Parts, address: SocketAddr) -> Option<()> {
        let host = match &self.backend.external {
            Some(external) => format!("{}:{}", external.host, external.port),
            None => address.to_string(),
        };
        if self.link.protocol.http2 {
            let mut parts = head.uri.clone().into_parts();
            parts.authority = Some(host.parse().ok()?);
            head.uri = Uri::from_parts(parts).ok()?;
        } else {
            head.headers.insert(header::HOST, host.try_into().ok()?);
        }
        Some(())
    }

    /// The endpoints of an external backend.
    async fn resolve(&self, exchange: &Exchange) -> Result<Vec<Arc<Endpoint>>, StatusCode> {
        let Some(external) = &self.backend.external else {
            return Ok(Vec::new());
        };
        exchange.allow(exchange.timeouts.connect);
        let found = exchange
            .in_time(Box::pin(exchange.peer.proxy.egress.endpoints(external)))
            .await;
        found.ok_or(StatusCode::GATEWAY_TIMEOUT)?.map_err(|error| {
            tracing::debug!(host = external.host, %error, "cannot resolve a backend");
            StatusCode::BAD_GATEWAY
        })
    }

    fn choose(&self, exchange: &Exchange, resolved: &[Arc<Endpoint>], failed: &[SocketAddr]) -> Option<Arc<Endpoint>> {
        if failed.len() >= self.retries.map_or(ENDPOINTS_TRIED_MAX, |retries| retries.tries) {
            return None;
        }
        match self.backend.external {
            Some(_) => self
                .preference
                .among(resolved, failed)
                .or_else(|| resolved.iter().find(|endpoint| !failed.contains(&endpoint.address)))
                .cloned(),
            None => exchange
                .peer
                .proxy
                .backends
                .choose(self.backend, self.preference, failed),
        }
    }
}

/// Reads a short body to its end, so that its connection can be used again.
pub(super) async fn discard(body: Reply) {
    let mut body = Limited::new(body, DISCARDED_BYTES_MAX);
    let read = async { while body.frame().await.is_some_and(|frame| frame.is_ok()) {} };
    // After an error or a timeout hyper closes the connection, which is all that is left to do.
    let _ = tokio::time::timeout(DISCARD_TIMEOUT, read).await;
}
