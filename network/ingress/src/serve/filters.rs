//! The filters that answer a request without a backend: access checks, redirects and CORS.

use super::limiter::Slot;
use super::request::{Outcome, Routed, page};
use super::{client_auth, external_auth, headers};
use crate::routing::Table;
use crate::routing::access::{BasicAuth, ExternalAuth, HostGuard, is_in};
use crate::routing::path::ACME_CHALLENGES;
use crate::routing::rule::{Cors, HttpsRedirect, Location};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};

/// What the access checks leave for the rest of a request.
#[derive(Default)]
pub(super) struct Admission {
    /// Headers for the backend, in place of the client's.
    pub headers: Vec<(HeaderName, Option<HeaderValue>)>,
    /// What an authentication service sets in the response.
    pub cookies: Vec<HeaderValue>,
    pub slot: Option<Slot>,
}

/// The proxy's own answer, or `None` if the request goes to a backend.
pub(super) async fn intercept(
    request: &Routed<'_>,
    table: &Table,
    head: &Parts,
    admission: &mut Admission,
) -> Option<Outcome> {
    let (rule, client) = (&*request.route.rule, request.client);
    let access = &rule.filters.access;
    if needs_https(request, table) {
        let host = client
            .authority
            .as_ref()
            .map_or(request.host, |authority| authority.host());
        return Some(redirect(
            table.config.redirect_status,
            format!("https://{host}{}", request.target()),
        ));
    }
    match rule.host_guard.as_deref() {
        _ if access.closed => return Some(Err(StatusCode::SERVICE_UNAVAILABLE)),
        Some(HostGuard::Closed) => return Some(Err(StatusCode::SERVICE_UNAVAILABLE)),
        Some(HostGuard::Certificate(auth))
            if let Some(refusal) = client_auth::check(auth, request, head, admission) =>
        {
            return Some(refusal);
        }
        _ => {}
    }
    if let Some(limits) = &access.limits {
        match request.peer.proxy.limiter.admit(limits, client.ip, &table.config) {
            Ok(slot) => admission.slot = slot,
            Err(status) => return Some(Err(status)),
        }
    }
    let (by_address, has_login) = (
        access.admits(client.ip),
        access.basic_auth.is_some() || access.external_auth.is_some(),
    );
    if is_in(&table.config.blocked, client.ip) || (by_address == Some(false) && !(access.satisfy_any && has_login)) {
        return Some(Err(StatusCode::FORBIDDEN));
    }
    // A preflight request carries no password.
    if rule.filters.cors.is_some() && head.method == Method::OPTIONS {
        return Some(Ok(page(StatusCode::NO_CONTENT)));
    }
    if has_login && let Some(refusal) = Box::pin(check_login(request, head, by_address == Some(true), admission)).await
    {
        return Some(refusal);
    }
    let (status, target) = rule.redirect.as_deref()?;
    Some(redirect(*status, location(request, head, target)))
}

/// The refusal by the password or the authentication service, if any.
async fn check_login(
    request: &Routed<'_>,
    head: &Parts,
    is_listed: bool,
    admission: &mut Admission,
) -> Option<Outcome> {
    let access = &request.route.rule.filters.access;
    let (mut has_passed, mut refusal) = (is_listed, None);
    if let Some(auth) = access
        .basic_auth
        .as_ref()
        .filter(|_| !(access.satisfy_any && has_passed))
    {
        refusal = check_password(auth, request, head).await;
        has_passed = refusal.is_none();
    }
    let known = admission.headers.len();
    // The backend learns no password, and takes no identity from the client, whichever check lets the request in.
    admission
        .headers
        .extend(access.basic_auth.as_ref().map(|_| (header::AUTHORIZATION, None)));
    let Some(auth) = &access.external_auth else {
        return refusal;
    };
    admission
        .headers
        .extend(auth.response_headers.iter().map(|name| (name.clone(), None)));
    let is_decided = if access.satisfy_any {
        has_passed
    } else {
        refusal.is_some()
    };
    if is_decided {
        return refusal;
    }
    let Ok(decision) = external_auth::decide(auth, request, head, &admission.headers[..known]).await else {
        return Some(Err(StatusCode::INTERNAL_SERVER_ERROR));
    };
    let own = follow_decision(auth, &decision, request, head, admission)?;
    refusal.filter(|_| auth.sign_in.is_none()).or(Some(own))
}

async fn check_password(auth: &BasicAuth, request: &Routed<'_>, head: &Parts) -> Option<Outcome> {
    let Some(users) = request.peer.proxy.secrets.users(&auth.secret, auth.format) else {
        return Some(Err(StatusCode::SERVICE_UNAVAILABLE));
    };
    let authorization = headers::text(&head.headers, &header::AUTHORIZATION).unwrap_or_default();
    let is_valid = users.admit(&request.route.rule.origin.namespace, authorization).await;
    (!is_valid).then(|| unauthorized([&auth.challenge]))
}

fn follow_decision(
    auth: &ExternalAuth,
    decision: &external_auth::Decision,
    request: &Routed,
    head: &Parts,
    admission: &mut Admission,
) -> Option<Outcome> {
    admission
        .cookies
        .extend(decision.headers.get_all(header::SET_COOKIE).iter().cloned());
    match (decision.status.as_u16(), &auth.sign_in) {
        (200..300, _) => {
            for name in auth
                .response_headers
                .iter()
                .filter(|name| decision.headers.contains_key(*name))
            {
                let values = Vec::from_iter(decision.headers.get_all(name).iter().map(HeaderValue::as_bytes));
                admission
                    .headers
                    .push((name.clone(), values.join(&b", "[..]).try_into().ok()));
            }
            None
        }
        (401, Some(url)) => Some(redirect(StatusCode::FOUND, request.text(url, head))),
        (401, None) => Some(unauthorized(decision.headers.get_all(header::WWW_AUTHENTICATE))),
        (403, _) => Some(Err(StatusCode::FORBIDDEN)),
        _ => Some(Err(StatusCode::INTERNAL_SERVER_ERROR)),
    }
}

fn unauthorized<'a>(challenges: impl IntoIterator<Item = &'a HeaderValue>) -> Outcome {
    let mut response = page(StatusCode::UNAUTHORIZED);
    response.headers_mut().extend(
        challenges
            .into_iter()
            .map(|value| (header::WWW_AUTHENTICATE, value.clone())),
    );
    Ok(response)
}

fn needs_https(request: &Routed, table: &Table) -> bool {
    if request.client.https || request.path.starts_with(ACME_CHALLENGES) {
        return false;
    }
    match request.route.rule.filters.https_redirect {
        HttpsRedirect::Never => false,
        HttpsRedirect::Always => true,
        HttpsRedirect::IfHostHasTls => table
            .sites
            .get(&(None, 443))
            .is_some_and(|site| site.has_tls(request.host, &request.route.rule.origin.namespace)),
    }
}

/// A response that sends the client to `url`.
pub(super) fn redirect(status: StatusCode, url: String) -> Outcome {
    let mut response = page(status);
    response.headers_mut().insert(
        header::LOCATION,
        url.try_into().map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?,
    );
    Ok(response)
}

fn location(request: &Routed, head: &Parts, target: &Location) -> String {
    match target {
        Location::Url(url) => request.text(url, head),
        Location::Rewritten(url) => request.rewritten(url, head),
        Location::Parts {
            scheme,
            host,
            port,
            path,
        } => {
            // A new scheme implies its standard port.
            let port = port.or(scheme.is_none().then_some(request.client.port));
            let scheme = scheme.as_deref().unwrap_or(request.client.scheme());
            let port = match (scheme, port) {
                (_, None) | ("http", Some(80)) | ("https", Some(443)) => String::new(),
                (_, Some(port)) => format!(":{port}"),
            };
            let host = host.as_deref().unwrap_or(request.host);
            let target = path
                .as_ref()
                .map_or_else(|| request.target(), |rewrite| request.rewrite(rewrite, head));
            format!("{scheme}://{host}{port}{target}")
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
