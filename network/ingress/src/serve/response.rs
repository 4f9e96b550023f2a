//! Changes a backend's response: error pages, and the addresses in redirects and cookies.

use super::body::{Exchange, Reply};
use super::headers;
use super::request::{Outcome, Routed, page};
use super::upstream::Target;
use crate::routing::rule::{Backend, HeaderMode, Needle, Replacement, ResponseEdits, ResponseHeader};
use http::request::Parts;
use http::{HeaderMap, HeaderName, Method, Request, Response, StatusCode, header};

/// What one search counts as among the expansions of a request, since a cookie can repeat an attribute many times.
const SEARCH_BYTES: usize = 1024;

/// Applies `edits` to the response to the request `head`.
pub(super) async fn edit(
    edits: &ResponseEdits,
    request: &Routed<'_>,
    head: &Parts,
    mut response: Response<Reply>,
) -> Response<Reply> {
    let (status, is_relayed) = (response.status(), matches!(response.body(), Reply::Relayed { .. }));
    if edits.error_statuses.contains(&status) && (edits.intercepts_backend || !is_relayed) {
        let challenge = response.headers_mut().remove(header::WWW_AUTHENTICATE);
        response = page(status);
        if let Some(backend) = &request.route.rule.filters.default_backend {
            response = error_page(backend, request, head, status).await.unwrap_or(response);
        }
        response
            .headers_mut()
            .extend(challenge.map(|value| (header::WWW_AUTHENTICATE, value)));
    } else if is_relayed {
        for (name, value) in response.headers_mut() {
            let Ok(text) = value.to_str() else { continue };
            let replace = |by: &Option<Replacement>, text: &str| replace(by.as_ref()?, request, head, text);
            let attribute = |part: &str| {
                let (key, text) = part.split_once('=')?;
                let new = match &*key.trim().to_ascii_lowercase() {
                    "domain" => replace(&edits.cookie_domain, text),
                    "path" => replace(&edits.cookie_path, text),
                    _ => None,
                };
                Some(format!("{key}={}", new?))
            };
            let new = match name.as_str() {
                "location" => replace(&edits.redirect, text),
                "refresh" => text
                    .split_once("url=")
                    .and_then(|(delay, url)| Some(format!("{delay}url={}", replace(&edits.redirect, url)?))),
                "set-cookie" => text.split_once(';').map(|(cookie, attributes)| {
                    let parts = attributes
                        .split(';')
                        .map(|part| attribute(part).unwrap_or_else(|| part.into()));
                    format!("{cookie};{}", Vec::from_iter(parts).join(";"))
                }),
                _ => None,
            };
            if let Some(new) = new.and_then(|new| new.try_into().ok()) {
                *value = new;
            }
        }
    }
    let is_success = matches!(
        response.status().as_u16(),
        200 | 201 | 204 | 206 | 301..=304 | 307 | 308
    );
    for ResponseHeader { mode, name, value } in &edits.headers {
        if *mode == HeaderMode::Replace {
            response.headers_mut().remove(name);
        }
        if let Some(value) = request
            .header(value, head)
            .filter(|_| is_success || *mode != HeaderMode::AddOnSuccess)
        {
            response.headers_mut().append(name, value);
        }
    }
    response
}

fn replace(Replacement { from, to }: &Replacement, request: &Routed, head: &Parts, text: &str) -> Option<String> {
    request.charge(SEARCH_BYTES);
    request.check_expansions().ok()?;
    match from {
        Needle::Prefix(prefix) => Some(request.text(to, head) + text.strip_prefix(&request.text(prefix, head))?),
        Needle::Domain(domain) => {
            let (dot, name) = text.split_at(usize::from(text.starts_with('.')));
            let is_same = name.eq_ignore_ascii_case(request.text(domain, head).trim_start_matches('.'));
            is_same.then(|| [dot, request.text(to, head).trim_start_matches('.')].concat())
        }
        Needle::Pattern(pattern) => String::from_utf8(request.expand_with(to, head, text, pattern.groups(text)?)).ok(),
    }
}

async fn error_page(backend: &Backend, request: &Routed<'_>, head: &Parts, status: StatusCode) -> Outcome {
    let mut own = Request::new(()).into_parts().0;
    if head.method == Method::HEAD {
        own.method = Method::HEAD;
    }
    own.headers = head.headers.clone();
    headers::prepare_request(&mut own.headers, request.client);
    headers::add_forwarded(&mut own.headers, request)?;
    own.headers.remove(header::CONTENT_LENGTH);
    own.headers.remove(header::AUTHORIZATION);
    own.headers.insert(headers::HOPS, headers::next_hop(&head.headers)?);
    describe_error(&mut own.headers, request, status);
    let exchange = Exchange::begin(
        request.peer,
        &request.route.rule,
        request.route.rule.filters.timeouts,
        None,
    )?;
    Target::new(backend).fetch(own, exchange.upload(None)).await
}

/// Adds the headers from which a default backend makes its page.
pub(super) fn describe_error(headers: &mut HeaderMap, request: &Routed, status: StatusCode) {
    let (origin, target) = (&request.route.rule.origin, request.target());
    let format = headers::text(headers, &header::ACCEPT).unwrap_or_default();
    let all = [
        ("x-code", status.as_str()),
        ("x-format", format),
        ("x-original-uri", &target),
        ("x-namespace", &origin.namespace),
        ("x-ingress-name", &origin.name),
        ("x-service-name", &origin.service),
        ("x-service-port", &origin.port),
    ];
    let all = all.map(|(name, value)| {
        (
            HeaderName::from_static(name),
            value.parse().ok().filter(|_| !value.is_empty()),
        )
    });
    headers::replace(headers, &all);
}
