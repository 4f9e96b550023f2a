//! The routing table, in HTTPRoute's model: which rule takes a request. It does no I/O.

pub mod access;
pub mod config;
pub mod hosts;
pub mod path;
pub mod pattern;
pub mod rule;
pub mod template;

use crate::secrets::Authorities;
use hosts::Hosts;
use http::request::Parts;
use http::{HeaderName, Method};
use pattern::Pattern;
use percent_encoding::percent_decode_str;
use rule::Rule;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, LazyLock};

/// Takes a request if it is unknown whether a route does, because a regular expression has run out of steps.
static UNDECIDED: LazyLock<Route> = LazyLock::new(|| Route {
    when: Match::default(),
    rule: Arc::new(Rule::default().closed()),
});

/// Everything that the data plane needs of a translation.
#[derive(Default)]
pub struct Table {
    /// By address and port. A site without an address is served on every address of the node.
    pub sites: HashMap<(Option<IpAddr>, u16), Site>,
    pub config: Arc<config::Config>,
}

impl Table {
    /// Returns the origin of every rule for HTTP, some of them more than once.
    pub fn origins(&self) -> impl Iterator<Item = &rule::Origin> {
        // All sites that serve Ingresses share them.
        let ingresses = self
            .sites
            .values()
            .map(|site| &*site.ingresses)
            .find(|routes| !routes.0.is_empty());
        let all = self
            .sites
            .values()
            .flat_map(|site| site.listeners.values())
            .chain(ingresses);
        all.flat_map(|routes| routes.0.values())
            .flatten()
            .map(|route| &*route.rule.origin)
    }

    /// The site of a connection that arrived at `local`.
    pub fn site(&self, local: SocketAddr) -> Option<&Site> {
        let own = self.sites.get(&(Some(local.ip()), local.port()));
        own.or_else(|| self.sites.get(&(None, local.port())))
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
    /// The authorities whose certificates a client is asked for, by server name.
    pub client_authorities: Hosts<Vec<Arc<Authorities>>>,
    pub streams: Hosts<StreamListener>,
    pub proxy_protocol: bool,
}

/// Routes whole connections by their TLS server name.
#[derive(Default)]
pub struct StreamListener {
    pub terminates: bool,
    pub routes: Routes,
}

/// What becomes of a TLS connection.
pub enum Destination {
    Http,
    Stream { rule: Arc<Rule>, terminates: bool },
    None,
}

impl Site {
    /// Who takes a connection for this server name. The more specific host wins, then the stream.
    pub fn destination(&self, name: &str) -> Destination {
        let listener = self.listeners.matching(name).next();
        let listener = listener.map(|(rank, routes)| routes.0.matching(name).next().map_or(rank, |(rank, _)| rank));
        let http = listener.max(self.ingresses.0.matching(name).next().map(|(rank, _)| rank));
        if let Some((_, listener)) = self.streams.matching(name).next()
            && let Some((rank, routes)) = listener.routes.0.matching(name).next()
            && let Some(route) = routes.first().filter(|_| Some(rank) >= http)
        {
            return Destination::Stream {
                rule: route.rule.clone(),
                terminates: listener.terminates,
            };
        }
        if http.is_some() || !self.ingresses.0.is_empty() {
            Destination::Http
        } else {
            Destination::None
        }
    }

    /// The route of a request. Between an Ingress and an HTTPRoute the more specific host wins, then the HTTPRoute.
    pub fn route(&self, host: &str, path: &str, request: &Parts) -> Option<&Route> {
        let listener = self.listeners.matching(host).next().map(|(_, routes)| routes);
        let found = [Some(&*self.ingresses), listener]
            .into_iter()
            .flatten()
            .filter_map(|routes| {
                routes.0.matching(host).find_map(|(rank, routes)| {
                    routes.iter().find_map(|route| match route.when.matches(path, request) {
                        Some(matches) => matches.then_some((rank, &**route)),
                        None => Some((rank, &*UNDECIDED)),
                    })
                })
            });
        found.max_by_key(|(rank, _)| *rank).map(|(_, route)| route)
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
#[derive(Clone, Default)]
pub enum PathMatch {
    Exact(String),
    /// Whole segments. It has no trailing slash.
    Prefix(String),
    /// Characters, as in a `location` of nginx.
    StartsWith(String),
    /// The expression, and its length as the user wrote it.
    Regex(Arc<Pattern>, usize),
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
    Regex(Arc<Pattern>),
}

impl TextMatch {
    /// Whether `text` meets the condition, if that can be decided.
    pub fn matches(&self, text: &str) -> Option<bool> {
        match self {
            TextMatch::Exact(wanted) => Some(wanted == text),
            TextMatch::Regex(regex) => regex.is_match(text),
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

    fn matches(&self, path: &str, request: &Parts) -> Option<bool> {
        let path_matches = match &self.path {
            PathMatch::Exact(exact) => exact == path,
            PathMatch::Prefix(prefix) => path
                .strip_prefix(prefix)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/')),
            PathMatch::StartsWith(start) => path.starts_with(start),
            PathMatch::Regex(regex, _) => regex.is_match(path)?,
            PathMatch::StartsLike(start, _) => path
                .get(..start.len())
                .is_some_and(|own| own.eq_ignore_ascii_case(start)),
            PathMatch::Fallback => true,
        };
        if !path_matches || self.method.as_ref().is_some_and(|method| method != request.method) {
            return Some(false);
        }
        let has_header = |(name, wanted): &(HeaderName, TextMatch)| {
            request.headers.get(name).map_or(Some(false), |value| {
                wanted.matches(&String::from_utf8_lossy(value.as_bytes()))
            })
        };
        let has_parameter = |(name, wanted): &(String, TextMatch)| {
            let pairs = request.uri.query().unwrap_or_default().split('&');
            pairs
                .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
                .find(|(key, _)| key == name)
                .map_or(Some(false), |(_, value)| {
                    wanted.matches(&percent_decode_str(value).decode_utf8_lossy())
                })
        };
        let mut results = self
            .headers
            .iter()
            .map(has_header)
            .chain(self.query.iter().map(has_parameter));
        results.find(|result| *result != Some(true)).unwrap_or(Some(true))
    }
}
