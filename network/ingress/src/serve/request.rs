//! One request: finds its route, applies the filters, and forwards it.

use super::body::Reply;
use super::{Peer, filters, forward, headers};
use crate::routing::{Route, Table, path};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use hyper::body::Incoming;
use std::sync::Arc;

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
    pub query: Option<&'a str>,
    pub route: &'a Route,
}

impl Routed<'_> {
    /// `path` followed by the query of the request.
    pub fn with_query(&self, path: &str) -> String {
        match self.query {
            Some(query) => [path, if path.contains('?') { "&" } else { "?" }, query].concat(),
            None => path.to_owned(),
        }
    }
}

/// Answers a request.
pub(super) async fn answer(peer: &Arc<Peer>, request: Request<Incoming>) -> Response<Reply> {
    let is_head = request.method() == Method::HEAD;
    let mut response = try_answer(peer, request).await.unwrap_or_else(page);
    if is_head && let Reply::Own(text) = response.body_mut() {
        *text = None;
    }
    response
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

async fn try_answer(peer: &Arc<Peer>, request: Request<Incoming>) -> Outcome {
    let (head, body) = request.into_parts();
    if head.method == Method::CONNECT {
        return Err(StatusCode::METHOD_NOT_ALLOWED);
    }
    let uri = head.uri.clone();
    let authority = &headers::authority(&head, peer).ok_or(StatusCode::BAD_REQUEST)?;
    let host = &authority.host().trim_end_matches('.').to_ascii_lowercase();
    let path = &*path::normalise(uri.path()).ok_or(StatusCode::BAD_REQUEST)?;
    let table = peer.proxy.table.load_full();
    let route = find_route(&table, peer, host, path, &head)?;
    let routed = Routed {
        peer,
        authority,
        host,
        path,
        query: uri.query(),
        route,
    };
    let cors = route
        .rule
        .filters
        .cors
        .as_ref()
        .map(|cors| (cors, head.headers.get(header::ORIGIN).cloned()));
    let outcome = match filters::intercept(&routed, &table, &head).await {
        Some(outcome) => outcome,
        None => forward::forward(&routed, head, body).await,
    };
    let mut response = outcome.unwrap_or_else(page);
    route.rule.filters.response_headers.apply(response.headers_mut());
    if let Some((cors, origin)) = cors {
        filters::add_cors(cors, origin, response.headers_mut());
    }
    Ok(response)
}

fn find_route<'a>(
    table: &'a Table,
    peer: &Peer,
    host: &str,
    path: &str,
    head: &Parts,
) -> Result<&'a Route, StatusCode> {
    let site = table
        .site(peer.local)
        .filter(|site| site.tls == peer.tls)
        .ok_or(StatusCode::NOT_FOUND)?;
    let route = site.route(host, path, head).ok_or(StatusCode::NOT_FOUND)?;
    // `/open/..%2Fadmin` must not reach a backend without the checks of `/admin`.
    if path::is_ambiguous(path) {
        let other = site.route(host, &path::lenient(path).ok_or(StatusCode::BAD_REQUEST)?, head);
        if other.map_or(path.contains(".."), |other| {
            other.rule.filters.access.is_restricted() && other.rule.filters.access != route.rule.filters.access
        }) {
            return Err(StatusCode::BAD_REQUEST);
        }
    }
    Ok(route)
}
