//! The routing table, in HTTPRoute's model: which rule takes a request. It does no I/O.

pub mod hosts;
pub mod path;
pub mod rule;

use hosts::Hosts;
use http::request::Parts;
use http::{HeaderName, Method};
use percent_encoding::percent_decode_str;
use regex::bytes::Regex;
use rule::Rule;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// All sites, by address and port. A site without an address is served on every address of the node.
#[derive(Default)]
pub struct Table(pub HashMap<(Option<IpAddr>, u16), Site>);

impl Table {
    /// The site of a connection that arrived at `local`.
    pub fn site(&self, local: SocketAddr) -> Option<&Site> {
        let own = self.0.get(&(Some(local.ip()), local.port()));
        own.or_else(|| self.0.get(&(None, local.port())))
    }
}

/// What is served at one address and port.
#[derive(Default)]
pub struct Site {
    pub tls: bool,
    /// The keys of TLS Secrets, by server name.
    pub certificates: Hosts<Vec<String>>,
    /// The routes of each Gateway listener. Only the most specific listener sees a request.
    pub listeners: Hosts<Routes>,
    pub ingresses: Arc<Routes>,
}

impl Site {
    /// The route of a request. Between an Ingress and an HTTPRoute the more specific host wins, then the HTTPRoute.
    pub fn route(&self, host: &str, path: &str, request: &Parts) -> Option<&Route> {
        let listener = self.listeners.matching(host).next().map(|(_, routes)| routes);
        let found = [Some(&*self.ingresses), listener]
            .into_iter()
            .flatten()
            .filter_map(|routes| {
                routes.0.matching(host).find_map(|(rank, routes)| {
                    Some((rank, routes.iter().find(|route| route.when.matches(path, request))?))
                })
            });
        found.max_by_key(|(rank, _)| *rank).map(|(_, route)| &**route)
    }
}

/// Routes by host. After [`Routes::sort`] each list is in the order of precedence.
#[derive(Default)]
pub struct Routes(Hosts<Vec<Arc<Route>>>);

impl Routes {
    /// Adds a route.
    pub fn add(&mut self, host: &str, wildcard: hosts::Wildcard, route: Arc<Route>) {
        self.0.entry(host, wildcard).push(route);
    }

    /// Orders the routes. Among routes of equal precedence, the one added first wins.
    pub fn sort(&mut self) {
        for routes in self.0.values_mut() {
            routes.sort_by_key(|route| route.when.order());
        }
    }
}

/// A condition, and what happens to the requests that meet it. Hosts and listeners share it.
pub struct Route {
    pub when: Match,
    pub rule: Arc<Rule>,
}

/// Conditions that a request must all meet.
#[derive(Default)]
pub struct Match {
    pub path: PathMatch,
    pub method: Option<Method>,
    pub headers: Vec<(HeaderName, TextMatch)>,
    pub query: Vec<(String, TextMatch)>,
}

/// A condition on the normalised path.
#[derive(Default)]
pub enum PathMatch {
    Exact(String),
    /// Whole segments. It has no trailing slash.
    Prefix(String),
    /// Characters, as in a `location` of nginx.
    StartsWith(String),
    /// The expression, and its length as the user wrote it.
    Regex(Arc<Regex>, usize),
    /// Stands in for an expression that has no program: its literal start in any case, and its length.
    StartsLike(String, usize),
    /// Every path, after all other routes of the host.
    #[default]
    Fallback,
}

impl PathMatch {
    /// Matches `path` and everything below it.
    pub fn prefix(path: &str) -> Self {
        PathMatch::Prefix(path::of_rule(path).trim_end_matches('/').to_owned())
    }
}

/// A condition on a header or a query parameter.
pub enum TextMatch {
    Exact(String),
    Regex(Arc<Regex>),
}

impl TextMatch {
    /// Whether `text` meets the condition.
    pub fn matches(&self, text: &str) -> bool {
        match self {
            TextMatch::Exact(wanted) => wanted == text,
            TextMatch::Regex(regex) => regex.is_match(text.as_bytes()),
        }
    }
}

impl Match {
    fn order(&self) -> impl Ord + use<> {
        let path = match &self.path {
            PathMatch::Exact(_) => (2, 0),
            PathMatch::Prefix(path) | PathMatch::StartsWith(path) => (1, path.len().max(1)),
            PathMatch::Regex(_, length) | PathMatch::StartsLike(_, length) => (1, *length),
            PathMatch::Fallback => (0, 0),
        };
        Reverse((path, self.method.is_some(), self.headers.len(), self.query.len()))
    }

    fn matches(&self, path: &str, request: &Parts) -> bool {
        let path_matches = match &self.path {
            PathMatch::Exact(exact) => exact == path,
            PathMatch::Prefix(prefix) => path
                .strip_prefix(prefix)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/')),
            PathMatch::StartsWith(start) => path.starts_with(start),
            PathMatch::Regex(regex, _) => regex.is_match(path.as_bytes()),
            PathMatch::StartsLike(start, _) => path
                .get(..start.len())
                .is_some_and(|own| own.eq_ignore_ascii_case(start)),
            PathMatch::Fallback => true,
        };
        let has_header = |(name, wanted): &(HeaderName, TextMatch)| {
            request
                .headers
                .get(name)
                .is_some_and(|value| wanted.matches(&String::from_utf8_lossy(value.as_bytes())))
        };
        let has_parameter = |(name, wanted): &(String, TextMatch)| {
            let pairs = request.uri.query().unwrap_or_default().split('&');
            pairs
                .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
                .find(|(key, _)| key == name)
                .is_some_and(|(_, value)| wanted.matches(&percent_decode_str(value).decode_utf8_lossy()))
        };
        path_matches
            && self.method.as_ref().is_none_or(|method| method == request.method)
            && self.headers.iter().all(has_header)
            && self.query.iter().all(has_parameter)
    }
}
