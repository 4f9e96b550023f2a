//! One request: finds its route, applies the filters, and forwards it.

use super::body::Reply;
use super::download::{Download, Throttle};
use super::front::Client;
use super::observe::Record;
use super::{Peer, filters, forward, headers, response};
use crate::routing::{Destination, PathMatch, Route, Site, Table, path};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use keelson_net::http::RequestBody;
use std::borrow::Cow;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

/// A response, or the status of an error page.
pub(super) type Outcome = Result<Response<Reply>, StatusCode>;

/// What is known about a request once it has a route.
pub(super) struct Routed<'a> {
    pub peer: &'a Arc<Peer>,
    pub authority: &'a Authority,
    /// In lower case, without port or trailing dot.
    pub host: &'a str,
    /// Normalised.
    pub path: &'a str,
    /// As the client sent it.
    pub uri: &'a Uri,
    /// Whether the path is passed on as it came, not normalised.
    pub is_verbatim: bool,
    pub client: &'a Client,
    pub route: &'a Route,
    /// The bytes that its templates have become.
    pub expanded: AtomicUsize,
}

impl Routed<'_> {
    /// The path and query that are passed on.
    pub fn target(&self) -> String {
        self.with_query(if self.is_verbatim { self.uri.path() } else { self.path })
    }

    /// `path` followed by the query of the request.
    pub fn with_query(&self, path: &str) -> String {
        match self.uri.query() {
            Some(query) => [path, if path.contains('?') { "&" } else { "?" }, query].concat(),
            None => path.to_owned(),
        }
    }
}

/// Answers a request.
pub(super) async fn answer(peer: Arc<Peer>, request: Request<RequestBody>) -> Result<Response<Download>, Infallible> {
    let peer = &peer;
    let (mut head, body) = request.into_parts();
    let (table, uri, is_head) = (
        peer.proxy.table.load_full(),
        head.uri.clone(),
        head.method == Method::HEAD,
    );
    let forwarded = Client::forwarded(peer, &table.config, &head.headers);
    let client = forwarded.as_deref().unwrap_or(&peer.client);
    let authority = headers::authority(&head, peer);
    let (host, path) = (
        authority.as_ref().map(host_name).unwrap_or_default(),
        path::normalise(uri.path()),
    );
    let routed = match (
        &authority,
        &path,
        table.site(peer.local).filter(|site| site.tls == peer.tls),
    ) {
        _ if head.method == Method::CONNECT => Err(StatusCode::METHOD_NOT_ALLOWED),
        // The connection was made for another name, and the backend of this one does its own TLS.
        (.., Some(site))
            if !site.streams.is_empty() && matches!(site.destination(&host), Destination::Stream { .. }) =>
        {
            Err(StatusCode::MISDIRECTED_REQUEST)
        }
        (Some(authority), Some(path), Some(site)) => find_route(site, &host, path, &head).map(|route| Routed {
            peer,
            authority,
            host: &host,
            path,
            uri: &uri,
            client,
            route,
            expanded: AtomicUsize::new(0),
            is_verbatim: path == uri.path() || is_safe_verbatim(site, &host, route, &head),
        }),
        (Some(_), Some(_), None) => Err(StatusCode::NOT_FOUND),
        _ => Err(StatusCode::BAD_REQUEST),
    };
    headers::identify(&mut head.headers);
    let rule = routed.as_ref().ok().map(|routed| &*routed.route.rule);
    let mut record = Record::begin(&peer.proxy, &table.config, rule, client, &head);
    let mut response = match &routed {
        Ok(routed) => follow_route(routed, &table, head, body).await,
        Err(status) => page(*status),
    };
    if is_head && let Reply::Own(text) = response.body_mut() {
        *text = None;
    }
    if let Some(hsts) = table.config.hsts.as_ref().filter(|_| peer.tls) {
        response
            .headers_mut()
            .insert(header::STRICT_TRANSPORT_SECURITY, hsts.clone());
    }
    if let Some(record) = &mut record {
        record.respond(&response);
    }
    let throttle = rule.and_then(|rule| rule.filters.bandwidth).map(Throttle::new);
    Ok(response.map(|reply| Download {
        reply,
        record,
        throttle,
    }))
}

/// A response that only states its status.
pub(super) fn page(status: StatusCode) -> Response<Reply> {
    let text = (status != StatusCode::NO_CONTENT).then(|| format!("{status}\n").into());
    let mut response = Response::new(Reply::Own(text));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    response
}

fn host_name(authority: &Authority) -> Cow<'_, str> {
    match authority.host().trim_end_matches('.') {
        host if host.bytes().any(|byte| byte.is_ascii_uppercase()) => host.to_ascii_lowercase().into(),
        host => host.into(),
    }
}

async fn follow_route(request: &Routed<'_>, table: &Table, head: Parts, body: RequestBody) -> Response<Reply> {
    let filters = &*request.route.rule.filters;
    let cors = filters
        .cors
        .as_ref()
        .map(|cors| (cors, head.headers.get(header::ORIGIN).cloned()));
    let edits = filters
        .response_edits
        .as_ref()
        .map(|edits| (edits, Box::new(head.clone())));
    let mut admission = filters::Admission::default();
    let outcome = match filters::intercept(request, table, &head, &mut admission).await {
        Some(outcome) => outcome,
        None => forward::forward(request, head, body, &mut admission).await,
    };
    let mut response = outcome.unwrap_or_else(page);
    if let Some((edits, head)) = edits {
        response = Box::pin(response::edit(edits, request, &head, response)).await;
    }
    if let Err(status) = request.check_expansions() {
        return page(status);
    }
    if let Some(auth) = &filters.access.external_auth
        && (auth.always_set_cookie || response.status().as_u16() < 400)
    {
        for cookie in admission.cookies {
            response.headers_mut().append(header::SET_COOKIE, cookie);
        }
    }
    filters.response_headers.apply(response.headers_mut());
    if let Some((cors, origin)) = cors {
        filters::add_cors(cors, origin, response.headers_mut());
    }
    response
}

fn find_route<'a>(site: &'a Site, host: &str, path: &str, head: &Parts) -> Result<&'a Route, StatusCode> {
    let route = site.route(host, path, head).ok_or(StatusCode::NOT_FOUND)?;
    // `/open/..%2Fadmin` must not reach a backend without the checks of `/admin`.
    if path::is_ambiguous(path) {
        let other = site.route(host, &path::lenient(path).ok_or(StatusCode::BAD_REQUEST)?, head);
        // nginx decodes `%2F` before it matches, so it is no way around a look-ahead.
        let is_excluded = matches!(&route.when.path, PathMatch::Regex(pattern, _) if pattern.looks_around())
            && other.is_none_or(|other| !std::ptr::eq(other, route));
        if is_excluded || other.map_or(path.contains(".."), |other| other.rule.is_stricter_than(&route.rule)) {
            return Err(StatusCode::BAD_REQUEST);
        }
    }
    Ok(route)
}

/// Whether a backend that does not normalise the client's path stays within what `route` allows. To such a backend,
/// `/admin/../open` is below `/admin`.
fn is_safe_verbatim(site: &Site, host: &str, route: &Route, head: &Parts) -> bool {
    let raw = head.uri.path();
    let literal = site.route(host, raw, head);
    if !path::has_segment(raw, &[".", ".."]) {
        return literal.is_none_or(|other| !other.rule.is_stricter_than(&route.rule));
    }
    // Beside escapes or empty segments, backends also disagree on which segment `..` removes.
    !path::is_ambiguous(raw) && !raw.contains("//") && literal.is_some_and(|other| std::ptr::eq(other, route))
}
