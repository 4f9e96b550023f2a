//! Keeps other sites and other local users off the port.
//!
//! A browser trades a one-time code for the session's secret, and sends that as it would send a token to an API server.
//! A cookie would also go to every other port of this machine.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use http::header::{AUTHORIZATION, HOST, HeaderMap, HeaderName, ORIGIN, SEC_WEBSOCKET_PROTOCOL};
use keelson_machinery::status::ApiError;
use parking_lot::Mutex;
use std::net::SocketAddr;
use subtle::ConstantTimeEq;

pub struct Gate {
    address: SocketAddr,
    secret: String,
    /// The unused codes, each perhaps for only one uid.
    codes: Mutex<Vec<(String, Option<u32>)>>,
}

fn random_text() -> String {
    hex::encode(rand::random::<[u8; 16]>())
}

fn header(headers: &HeaderMap, name: HeaderName) -> &str {
    headers
        .get(name)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default()
}

fn is_same(given: &str, secret: &str) -> bool {
    given.as_bytes().ct_eq(secret.as_bytes()).into()
}

fn bears(headers: &HeaderMap, secret: &str) -> bool {
    is_same(header(headers, AUTHORIZATION), &format!("Bearer {secret}"))
}

/// Refuses a page of another origin, and a name that was made to resolve to loopback. A tunnel may change the port.
pub fn check_site(headers: &HeaderMap) -> Result<(), ApiError> {
    let host = header(headers, HOST);
    let is_local = host
        .parse::<http::uri::Authority>()
        .is_ok_and(|host| ["127.0.0.1", "localhost", "[::1]"].contains(&host.host()));
    match is_local
        && headers
            .get(ORIGIN)
            .is_none_or(|origin| *origin == format!("http://{host}"))
    {
        true => Ok(()),
        false => Err(ApiError::new(
            403,
            "Forbidden",
            "the console serves only its own pages, at 127.0.0.1 or localhost",
        )),
    }
}

impl Gate {
    pub fn new(address: SocketAddr) -> Gate {
        Gate {
            address,
            secret: random_text(),
            codes: Mutex::default(),
        }
    }

    pub fn invite(&self, uid: Option<u32>) -> String {
        let code = random_text();
        self.codes.lock().push((code.clone(), uid));
        format!("http://{}{}#code={code}", self.address, crate::PATH)
    }

    /// Uses a code up. Returns the secret, and whether the code was for any user.
    pub fn redeem(&self, headers: &HeaderMap, peer: SocketAddr) -> Result<(&str, bool), ApiError> {
        let mut codes = self.codes.lock();
        let found = codes.iter().position(|(code, uid)| {
            bears(headers, code) && (uid.is_none() || *uid == socket_owner(peer, self.address))
        });
        let found = found.ok_or_else(|| {
            ApiError::new(
                401,
                "Unauthorized",
                "This address has been used, or is of an earlier start.",
            )
        })?;
        Ok((&self.secret, codes.remove(found).1.is_none()))
    }

    /// Requires the secret. That of a WebSocket is its first subprotocol, which is taken out.
    pub fn admit(&self, headers: &mut HeaderMap) -> Result<(), ApiError> {
        let expected = format!(
            "base64url.bearer.authorization.k8s.io.{}",
            BASE64_URL_SAFE_NO_PAD.encode(&self.secret)
        );
        match header(headers, SEC_WEBSOCKET_PROTOCOL).split_once(',') {
            Some((first, others)) if is_same(first, &expected) => {
                let others = others.trim().parse().map_err(ApiError::internal)?;
                headers.insert(SEC_WEBSOCKET_PROTOCOL, others);
                Ok(())
            }
            _ if bears(headers, &self.secret) => Ok(()),
            _ => Err(ApiError::unauthorized()),
        }
    }
}

/// The uid of the local program that is connected from `from` to `to`.
fn socket_owner(from: SocketAddr, to: SocketAddr) -> Option<u32> {
    const ESTABLISHED: &str = "01";
    let (SocketAddr::V4(from), SocketAddr::V4(to)) = (from, to) else {
        return None;
    };
    let [from, to] = [from, to].map(|end| format!("{:08X}:{:04X}", u32::from_ne_bytes(end.ip().octets()), end.port()));
    std::fs::read_to_string("/proc/net/tcp").ok()?.lines().find_map(|line| {
        match Vec::from_iter(line.split_whitespace())[..] {
            // A socket that its program has closed is listed as root's, in another state.
            [_, local, remote, ESTABLISHED, _, _, _, uid, ..] if local == from && remote == to => uid.parse().ok(),
            _ => None,
        }
    })
}
