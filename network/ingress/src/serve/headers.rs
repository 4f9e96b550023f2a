//! The headers that a proxy reads, removes and adds.

use super::Peer;
use super::front::Client;
use super::request::Routed;
use crate::limits::HOPS_MAX;
use http::StatusCode;
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::request::Parts;
use http::uri::Authority;

const AUTHORITY_BYTES_MAX: usize = 260;
/// How many headers the proxy adds to an ordinary request.
const ADDED_HEADERS: usize = 8;
/// Names a request in the logs of the proxy and of the backend.
pub const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
/// The addresses of the client and of the proxies in between.
pub const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
/// Counts how often a request was sent to a server that may be the ingress itself.
pub const HOPS: HeaderName = HeaderName::from_static("x-keelson-hops");

/// The value of a header, if it is text.
pub fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// The items of a header that is a list.
pub fn items(headers: &HeaderMap, name: HeaderName, separator: u8) -> impl Iterator<Item = &str> {
    let items = headers
        .get_all(name)
        .into_iter()
        .flat_map(move |value| value.as_bytes().split(move |byte| *byte == separator));
    items.filter_map(|item| str::from_utf8(item.trim_ascii()).ok())
}

/// The value of a cookie.
pub fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    items(headers, header::COOKIE, b';').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

/// The host and port that a request is for, unless they are missing, ambiguous or malformed.
pub(super) fn authority(request: &Parts, peer: &Peer) -> Option<Authority> {
    let mut hosts = request.headers.get_all(header::HOST).iter();
    let authority = match (request.uri.authority(), hosts.next(), hosts.next()) {
        (Some(authority), _, None) => authority.clone(),
        (None, Some(host), None) => host.as_bytes().try_into().ok()?,
        (None, None, _) if request.version == http::Version::HTTP_10 => peer.local.to_string().parse().ok()?,
        _ => return None,
    };
    Some(authority).filter(is_host)
}

/// Whether an authority is a host with an optional port.
pub fn is_host(authority: &Authority) -> bool {
    authority.as_str().len() <= AUTHORITY_BYTES_MAX && !authority.as_str().contains('@')
}

/// The user that a request claims to be.
pub fn user(headers: &HeaderMap) -> Option<String> {
    let (name, _) = crate::htpasswd::credentials(text(headers, &header::AUTHORIZATION)?)?;
    String::from_utf8(name).ok()
}

/// The protocol that a message asks for or agrees to. An upgrade to HTTP/2 or TLS is not relayed: after it, a client
/// could send requests that no rule has seen.
pub fn upgrade(headers: &HeaderMap) -> Option<HeaderValue> {
    let mut names = text(headers, &header::UPGRADE)?.split([',', '/', ' ', '\t', ';']);
    let carries_http = names.any(|name| {
        ["h2c", "h2", "h2c-14", "http", "tls"]
            .iter()
            .any(|known| name.eq_ignore_ascii_case(known))
    });
    headers
        .get(header::UPGRADE)
        .filter(|value| !carries_http && !value.is_empty())
        .cloned()
}

/// Adds the headers of an upgrade.
pub fn add_upgrade(headers: &mut HeaderMap, protocol: HeaderValue) {
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, protocol);
}

/// Whether a header is about one connection and not about the message.
pub fn is_hop_by_hop(name: &str) -> bool {
    matches!(
        name,
        "connection"
            | "keep-alive"
            | "proxy-connection"
            | "proxy-authenticate"
            | "proxy-authorization"
            | "te"
            | "transfer-encoding"
            | "upgrade"
    )
}

/// Removes the hop-by-hop headers, and those that `Connection` names.
pub fn remove_hop_by_hop(headers: &mut HeaderMap) {
    // The length does not describe a chunked body (RFC 9112, section 6.3).
    if headers.contains_key(header::TRANSFER_ENCODING) {
        headers.remove(header::CONTENT_LENGTH);
    }
    let named = items(headers, header::CONNECTION, b',').filter_map(|name| name.parse().ok());
    let names: Vec<HeaderName> = headers
        .keys()
        .filter(|name| is_hop_by_hop(name.as_str()))
        .cloned()
        .chain(named)
        .collect();
    for name in names {
        headers.remove(name);
    }
}

/// Whether a backend may take a header for the proxy's word. CGI and its heirs read `_` as `-`.
fn is_trusted(name: &str) -> bool {
    if name.contains('_') {
        return is_trusted(&name.replace('_', "-"));
    }
    name.starts_with("x-forwarded-")
        || matches!(
            name,
            "forwarded" | "x-real-ip" | "x-scheme" | "x-original-forwarded-for" | "proxy"
        )
}

/// Turns the headers of a client's request into those for a server behind the proxy.
pub(super) fn prepare_request(headers: &mut HeaderMap, client: &Client) {
    let accepts_trailers = items(headers, header::TE, b',').any(|coding| coding == "trailers");
    remove_hop_by_hop(headers);
    let chain = headers.remove(FORWARDED_FOR);
    let claimed: Vec<_> = headers
        .keys()
        .filter(|name| is_trusted(name.as_str()))
        .cloned()
        .collect();
    for name in claimed {
        headers.remove(name);
    }
    if let Some(chain) = chain {
        headers.insert(const { HeaderName::from_static("x-original-forwarded-for") }, chain);
    }
    // hyper answers it when the body is first read.
    headers.remove(header::EXPECT);
    if accepts_trailers {
        headers.insert(header::TE, HeaderValue::from_static("trailers"));
    }
    // HTTP/2 may split the cookies, and HTTP/1.1 allows one header.
    if headers.get_all(header::COOKIE).iter().nth(1).is_some() {
        let cookies: Vec<_> = headers
            .get_all(header::COOKIE)
            .iter()
            .map(HeaderValue::as_bytes)
            .collect();
        if let Ok(joined) = cookies.join(&b"; "[..]).try_into() {
            headers.insert(header::COOKIE, joined);
        }
    }
    headers.insert(
        FORWARDED_FOR,
        client.chain_header.as_ref().unwrap_or(&client.ip_header).clone(),
    );
    headers.insert(const { HeaderName::from_static("x-real-ip") }, client.ip_header.clone());
}

/// Tells a backend which host, port and scheme the client has asked for.
pub(super) fn add_forwarded(headers: &mut HeaderMap, request: &Routed) -> Result<(), StatusCode> {
    let client = request.client;
    let value = |authority: &Authority| match headers.get(header::HOST) {
        Some(host) if host == authority.as_str() => Ok(host.clone()),
        _ => authority.as_str().parse().map_err(|_| StatusCode::BAD_REQUEST),
    };
    let host = value(client.authority.as_ref().unwrap_or(request.authority))?;
    headers.insert(header::HOST, host.clone());
    headers.insert(const { HeaderName::from_static("x-forwarded-host") }, host);
    headers.insert(
        const { HeaderName::from_static("x-forwarded-port") },
        client.port_header.clone(),
    );
    for name in [
        const { HeaderName::from_static("x-forwarded-proto") },
        const { HeaderName::from_static("x-forwarded-scheme") },
        const { HeaderName::from_static("x-scheme") },
    ] {
        headers.insert(name, HeaderValue::from_static(client.scheme()));
    }
    Ok(())
}

/// Gives a request an id, unless it has one, and makes room for the proxy's other headers.
pub fn identify(headers: &mut HeaderMap) {
    headers.reserve(ADDED_HEADERS);
    if headers.get(REQUEST_ID).is_none_or(HeaderValue::is_empty) {
        let mut id = [0; 32];
        // `from_owner` allocates once. A copied value allocates again when it is first cloned.
        if hex::encode_to_slice(rand::random::<u128>().to_ne_bytes(), &mut id).is_ok()
            && let Ok(id) = HeaderValue::from_maybe_shared(bytes::Bytes::from_owner(id))
        {
            headers.insert(REQUEST_ID, id);
        }
    }
}

/// Sets or removes headers that a backend trusts, and removes the client's spellings of them with `_`.
pub fn replace(headers: &mut HeaderMap, new: &[(HeaderName, Option<HeaderValue>)]) {
    fn dashed(name: &HeaderName) -> impl Iterator<Item = u8> {
        name.as_str().bytes().map(|byte| if byte == b'_' { b'-' } else { byte })
    }
    for (name, value) in new {
        for alike in Vec::from_iter(headers.keys().filter(|other| dashed(other).eq(dashed(name))).cloned()) {
            headers.remove(alike);
        }
        headers.extend(value.clone().map(|value| (name.clone(), value)));
    }
}

/// The value of [`HOPS`] for a request that this one causes. Fails if requests go round in a circle.
pub fn next_hop(request: &HeaderMap) -> Result<HeaderValue, StatusCode> {
    match text(request, &HOPS).and_then(|hops| hops.parse().ok()).unwrap_or(0) {
        hops @ ..HOPS_MAX => Ok((hops + 1).into()),
        _ => Err(StatusCode::LOOP_DETECTED),
    }
}
