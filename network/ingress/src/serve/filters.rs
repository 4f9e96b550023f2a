//! The filters that answer a request without a backend: access checks, redirects and CORS.

use super::headers;
use super::request::{Outcome, Routed, page};
use crate::routing::Table;
use crate::routing::rule::{Cors, HttpsRedirect, Location};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};

/// A certificate authority fetches these paths over HTTP before the host has a certificate.
const ACME_CHALLENGES: &str = "/.well-known/acme-challenge/";

/// The proxy's own answer, or `None` if the request goes to a backend.
pub(super) async fn intercept(request: &Routed<'_>, table: &Table, head: &Parts) -> Option<Outcome> {
    let rule = &*request.route.rule;
    if needs_https(request, table) {
        let url = format!("https://{}{}", request.host, request.with_query(request.path));
        return Some(redirect(StatusCode::PERMANENT_REDIRECT, url));
    }
    if rule.filters.access.closed {
        return Some(Err(StatusCode::SERVICE_UNAVAILABLE));
    }
    let is_in = |ranges: &[ipnet::IpNet]| ranges.iter().any(|range| range.contains(&request.peer.remote.ip()));
    if is_in(&rule.filters.access.deny) || !rule.filters.access.allow.as_deref().is_none_or(is_in) {
        return Some(Err(StatusCode::FORBIDDEN));
    }
    // A preflight request carries no password.
    if rule.filters.cors.is_some() && head.method == Method::OPTIONS {
        return Some(Ok(page(StatusCode::NO_CONTENT)));
    }
    if let Some((secret, challenge)) = &rule.filters.access.basic_auth {
        let Some(users) = request.peer.proxy.secrets.users(secret) else {
            return Some(Err(StatusCode::SERVICE_UNAVAILABLE));
        };
        if !users
            .admit(headers::text(&head.headers, &header::AUTHORIZATION).unwrap_or_default())
            .await
        {
            let mut response = page(StatusCode::UNAUTHORIZED);
            response
                .headers_mut()
                .insert(header::WWW_AUTHENTICATE, challenge.clone());
            return Some(Ok(response));
        }
    }
    let (status, target) = rule.redirect.as_deref()?;
    Some(redirect(*status, location(request, target)))
}

fn needs_https(request: &Routed, table: &Table) -> bool {
    if request.peer.tls || request.path.starts_with(ACME_CHALLENGES) {
        return false;
    }
    match request.route.rule.filters.https_redirect {
        HttpsRedirect::Never => false,
        HttpsRedirect::Always => true,
        // A certificate for all hosts (no literal characters) does not count.
        HttpsRedirect::IfHostHasTls => table
            .0
            .get(&(None, 443))
            .is_some_and(|site| site.certificates.matching(request.host).any(|(literal, _)| literal > 0)),
    }
}

fn redirect(status: StatusCode, url: String) -> Outcome {
    let mut response = page(status);
    response.headers_mut().insert(
        header::LOCATION,
        url.try_into().map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?,
    );
    Ok(response)
}

fn location(request: &Routed, target: &Location) -> String {
    match target {
        Location::Url(url) => url.replacen("$request_uri", &request.with_query(request.path), 1),
        Location::Parts {
            scheme,
            host,
            port,
            path,
        } => {
            // A new scheme implies its standard port.
            let port = port.or(scheme.is_none().then(|| request.peer.local.port()));
            let scheme = scheme.as_deref().unwrap_or(request.peer.scheme());
            let port = match (scheme, port) {
                (_, None) | ("http", Some(80)) | ("https", Some(443)) => String::new(),
                (_, Some(port)) => format!(":{port}"),
            };
            let host = host.as_deref().unwrap_or(request.host);
            let path = path
                .as_ref()
                .map(|rewrite| rewrite.apply(&request.route.when.path, request.path));
            format!(
                "{scheme}://{host}{port}{}",
                request.with_query(path.as_deref().unwrap_or(request.path))
            )
        }
    }
}

/// Adds the CORS headers to a response, if the request's origin is allowed.
pub fn add_cors(cors: &Cors, origin: Option<HeaderValue>, response: &mut HeaderMap) {
    let allowed = if cors.origins.iter().any(|pattern| pattern == "*") {
        Some(HeaderValue::from_static("*"))
    } else {
        response.append(header::VARY, HeaderValue::from_static("Origin"));
        origin.filter(|origin| {
            origin
                .to_str()
                .is_ok_and(|origin| cors.origins.iter().any(|pattern| is_origin(pattern, origin)))
        })
    };
    if let Some(origin) = allowed {
        response.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        response.extend(cors.headers.clone());
    }
}

fn is_origin(pattern: &str, origin: &str) -> bool {
    let Some((before, after)) = pattern.split_once('*') else {
        return pattern.eq_ignore_ascii_case(origin);
    };
    let label = origin.strip_prefix(before).and_then(|rest| rest.strip_suffix(after));
    label.is_some_and(|label| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    })
}
