//! The settings that hold for all routes.

use http::{HeaderName, HeaderValue, StatusCode};
use ipnet::IpNet;

/// What the ingress's ConfigMap says to the data plane.
pub struct Config {
    /// Whether connections to the nodes' ports 80 and 443 begin with a PROXY header.
    pub proxy_protocol: bool,
    /// The front proxies whose statements about a client count.
    pub trusted: Vec<IpNet>,
    /// The header in which they name the client.
    pub client_header: Option<HeaderName>,
    /// Whether they also state the scheme, host and port.
    pub forwarded_headers: bool,
    /// Whether their `X-Forwarded-For` is extended, not replaced.
    pub full_forwarded_for: bool,
    pub blocked: Vec<IpNet>,
    /// The `Strict-Transport-Security` header.
    pub hsts: Option<HeaderValue>,
    pub redirect_status: StatusCode,
    pub rate_status: StatusCode,
    pub connections_status: StatusCode,
    pub access_log: bool,
    pub metrics: bool,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            proxy_protocol: false,
            trusted: vec![IpNet::default()],
            client_header: None,
            forwarded_headers: false,
            full_forwarded_for: false,
            blocked: Vec::new(),
            hsts: None,
            redirect_status: StatusCode::PERMANENT_REDIRECT,
            rate_status: StatusCode::SERVICE_UNAVAILABLE,
            connections_status: StatusCode::SERVICE_UNAVAILABLE,
            access_log: false,
            metrics: false,
        }
    }
}
