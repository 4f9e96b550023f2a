//! What happens to a request that a route has taken.

use super::{PathMatch, TextMatch};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use ipnet::IpNet;
use std::sync::Arc;
use std::time::Duration;

/// The filters of a route and its backends. What the paths of an Ingress have in common is shared, and has no `Clone`:
/// copies would cost the product of its size and their number.
#[derive(Default)]
pub struct Rule {
    pub filters: Arc<Filters>,
    /// It applies after the access checks.
    pub redirect: Option<Arc<(StatusCode, Location)>>,
    pub rewrite: Option<Arc<Rewrite>>,
    /// Backends and their weights. The share of an invalid one is answered with its status.
    pub backends: Vec<(u32, Result<Backend, StatusCode>)>,
    pub canary: Option<(Arc<Canary>, Backend)>,
}

/// The filters that do not depend on the path, in the order in which they apply.
#[derive(Default)]
pub struct Filters {
    pub https_redirect: HttpsRedirect,
    pub access: Access,
    pub cors: Option<Cors>,
    pub body_bytes_max: Option<u64>,
    pub request_headers: HeaderEdits,
    pub response_headers: HeaderEdits,
    pub affinity: Option<Affinity>,
    /// Overrides the `appProtocol` of the Service.
    pub protocol: Option<Protocol>,
    pub timeouts: Timeouts,
}

/// When a plain request is redirected to HTTPS.
#[derive(Clone, Copy, Default)]
pub enum HttpsRedirect {
    #[default]
    Never,
    IfHostHasTls,
    Always,
}

/// Who may use a route.
#[derive(Default, PartialEq)]
pub struct Access {
    /// The route asks for a check that cannot be made, so nobody may.
    pub closed: bool,
    pub allow: Option<Vec<IpNet>>,
    pub deny: Vec<IpNet>,
    /// The key of the Secret with the passwords, and the `WWW-Authenticate` challenge.
    pub basic_auth: Option<(String, HeaderValue)>,
}

impl Access {
    /// Whether some requests are refused.
    pub fn is_restricted(&self) -> bool {
        *self != Access::default()
    }
}

/// Cross-origin resource sharing.
pub struct Cors {
    /// `*`, origins, or origins with a star for one label.
    pub origins: Vec<String>,
    /// The other `Access-Control-` headers of a response.
    pub headers: HeaderMap,
}

/// The target of a redirect.
pub enum Location {
    /// A URL, in which `$request_uri` stands for the path and query of the request.
    Url(String),
    /// The URL of the request with some parts replaced.
    Parts {
        scheme: Option<String>,
        host: Option<String>,
        port: Option<u16>,
        path: Option<Rewrite>,
    },
}

/// A change of the path.
pub enum Rewrite {
    Full(String),
    Prefix(String),
    /// `${1}` stands for the first group of the route's regular expression.
    Template(String),
}

impl Rewrite {
    /// The new path of a request that `matched` has taken.
    pub fn apply(&self, matched: &PathMatch, path: &str) -> String {
        let mut new = String::new();
        match (self, matched) {
            (Rewrite::Prefix(to), PathMatch::Prefix(from)) => {
                new.extend([to.trim_end_matches('/'), path.strip_prefix(from).unwrap_or_default()]);
            }
            (Rewrite::Template(template), PathMatch::Regex(regex, _)) => {
                if let Some(groups) = regex.captures(path.as_bytes()) {
                    let mut bytes = Vec::new();
                    groups.expand(template.as_bytes(), &mut bytes);
                    new.push_str(&String::from_utf8_lossy(&bytes));
                }
            }
            (Rewrite::Full(to), _) => new.push_str(to),
            _ => new.push_str(path),
        }
        if !new.starts_with('/') {
            new.insert(0, '/');
        }
        new
    }
}

/// Changes of headers.
#[derive(Default)]
pub struct HeaderEdits {
    pub remove: Vec<HeaderName>,
    pub set: Vec<(HeaderName, HeaderValue)>,
    pub add: Vec<(HeaderName, HeaderValue)>,
}

impl HeaderEdits {
    /// Makes the changes.
    pub fn apply(&self, headers: &mut HeaderMap) {
        for name in &self.remove {
            headers.remove(name);
        }
        for (name, value) in &self.set {
            headers.insert(name, value.clone());
        }
        for (name, value) in &self.add {
            headers.append(name, value.clone());
        }
    }
}

/// A port of a Service.
#[derive(Clone)]
pub struct Backend {
    /// `namespace/name`.
    pub service: String,
    /// The name under which EndpointSlices list the port.
    pub port: String,
    pub protocol: Protocol,
}

/// How the proxy speaks to a backend.
#[derive(Clone, Copy, Default, PartialEq)]
pub struct Protocol {
    pub tls: bool,
    pub http2: bool,
}

/// Which requests go to a second backend: by header, else by cookie, else by weight.
pub struct Canary {
    pub header: Option<HeaderName>,
    pub header_value: Option<TextMatch>,
    pub cookie: Option<String>,
    pub weight: u32,
    pub weight_total: u32,
}

/// The cookie that keeps a client on one endpoint.
pub struct Affinity {
    pub cookie: String,
    pub attributes: String,
}

impl Affinity {
    /// The `Set-Cookie` header for the endpoint `id`, on a route that has `matched`.
    pub fn header(&self, id: &str, matched: &PathMatch) -> String {
        let Affinity { cookie, attributes } = self;
        // Two Services on one host must not overwrite each other's cookie.
        let scope = match matched {
            _ if attributes.contains("; Path=") => return format!("{cookie}={id}{attributes}"),
            PathMatch::Exact(path) | PathMatch::Prefix(path) | PathMatch::StartsWith(path)
                if !path.is_empty() && !path.contains(';') =>
            {
                path
            }
            _ => "/",
        };
        format!("{cookie}={id}{attributes}; Path={scope}")
    }
}

/// How long an exchange with a backend may take.
#[derive(Clone, Copy)]
pub struct Timeouts {
    pub connect: Duration,
    /// The longest pause while the request is sent.
    pub send: Duration,
    /// The longest pause after that.
    pub read: Duration,
    /// From the request to the end of the response.
    pub total: Duration,
}

impl Timeouts {
    /// Stands for no timeout, and can be added to an instant without overflow.
    pub const NEVER: Duration = Duration::from_secs(365 * 24 * 3600);
}

impl Default for Timeouts {
    fn default() -> Self {
        let pause = Duration::from_secs(60);
        Timeouts {
            connect: Duration::from_secs(5),
            send: pause,
            read: pause,
            total: Timeouts::NEVER,
        }
    }
}
