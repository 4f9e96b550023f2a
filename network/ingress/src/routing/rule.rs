//! What happens to a request that a route has taken.

use super::access::{Access, HostGuard};
use super::pattern::Pattern;
use super::template::{Template, Url};
use super::{PathMatch, TextMatch};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use keelson_net::tls::ClientConfig;
use keelson_network_policy::Source;
use std::sync::Arc;
use std::time::Duration;

/// The filters of a route and its backends. What the paths of an Ingress have in common is shared, and has no `Clone`:
/// copies would cost the product of its size and their number.
#[derive(Clone, Default)]
pub struct Rule {
    pub origin: Arc<Origin>,
    pub host_guard: Option<Arc<HostGuard>>,
    pub filters: Arc<Filters>,
    /// It applies after the access checks.
    pub redirect: Option<Arc<(StatusCode, Location)>>,
    pub rewrite: Option<Arc<Rewrite>>,
    /// Backends and their weights. The share of an invalid one is answered with its status.
    pub backends: Vec<(u32, Result<Backend, StatusCode>)>,
    pub canary: Option<(Arc<Canary>, Backend)>,
    /// It is set if the rule follows Traefik's rules and has a backend.
    pub traefik_service: Option<Arc<TraefikService>>,
}

/// How Traefik's annotations on a Service want its requests to be sent.
pub struct TraefikService {
    pub affinity: Option<Affinity>,
    /// Whether the backend gets the client's `Host` header, and not its own address.
    pub passes_host: bool,
}

impl Rule {
    /// The rule that refuses all requests in place of this one.
    pub fn closed(self) -> Rule {
        let access = Access {
            closed: true,
            ..Access::default()
        };
        Rule {
            filters: Arc::new(Filters {
                access,
                ..Filters::default()
            }),
            ..self
        }
    }

    /// The cookie that keeps a client on one endpoint. That of the Ingress comes before that of the Service.
    pub fn affinity(&self) -> Option<&Affinity> {
        let of_service = || self.traefik_service.as_ref()?.affinity.as_ref();
        self.filters.affinity.as_ref().or_else(of_service)
    }

    /// Whether it checks something that `other` does not check in the same way.
    pub fn is_stricter_than(&self, other: &Rule) -> bool {
        let guard = |rule: &Rule| rule.host_guard.as_ref().map(Arc::as_ptr);
        let (own, others) = (&self.filters, &other.filters);
        (guard(self).is_some() && guard(self) != guard(other))
            || (!Arc::ptr_eq(own, others) && own.access.is_restricted() && own.access != others.access)
    }
}

/// Where a rule was written and what it names, for variables, the log and metrics.
#[derive(Default)]
pub struct Origin {
    pub namespace: String,
    pub name: String,
    pub host: String,
    pub path: String,
    pub service: String,
    pub port: String,
}

/// The filters that do not depend on the path, in the order in which they apply.
#[derive(Default)]
pub struct Filters {
    pub https_redirect: HttpsRedirect,
    pub access: Access,
    pub cors: Option<Cors>,
    pub body_bytes_max: Option<u64>,
    pub request_headers: HeaderEdits,
    /// Request headers whose values have variables.
    pub computed_headers: Vec<(HeaderName, Template)>,
    pub mirrors: Vec<Mirror>,
    pub affinity: Option<Affinity>,
    /// Requests for which this is the same go to the same endpoint.
    pub hash_by: Option<Template>,
    /// Overrides the `appProtocol` of the Service, for a plain request and for one over TLS.
    pub protocols: Option<[Protocol; 2]>,
    pub backend_tls: Option<Arc<BackendTls>>,
    pub timeouts: Timeouts,
    pub retries: Option<Retries>,
    /// Takes the requests of a backend without endpoints, and makes error pages.
    pub default_backend: Option<Backend>,
    pub response_edits: Option<Box<ResponseEdits>>,
    pub response_headers: HeaderEdits,
    pub bandwidth: Option<Bandwidth>,
    /// Overrides the setting for all routes.
    pub access_log: Option<bool>,
}

/// Gets copies of requests.
pub struct Mirror {
    pub target: MirrorTarget,
    /// From 0 to 1.
    pub share: f64,
    pub with_body: bool,
}

/// Where copies go.
pub enum MirrorTarget {
    Backend(Backend),
    /// With the `Host` header, if it is not that of the URL.
    Url(ServerUrl, Option<Template>),
}

/// When a request goes to another endpoint, beside a failed connection.
pub struct Retries {
    /// Endpoints in all.
    pub tries: usize,
    pub after_timeout: bool,
    pub statuses: Vec<StatusCode>,
}

/// The changes of a response that depend on its request.
pub struct ResponseEdits {
    /// Responses with these statuses are replaced by error pages.
    pub error_statuses: Vec<StatusCode>,
    /// Whether that includes the backend's own.
    pub intercepts_backend: bool,
    pub redirect: Option<Replacement>,
    pub cookie_domain: Option<Replacement>,
    pub cookie_path: Option<Replacement>,
    pub headers: Vec<ResponseHeader>,
}

/// A header of the response that a snippet sets. An empty value is not sent.
pub struct ResponseHeader {
    pub mode: HeaderMode,
    pub name: HeaderName,
    pub value: Template,
}

/// When a [`ResponseHeader`] is sent, and whether others of its name stay.
#[derive(Clone, Copy, PartialEq)]
pub enum HeaderMode {
    Replace,
    Add,
    AddOnSuccess,
}

/// A change of text in a header.
pub struct Replacement {
    pub from: Needle,
    pub to: Template,
}

/// What a [`Replacement`] looks for.
pub enum Needle {
    Prefix(Template),
    Domain(Template),
    /// A match replaces the whole text.
    Pattern(Arc<Pattern>),
}

/// How fast one response is sent.
#[derive(Clone, Copy)]
pub struct Bandwidth {
    /// At least 1,024.
    pub bytes_per_second: u64,
    /// What is sent at full speed first.
    pub free_bytes: u64,
}

/// When a plain request is redirected to HTTPS.
#[derive(Clone, Copy, Default)]
pub enum HttpsRedirect {
    #[default]
    Never,
    IfHostHasTls,
    Always,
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
    Url(Template),
    /// A URL that is followed by the request's query.
    Rewritten(Template),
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
    Template(Template),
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
    pub principal: Principal,
    /// `namespace/name`.
    pub service: String,
    /// The name under which EndpointSlices list the port.
    pub port: String,
    pub protocol: Protocol,
    /// From a BackendTLSPolicy.
    pub tls: Option<Arc<BackendTls>>,
    /// Takes the place of EndpointSlices.
    pub external: Option<Arc<External>>,
}

/// On whose behalf the proxy connects to a server.
#[derive(Clone, PartialEq)]
pub enum Principal {
    /// A tenant has chosen the server, so NetworkPolicies apply as they do to this pod.
    Pod(Arc<Source>),
    /// The settings for all routes name the server.
    Administrator,
}

/// A URL that the proxy requests, and on whose behalf.
#[derive(PartialEq)]
pub struct ServerUrl {
    pub url: Url,
    pub principal: Principal,
}

impl ServerUrl {
    /// Returns the server, once the URL's host and scheme are known.
    pub fn backend(&self, host: String, tls: bool) -> Backend {
        let port = self.url.port.unwrap_or(if tls { 443 } else { 80 });
        Backend {
            principal: self.principal.clone(),
            service: String::new(),
            port: String::new(),
            protocol: Protocol { tls, http2: false },
            tls: None,
            external: Some(Arc::new(External { host, port })),
        }
    }
}

/// A server that is known by its DNS name or address.
pub struct External {
    pub host: String,
    pub port: u16,
}

/// How a backend is verified, and which certificate it is shown.
pub struct BackendTls {
    /// Random. Only requests with the same share connections.
    pub id: u64,
    pub config: Arc<ClientConfig>,
    pub server_name: Option<String>,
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
    /// Whether the cookie also keeps a client with the canary or away from it.
    pub pins_canary: bool,
}

impl Affinity {
    /// The `Set-Cookie` header for the endpoint `id`, on a route that has `matched`.
    pub fn header(&self, id: &str, matched: &PathMatch) -> String {
        let Affinity { cookie, attributes, .. } = self;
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
