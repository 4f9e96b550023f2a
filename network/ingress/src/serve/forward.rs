//! Chooses the backend of an admitted request, and relays the request and its response.

use super::body::{Exchange, Reply};
use super::filters::Admission;
use super::request::{Outcome, Routed};
use super::upstream::Target;
use super::{BoxError, headers, mirror, response, stream};
use crate::backends::{Backends, Preference};
use crate::routing::path;
use crate::routing::rule::{Backend, Canary, Protocol, Rule};
use http::request::Parts;
use http::{HeaderMap, StatusCode, header};
use http_body::Body;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use keelson_net::http::RequestBody;
use std::sync::Arc;

/// Relays a request and returns the backend's response.
pub(super) async fn forward(
    request: &Routed<'_>,
    mut head: Parts,
    body: RequestBody,
    admission: &mut Admission,
) -> Outcome {
    let filters = &*request.route.rule.filters;
    let bytes_left = filters.body_bytes_max.unwrap_or(u64::MAX);
    if body.size_hint().lower() > bytes_left {
        return Err(StatusCode::PAYLOAD_TOO_LARGE);
    }
    let affinity = request.route.rule.affinity();
    let sticky = affinity
        .and_then(|affinity| headers::cookie(&head.headers, &affinity.cookie))
        .map(str::to_owned);
    let sticky = sticky.as_deref();
    let target = target(request, &mut head, sticky)?;
    let upgrade = head
        .extensions
        .remove::<OnUpgrade>()
        .filter(|_| !target.link.protocol.http2);
    let upgrade = upgrade.and_then(|client| Some((client, headers::upgrade(&head.headers)?)));
    prepare(request, &mut head, admission)?;
    let exchange = Exchange::begin(
        request.peer,
        &request.route.rule,
        filters.timeouts,
        admission.slot.take(),
    )?;
    let mut upload = exchange.upload(Some(body));
    upload.bytes_left = bytes_left;
    for mirror in &filters.mirrors {
        mirror::start(mirror, request, &head, &mut upload);
    }
    if target.backend.external.is_some() {
        head.headers.insert(headers::HOPS, headers::next_hop(&head.headers)?);
    }
    if let Some((_, protocol)) = &upgrade {
        headers::add_upgrade(&mut head.headers, protocol.clone());
    }
    let (mut response, lease) = target.send(head, upload, &exchange).await?;

    let agreed = upgrade.as_ref().and_then(|_| headers::upgrade(response.headers()));
    headers::remove_hop_by_hop(response.headers_mut());
    if let Some(affinity) = affinity.filter(|_| sticky != Some(&lease.endpoint.id)) {
        // For the cookie of a Service, only its annotation decides.
        let secure = if request.client.https && filters.affinity.is_some() {
            "; Secure"
        } else {
            ""
        };
        let cookie = affinity.header(&lease.endpoint.id, &request.route.when.path) + secure;
        response.headers_mut().append(
            header::SET_COOKIE,
            cookie.try_into().map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?,
        );
    }
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let (client, protocol) = upgrade.ok_or(StatusCode::BAD_GATEWAY)?;
        let tunnel = tunnel(client, hyper::upgrade::on(&mut response), exchange);
        let load = keelson_net::ThreadLoad::here();
        tokio::spawn(async move {
            let _load = load;
            tunnel
                .await
                .unwrap_or_else(|error| tracing::debug!(%error, "an upgraded connection ended"))
        });
        headers::add_upgrade(response.headers_mut(), agreed.unwrap_or(protocol));
        *response.version_mut() = http::Version::HTTP_11;
        return Ok(response.map(|_| Reply::Own(None)));
    }
    Ok(Reply::relay(response, lease, exchange))
}

fn target<'a>(request: &Routed<'a>, head: &mut Parts, sticky: Option<&'a str>) -> Result<Target<'a>, StatusCode> {
    let (rule, backends) = (&*request.route.rule, &request.peer.proxy.backends);
    let (filters, backend) = (&*rule.filters, choose_backend(rule, backends, &head.headers, sticky));
    if let Some(default) = &filters.default_backend
        && !backend.is_ok_and(|backend| backends.is_ready(backend))
    {
        response::describe_error(&mut head.headers, request, StatusCode::SERVICE_UNAVAILABLE);
        return Ok(Target::new(default));
    }
    let mut target = Target::new(backend?);
    if let Some(service) = &rule.traefik_service {
        target.passes_host = service.passes_host;
        target.link.protocol = traefik_protocol(target.link.protocol, &head.headers);
    }
    if let Some(protocols) = filters.protocols {
        target.link.protocol = protocols[usize::from(request.peer.tls)];
    }
    target.link.tls = target.link.tls.or(filters.backend_tls.as_deref());
    target.retries = filters.retries.as_ref();
    target.preference = match (sticky, &filters.hash_by) {
        (Some(id), _) => Preference::Id(id),
        (None, Some(key)) => Preference::for_key(&request.expand(key, head)),
        (None, None) => Preference::None,
    };
    Ok(target)
}

/// Traefik chooses the version of HTTP for each request: gRPC needs version 2, and an upgrade needs version 1.1.
fn traefik_protocol(protocol: Protocol, request: &HeaderMap) -> Protocol {
    let content_type = headers::text(request, &header::CONTENT_TYPE).unwrap_or_default();
    let is_grpc = content_type.split(['+', ';']).next() == Some("application/grpc");
    Protocol {
        http2: (protocol.http2 || (protocol.tls && is_grpc)) && headers::upgrade(request).is_none(),
        ..protocol
    }
}

fn prepare(request: &Routed, head: &mut Parts, admission: &Admission) -> Result<(), StatusCode> {
    let rule = &request.route.rule;
    let target = match (&rule.rewrite, request.uri.path_and_query()) {
        (Some(rewrite), _) => {
            let target = request.rewrite(rewrite, head);
            // `/files(.*)` with the target `/public/$1` would turn `/files../x` into a path outside `/public`.
            if path::has_segment(target.split('?').next().unwrap_or_default(), &[".."]) {
                return Err(StatusCode::BAD_REQUEST);
            }
            target.try_into()
        }
        (None, Some(target)) if request.is_verbatim && target.as_str().starts_with('/') => Ok(target.clone().into()),
        (None, _) => request.target().try_into(),
    };
    head.uri = target.map_err(|_| StatusCode::BAD_REQUEST)?;
    let computed = rule.filters.computed_headers.iter();
    let computed = Vec::from_iter(computed.map(|(name, value)| (name.clone(), request.header(value, head))));
    headers::prepare_request(&mut head.headers, request.client);
    headers::add_forwarded(&mut head.headers, request)?;
    rule.filters.request_headers.apply(&mut head.headers);
    headers::replace(&mut head.headers, &computed);
    headers::replace(&mut head.headers, &admission.headers);
    request.check_expansions()
}

/// A random backend of a rule.
pub(super) fn by_weight(rule: &Rule) -> Result<&Backend, StatusCode> {
    let total: u64 = rule.backends.iter().map(|(weight, _)| u64::from(*weight)).sum();
    let (point, mut sum) = (rand::random_range(0..total.max(1)), 0);
    let chosen = rule.backends.iter().find(|(weight, _)| {
        sum += u64::from(*weight);
        point < sum
    });
    chosen.map_or(Err(StatusCode::INTERNAL_SERVER_ERROR), |(_, backend)| {
        backend.as_ref().map_err(|status| *status)
    })
}

fn choose_backend<'a>(
    rule: &'a Rule,
    backends: &Backends,
    headers: &HeaderMap,
    sticky: Option<&str>,
) -> Result<&'a Backend, StatusCode> {
    let main = by_weight(rule);
    let Some((canary, second)) = &rule.canary else {
        return main;
    };
    let sticky = sticky.filter(|_| {
        rule.filters
            .affinity
            .as_ref()
            .is_some_and(|affinity| affinity.pins_canary)
    });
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
        Some(wanted) => wanted.matches(value).filter(|matches| *matches),
        None => switch(value),
    });
    by_header
        .or_else(|| switch(headers::cookie(request, canary.cookie.as_ref()?)?))
        .unwrap_or_else(|| rand::random_range(0..canary.weight_total.max(1)) < canary.weight)
}

async fn tunnel(client: OnUpgrade, backend: OnUpgrade, exchange: Arc<Exchange>) -> Result<(), BoxError> {
    exchange.allow(exchange.timeouts.read);
    let (client, backend) = exchange
        .in_time(async { tokio::try_join!(client, backend) })
        .await
        .ok_or("timed out")??;
    stream::splice(
        Box::new(TokioIo::new(client)),
        Box::new(TokioIo::new(backend)),
        &exchange,
    )
    .await
}
