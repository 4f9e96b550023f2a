//! Sends a request to an endpoint, and to another one where that is safe.

use super::body::{Exchange, Reply, Upload};
use super::pool::{IDLE_TIME_MAX, Lease, RECENTLY};
use super::request::{Outcome, Routed};
use super::{BoxError, headers};
use crate::backends::Backends;
use crate::routing::rule::{Backend, Canary, Protocol, Rule};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, Uri, Version, header};
use http_body::Body;
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use std::sync::Arc;
use tokio_util::io::InspectReader;

/// How many endpoints may fail before a request does.
const ENDPOINTS_TRIED_MAX: usize = 5;

/// Relays a request and returns the backend's response.
pub(super) async fn forward(request: &Routed<'_>, mut head: Parts, body: Incoming) -> Outcome {
    let (rule, backends) = (&*request.route.rule, &request.peer.proxy.backends);
    let bytes_left = rule.filters.body_bytes_max.unwrap_or(u64::MAX);
    if body.size_hint().lower() > bytes_left {
        return Err(StatusCode::PAYLOAD_TOO_LARGE);
    }
    let sticky = rule
        .filters
        .affinity
        .as_ref()
        .and_then(|affinity| headers::cookie(&head.headers, &affinity.cookie))
        .map(str::to_owned);
    let sticky = sticky.as_deref();
    let backend = choose_backend(rule, backends, &head.headers, sticky)?;
    let protocol = rule.filters.protocol.unwrap_or(backend.protocol);
    let upgrade = head
        .extensions
        .remove::<OnUpgrade>()
        .filter(|_| headers::is_websocket(&head.headers) && !protocol.http2);
    prepare(request, &mut head, protocol).map_err(|_| StatusCode::BAD_REQUEST)?;
    if upgrade.is_some() {
        headers::add_websocket(&mut head.headers);
    }
    // Without this header hyper would drop a GET's body of unknown length.
    if !protocol.http2 && body.size_hint().exact().is_none() {
        head.headers.remove(header::CONTENT_LENGTH);
        head.headers
            .insert(header::TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    let exchange = Exchange::begin(request.peer, rule.filters.timeouts).ok_or(StatusCode::SERVICE_UNAVAILABLE)?;
    let upload = Upload {
        body: Some(body),
        bytes_left,
        exchange: exchange.clone(),
    };
    let target = Target {
        backends,
        backend,
        protocol,
        sticky,
    };
    let (mut response, lease) = target.send(Request::from_parts(head, upload), &exchange).await?;

    exchange.allow(rule.filters.timeouts.read);
    headers::remove_hop_by_hop(response.headers_mut());
    *response.version_mut() = Version::HTTP_11;
    if let Some(affinity) = rule
        .filters
        .affinity
        .as_ref()
        .filter(|_| sticky != Some(&lease.endpoint.id))
    {
        let secure = if request.peer.tls { "; Secure" } else { "" };
        let cookie = affinity.header(&lease.endpoint.id, &request.route.when.path) + secure;
        response.headers_mut().append(
            header::SET_COOKIE,
            cookie.try_into().map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?,
        );
    }
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let tunnel = tunnel(
            upgrade.ok_or(StatusCode::BAD_GATEWAY)?,
            hyper::upgrade::on(&mut response),
            exchange,
        );
        tokio::spawn(async {
            tunnel
                .await
                .unwrap_or_else(|error| tracing::debug!(%error, "WebSocket ended"))
        });
        headers::add_websocket(response.headers_mut());
        return Ok(response.map(|_| Reply::Own(None)));
    }
    Ok(response.map(|body| Reply::Relayed {
        body,
        lease: Some(lease),
        exchange,
        timer: None,
    }))
}

fn prepare(request: &Routed, head: &mut Parts, protocol: Protocol) -> Result<(), BoxError> {
    let rule = &request.route.rule;
    headers::prepare_request(&mut head.headers, request.peer, request.authority)?;
    rule.filters.request_headers.apply(&mut head.headers);
    let rewritten = rule
        .rewrite
        .as_ref()
        .map(|rewrite| rewrite.apply(&request.route.when.path, request.path));
    // `/files(.*)` with the target `/public/$1` would turn `/files../x` into a path outside `/public`.
    if rewritten
        .as_ref()
        .is_some_and(|path| path.replace("%2F", "/").split('/').any(|segment| segment == ".."))
    {
        return Err("the rewritten path has a dot segment".into());
    }
    let mut uri = Uri::builder().path_and_query(request.with_query(rewritten.as_deref().unwrap_or(request.path)));
    head.version = Version::HTTP_11;
    if protocol.http2 {
        let host = head.headers.remove(header::HOST).ok_or("the request has no host")?;
        uri = uri
            .scheme(if protocol.tls { "https" } else { "http" })
            .authority(host.as_bytes());
        head.version = Version::HTTP_2;
    }
    head.uri = uri.build()?;
    Ok(())
}

fn choose_backend<'a>(
    rule: &'a Rule,
    backends: &Backends,
    headers: &HeaderMap,
    sticky: Option<&str>,
) -> Result<&'a Backend, StatusCode> {
    let total: u64 = rule.backends.iter().map(|(weight, _)| u64::from(*weight)).sum();
    let (point, mut sum) = (rand::random_range(0..total.max(1)), 0);
    let chosen = rule.backends.iter().find(|(weight, _)| {
        sum += u64::from(*weight);
        point < sum
    });
    let main = chosen.map_or(Err(StatusCode::INTERNAL_SERVER_ERROR), |(_, backend)| {
        backend.as_ref().map_err(|status| *status)
    });
    let Some((canary, second)) = &rule.canary else {
        return main;
    };
    let is_pinned = |backend| sticky.is_some_and(|id| backends.has(backend, id));
    let wanted = is_pinned(second) || (!main.is_ok_and(is_pinned) && wants_canary(canary, headers));
    if wanted && backends.is_ready(second) {
        Ok(second)
    } else {
        main
    }
}

fn wants_canary(canary: &Canary, request: &HeaderMap) -> bool {
    let switch = |value| match value {
        "always" => Some(true),
        "never" => Some(false),
        _ => None,
    };
    let header = canary.header.as_ref().and_then(|name| headers::text(request, name));
    let by_header = header.and_then(|value| match &canary.header_value {
        Some(wanted) => wanted.matches(value).then_some(true),
        None => switch(value),
    });
    by_header
        .or_else(|| switch(headers::cookie(request, canary.cookie.as_ref()?)?))
        .unwrap_or_else(|| rand::random_range(0..canary.weight_total.max(1)) < canary.weight)
}

struct Target<'a> {
    backends: &'a Backends,
    backend: &'a Backend,
    protocol: Protocol,
    sticky: Option<&'a str>,
}

impl Target<'_> {
    async fn send(
        &self,
        mut request: Request<Upload>,
        exchange: &Arc<Exchange>,
    ) -> Result<(Response<Incoming>, Lease), StatusCode> {
        let is_empty = request.body().is_end_stream();
        let repeatable = is_empty && request.method().is_idempotent();
        let mut idle_max = Some(if repeatable { IDLE_TIME_MAX } else { RECENTLY });
        let mut failed = Vec::new();
        let mut status = StatusCode::SERVICE_UNAVAILABLE;
        while failed.len() < ENDPOINTS_TRIED_MAX
            && let Some(endpoint) = self.backends.choose(self.backend, self.sticky, &failed)
        {
            let address = endpoint.address;
            status = StatusCode::BAD_GATEWAY;
            // Only the first try uses the pool. A stale connection does not count against its endpoint.
            let pooled = idle_max
                .take()
                .and_then(|idle_max| Lease::reuse(&endpoint, self.protocol, idle_max));
            let mut lease = if let Some(lease) = pooled {
                lease
            } else {
                failed.push(address);
                exchange.allow(exchange.timeouts.connect);
                match exchange
                    .in_time(Box::pin(Lease::connect(endpoint, self.protocol)))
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
            let (head, body) = request.into_parts();
            let copy = repeatable.then(|| head.clone());
            exchange.allow(if is_empty {
                exchange.timeouts.read
            } else {
                exchange.timeouts.send
            });
            let sent = exchange.in_time(lease.send(Request::from_parts(head, body))).await;
            let mut error = match sent.ok_or(StatusCode::GATEWAY_TIMEOUT)? {
                Ok(response) => return Ok((response, lease)),
                Err(error) => error,
            };
            tracing::debug!(%address, error = %error.error(), "an endpoint did not answer");
            let copy = copy.map(|head| {
                Request::from_parts(
                    head,
                    Upload {
                        body: None,
                        bytes_left: 0,
                        exchange: exchange.clone(),
                    },
                )
            });
            request = error
                .take_message()
                .or(copy)
                .ok_or(*exchange.refused.get().unwrap_or(&status))?;
        }
        Err(status)
    }
}

async fn tunnel(client: OnUpgrade, backend: OnUpgrade, exchange: Arc<Exchange>) -> Result<(), BoxError> {
    let watched = |upgraded| {
        let (reader, writer) = tokio::io::split(TokioIo::new(upgraded));
        tokio::io::join(
            InspectReader::new(reader, |_: &[u8]| exchange.allow(exchange.timeouts.read)),
            writer,
        )
    };
    let copy = async {
        let (mut client, mut backend) = (watched(client.await?), watched(backend.await?));
        tokio::io::copy_bidirectional(&mut client, &mut backend).await?;
        Ok(())
    };
    exchange.in_time(copy).await.ok_or("timed out")?
}
