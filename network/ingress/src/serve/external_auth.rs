//! Asks an authentication service about a request.

use super::body::Exchange;
use super::headers;
use super::recent::Recent;
use super::request::Routed;
use super::upstream::{Target, discard};
use crate::limits::{AUTH_CACHE_ENTRIES_MAX, AUTH_CACHE_ENTRY_BYTES_MAX};
use crate::routing::access::{AuthCache, ExternalAuth};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, header};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The status of the service's response, and those of its headers that are used.
pub struct Decision {
    pub status: StatusCode,
    pub headers: HeaderMap,
}

/// Decisions and when they expire, by a digest of their key.
pub type Cache = Mutex<Recent<[u8; 32], (Arc<Decision>, Instant), AUTH_CACHE_ENTRIES_MAX>>;

/// The service's decision. It also gets the headers `known`, which earlier checks have set.
pub(super) async fn decide(
    auth: &ExternalAuth,
    request: &Routed<'_>,
    head: &Parts,
    known: &[(HeaderName, Option<HeaderValue>)],
) -> Result<Arc<Decision>, StatusCode> {
    let decisions = &request.peer.proxy.decisions;
    let cache = auth
        .cache
        .as_ref()
        .map(|cache| (cache, request.expand(&cache.key, head)));
    request.check_expansions()?;
    // A client that logs in by something else than the key must not admit all who send nothing.
    let cache = cache.filter(|(_, key)| !key.is_empty()).map(|(cache, key)| {
        let scope = format!("{} {} {:?}", cache.id, request.host, request.route.rule.origin.path);
        (
            cache,
            Sha256::new_with_prefix(scope).chain_update(key).finalize().into(),
        )
    });
    if let Some((_, key)) = &cache
        && let Some((decision, expiry)) = decisions.lock().get(key)
        && Instant::now() < *expiry
    {
        return Ok(decision.clone());
    }
    let response = send(auth, request, head, known).await?;
    let is_used =
        |name| name == header::SET_COOKIE || name == header::WWW_AUTHENTICATE || auth.response_headers.contains(name);
    let used = response.headers.iter().filter(|(name, _)| is_used(*name));
    // Copies, because each value keeps the connection's whole buffer alive.
    let headers = used
        .filter_map(|(name, value)| Some((name.clone(), value.as_bytes().try_into().ok()?)))
        .collect();
    let decision = Arc::new(Decision {
        status: response.status,
        headers,
    });
    if let Some((cache, key)) = cache
        && let Some(duration) = lifetime(cache, &decision, &response.headers)
    {
        let entry = (decision.clone(), Instant::now() + duration);
        decisions.lock().entry(key, || entry.clone()).clone_from(&entry);
    }
    Ok(decision)
}

async fn send(
    auth: &ExternalAuth,
    request: &Routed<'_>,
    head: &Parts,
    known: &[(HeaderName, Option<HeaderValue>)],
) -> Result<http::response::Parts, StatusCode> {
    let (backend, host, target) = request.locate(&auth.url, head)?;
    let mut own = Request::new(()).into_parts().0;
    (own.method, own.uri, own.headers) = (auth.method.clone(), target, head.headers.clone());
    let headers = &mut own.headers;
    headers::prepare_request(headers, request.client);
    headers.remove(header::CONTENT_LENGTH);
    if matches!(own.method, Method::POST | Method::PUT | Method::PATCH) {
        headers.insert(header::CONTENT_LENGTH, 0.into());
    }
    headers.insert(header::HOST, host);
    headers::replace(headers, known);
    for (name, value) in &auth.request_headers {
        headers::replace(headers, &[(name.clone(), request.header(value, head))]);
    }
    headers.insert(headers::HOPS, headers::next_hop(&head.headers)?);
    request.check_expansions()?;
    let exchange = Exchange::begin(
        request.peer,
        &request.route.rule,
        request.route.rule.filters.timeouts,
        None,
    )?;
    let (response, body) = Target::new(&backend)
        .fetch(own, exchange.upload(None))
        .await?
        .into_parts();
    discard(body).await;
    Ok(response)
}

fn lifetime(cache: &AuthCache, decision: &Decision, response: &HeaderMap) -> Option<Duration> {
    let bytes: usize = decision
        .headers
        .iter()
        .map(|(name, value)| name.as_str().len() + value.len())
        .sum();
    if bytes > AUTH_CACHE_ENTRY_BYTES_MAX || response.contains_key(header::SET_COOKIE) {
        return None;
    }
    let mut duration = cache
        .durations
        .iter()
        .find(|(status, _)| status.is_none_or(|status| status == decision.status))?
        .1;
    for directive in headers::items(response, header::CACHE_CONTROL, b',').map(str::to_ascii_lowercase) {
        match directive.split_once('=').unwrap_or((&directive, "")) {
            ("no-cache" | "no-store" | "private", _) => return None,
            ("max-age" | "s-maxage", seconds) => duration = duration.min(Duration::from_secs(seconds.parse().ok()?)),
            _ => {}
        }
    }
    Some(duration)
}
