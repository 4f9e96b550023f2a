//! Who may use a route, and how much.

use super::pattern::Pattern;
use super::rule::ServerUrl;
use super::template::Template;
use crate::secrets::{Authorities, UsersFormat};
use http::{HeaderName, HeaderValue, Method, StatusCode};
use ipnet::IpNet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// Whether one of `ranges` has `address`.
pub fn is_in(ranges: &[IpNet], address: IpAddr) -> bool {
    ranges.iter().any(|range| range.contains(&address))
}

/// Who may use a route.
#[derive(Default, PartialEq)]
pub struct Access {
    /// The route asks for a check that cannot be made, so nobody may.
    pub closed: bool,
    pub allow: Option<Vec<IpNet>>,
    pub deny: Vec<IpNet>,
    pub basic_auth: Option<BasicAuth>,
    pub external_auth: Option<Box<ExternalAuth>>,
    /// One passed check of address, password or external service is enough.
    pub satisfy_any: bool,
    pub limits: Option<Limits>,
}

impl Access {
    /// Whether some requests are refused.
    pub fn is_restricted(&self) -> bool {
        *self != Access::default()
    }

    /// Whether the source ranges admit an address, if they say anything about it.
    pub fn admits(&self, address: IpAddr) -> Option<bool> {
        if is_in(&self.deny, address) {
            return Some(false);
        }
        Some(is_in(self.allow.as_ref()?, address))
    }
}

/// A check of passwords.
#[derive(PartialEq)]
pub struct BasicAuth {
    /// `namespace/name`.
    pub secret: String,
    pub format: UsersFormat,
    /// The `WWW-Authenticate` header.
    pub challenge: HeaderValue,
}

/// A service that decides about each request, as with nginx's `auth_request`.
#[derive(PartialEq)]
pub struct ExternalAuth {
    pub url: ServerUrl,
    pub method: Method,
    pub request_headers: Vec<(HeaderName, Template)>,
    /// The headers of its response that the backend gets.
    pub response_headers: Vec<HeaderName>,
    /// Where a client goes after a 401.
    pub sign_in: Option<Template>,
    /// Whether its cookies also accompany an error.
    pub always_set_cookie: bool,
    pub cache: Option<AuthCache>,
}

/// Which decisions of an [`ExternalAuth`] are used again.
#[derive(PartialEq)]
pub struct AuthCache {
    /// Keeps apart the decisions of different Ingresses, and of versions of one.
    pub id: u64,
    pub key: Template,
    /// By status. `None` stands for any.
    pub durations: Vec<(Option<StatusCode>, Duration)>,
}

/// What one client address may request of one Ingress on one node.
#[derive(PartialEq)]
pub struct Limits {
    /// The key of the Ingress, under which its counts outlive a translation.
    pub zone: Arc<str>,
    /// Requests in flight.
    pub connections: Option<u32>,
    /// From the limits for a second and for a minute.
    pub rates: [Option<Rate>; 2],
    pub exempt: Vec<IpNet>,
}

/// One request in each `interval`, and `burst` ahead of that.
#[derive(Clone, Copy, PartialEq)]
pub struct Rate {
    pub interval: Duration,
    pub burst: u32,
}

/// A check that one Ingress sets for all paths of its hosts.
pub enum HostGuard {
    /// It cannot be made.
    Closed,
    Certificate(Arc<ClientAuth>),
}

/// The check of clients' certificates.
pub struct ClientAuth {
    pub authorities: Arc<Authorities>,
    pub mode: ClientAuthMode,
    /// The intermediate certificates that a client may add.
    pub depth: usize,
    pub subject: Option<Arc<Pattern>>,
    pub error_page: Option<Template>,
    pub passes_certificate: bool,
}

/// The values of nginx's `ssl_verify_client`.
#[derive(Clone, Copy, PartialEq)]
pub enum ClientAuthMode {
    Off,
    Required,
    Optional,
    /// A certificate of an unknown authority passes too, and the backend is told so.
    OptionalUnverified,
}
