//! The headers that a proxy reads, removes and adds.

use super::Peer;
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::request::Parts;
use http::uri::Authority;

const AUTHORITY_BYTES_MAX: usize = 260;

/// The value of a header, if it is text.
pub fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

fn items(headers: &HeaderMap, name: HeaderName, separator: u8) -> impl Iterator<Item = &str> {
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
    (authority.as_str().len() <= AUTHORITY_BYTES_MAX && !authority.as_str().contains('@')).then_some(authority)
}

/// Whether a message asks for or agrees to WebSocket. Other upgrades are not relayed: after one to h2c, a client could
/// send requests that no rule has seen.
pub fn is_websocket(headers: &HeaderMap) -> bool {
    text(headers, &header::UPGRADE).is_some_and(|protocol| protocol.eq_ignore_ascii_case("websocket"))
}

/// Adds the headers of an upgrade to WebSocket.
pub fn add_websocket(headers: &mut HeaderMap) {
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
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
    name.starts_with("x-forwarded-") || matches!(name, "forwarded" | "x-real-ip" | "proxy")
}

/// Turns the headers of a client's request into those for the backend.
pub(super) fn prepare_request(headers: &mut HeaderMap, peer: &Peer, authority: &Authority) -> Result<(), http::Error> {
    let accepts_trailers = items(headers, header::TE, b',').any(|coding| coding == "trailers");
    remove_hop_by_hop(headers);
    let claimed: Vec<_> = headers
        .keys()
        .filter(|name| is_trusted(name.as_str()))
        .cloned()
        .collect();
    for name in claimed {
        headers.remove(name);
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
        let joined = cookies.join(&b"; "[..]).try_into()?;
        headers.insert(header::COOKIE, joined);
    }
    let host = HeaderValue::from_str(authority.as_str())?;
    headers.insert(header::HOST, host.clone());
    headers.insert(const { HeaderName::from_static("x-forwarded-host") }, host);
    headers.insert(
        const { HeaderName::from_static("x-forwarded-for") },
        peer.address.clone(),
    );
    headers.insert(const { HeaderName::from_static("x-real-ip") }, peer.address.clone());
    headers.insert(
        const { HeaderName::from_static("x-forwarded-port") },
        peer.local.port().into(),
    );
    headers.insert(
        const { HeaderName::from_static("x-forwarded-proto") },
        HeaderValue::from_static(peer.scheme()),
    );
    Ok(())
}
