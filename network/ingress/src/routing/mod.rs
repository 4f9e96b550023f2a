//! The routing table, in HTTPRoute's model: which rule takes a request. It does no I/O.

pub mod access;
pub mod config;
pub mod hosts;
pub mod owners;
pub mod path;
pub mod pattern;
pub mod rule;
pub mod template;

use crate::secrets::Authorities;
use hosts::Hosts;
use http::request::Parts;
use http::{HeaderName, Method};
use owners::{HostOwners, Supplier};
use pattern::Pattern;
use percent_encoding::percent_decode_str;
use rule::Rule;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, LazyLock};

/// Refuses a request that no route may safely take, for example because a regular expression has run out of steps.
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
    /// By server name. Read them through [`Site::certificates_for`], which respects the owners.
    pub certificates: Hosts<Vec<Certificate>>,
    /// It is empty unless namespaces are isolated.
    pub owners: Arc<HostOwners>,
    /// The routes of each Gateway listener. Only the most specific listener sees a request.
    pub listeners: Hosts<Routes>,
    pub ingresses: Arc<Routes>,
    /// The authorities whose certificates a client is asked for, by server name.
    pub client_authorities: Hosts<Vec<Arc<Authorities>>>,
    pub streams: Hosts<StreamListener>,
    pub proxy_protocol: bool,
}

/// The statement of an Ingress or a Gateway that a host has TLS.
#[derive(Clone)]
pub struct Certificate {
    /// The key of the Secret, if there is a valid one.
    pub secret: Option<String>,
    pub supplier: Supplier,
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
    /// Returns the certificates that apply to a server name, the most specific first, each with the rank of its pattern.
    pub fn certificates_for<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (usize, &'a Certificate)> {
        let owner = self.owners.find(name);
        self.certificates
            .matching(name)
            .flat_map(|(rank, certificates)| certificates.iter().map(move |certificate| (rank, certificate)))
            .filter(move |(_, certificate)| owner.is_none_or(|owner| owner.admits_certificate(&certificate.supplier)))
    }

    /// Returns whether `host` has TLS, as a route of `namespace` sees it. A certificate for all hosts does not count.
    pub fn has_tls(&self, host: &str, namespace: &str) -> bool {
        // A namespace that shares another's host still keeps its own paths from being served in plain text.
        let is_own =
            |certificate: &Certificate| matches!(&certificate.supplier, Supplier::Ingress(own) if **own == *namespace);
        let mut named = self.certificates.matching(host).filter(|(rank, _)| *rank > 0);
        named.any(|(_, certificates)| certificates.iter().any(is_own))
            || self.certificates_for(host).any(|(rank, _)| rank > 0)
    }

    /// Returns the CAs whose certificates the clients of a server name are asked for.
    pub fn client_authorities_for(&self, name: &str) -> &[Arc<Authorities>] {
        let least_rank = self.owners.find(name).map_or(0, |owner| owner.rank);
        match self.client_authorities.matching(name).next() {
            Some((rank, authorities)) if rank >= least_rank => authorities,
            _ => &[],
        }
    }

    /// Who takes a connection for this server name. The more specific host wins, then the stream.
    pub fn destination(&self, name: &str) -> Destination {
        let listener = self.listeners.matching(name).next();
        let listener = listener.map(|(rank, routes)| routes.0.matching(name).next().map_or(rank, |(rank, _)| rank));
        let http = listener.max(self.ingresses.0.matching(name).next().map(|(rank, _)| rank));
        let owner = self.owners.find(name);
        let may_take =
            |route: &Route| owner.is_none_or(|owner| owner.admits_gateway_route(&route.rule.origin.namespace));
        if let Some((_, listener)) = self.streams.matching(name).next()
            && let Some((rank, routes)) = listener.routes.0.matching(name).next()
            && Some(rank) >= http
            && let Some(route) = routes.iter().find(|route| may_take(route))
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
        let owner = self.owners.find(host);
        // A wildcard or a rule for all hosts does not take what another namespace's host leaves unmatched.
        let of_ingress = self.ingress_route(host, path, request, |rank, route| {
            owner.is_none_or(|owner| rank >= owner.rank || owner.admits(&route.rule.origin.namespace))
        });
        let of_gateway = listener.and_then(|routes| {
            routes.find(host, path, request, |rank, route| {
                owner.is_none_or(|owner| rank >= owner.rank || owner.admits_gateway_route(&route.rule.origin.namespace))
            })
        });
        let found = of_ingress.into_iter().chain(of_gateway);
        found.max_by_key(|(rank, _)| *rank).map(|(_, route)| route)
    }

    /// The same among Ingresses, with the rank of the host. A route for HTTPS is also returned for a plain request that
    /// no other route takes, and then redirects it.
    fn ingress_route(
        &self,
        host: &str,
        path: &str,
        request: &Parts,
        may_take: impl Fn(usize, &Route) -> bool,
    ) -> Option<(usize, &Route)> {
        let is_served_here = |route: &Route| route.when.entry_points.include(self.tls);
        let (rank, best) = self.ingresses.find(host, path, request, &may_take)?;
        if is_served_here(best) {
            return Some((rank, best));
        }
        let other = self.ingresses.find(host, path, request, |rank, route| {
            is_served_here(route) && may_take(rank, route)
        });
        let Some((other_rank, other)) = other else {
            return (!self.tls).then_some((rank, best));
        };
        // The other port must be no way around the checks of a path, by way of a wider route.
        let is_twin = other_rank == rank && other.rule.origin.path == best.rule.origin.path;
        let is_bypass = !is_twin && best.rule.is_stricter_than(&other.rule);
        Some(match self.tls {
            true if is_bypass => (rank, &*UNDECIDED),
            // A closed route for plain requests usually names a middleware that would redirect them.
            false if is_bypass || other.rule.filters.access.closed => (rank, best),
            _ => (other_rank, other),
        })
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

    /// Returns the first route that matches and that `may_take` accepts, with the rank of its host.
    fn find(
        &self,
        host: &str,
        path: &str,
        request: &Parts,
        may_take: impl Fn(usize, &Route) -> bool,
    ) -> Option<(usize, &Route)> {
        self.0.matching(host).find_map(|(rank, routes)| {
            let mut candidates = routes.iter().filter(|route| may_take(rank, route));
            candidates.find_map(|route| match route.when.matches(path, request) {
                Some(matches) => matches.then_some((rank, &**route)),
                None => Some((rank, &*UNDECIDED)),
            })
        })
    }

    /// Returns whether a pattern of at least this rank has a route for every path of `host`.
    pub fn covers_all_paths(&self, host: &str, least_rank: usize) -> bool {
        let takes_all = |route: &Arc<Route>| match &route.when.path {
            PathMatch::Prefix(path) | PathMatch::StartsWith(path) => matches!(path.as_str(), "" | "/"),
            PathMatch::Fallback => true,
            _ => false,
        };
        let mut patterns = self.0.matching(host);
        patterns.any(|(rank, routes)| rank >= least_rank && routes.iter().any(takes_all))
    }

    /// Orders the routes. Among routes of equal precedence, the one added first wins.
    pub fn sort(&mut self) {
        for routes in self.0.values_mut() {
            routes.sort_by_key(|route| route.when.order());
            if routes.iter().any(|route| route.when.priority.is_some()) {
                routes.sort_by_key(|route| Reverse(route.priority()));
            }
        }
    }
}

/// A condition, and what happens to the requests that meet it. Hosts and listeners share it.
pub struct Route {
    pub when: Match,
    pub rule: Arc<Rule>,
}

impl Route {
    /// The priority in Traefik's terms. Its default is the length of the rule that Traefik writes for a prefix.
    fn priority(&self) -> i64 {
        let origin = &self.rule.origin;
        let host_bytes = match origin.host.len() {
            0 => 0,
            bytes => "Host(``) && ".len() + bytes,
        };
        let rule_bytes = host_bytes + "PathPrefix(``)".len() + origin.path.len().max(1);
        match self.when.path {
            PathMatch::Fallback => i64::MIN,
            _ => self.when.priority.unwrap_or(rule_bytes as i64),
        }
    }
}

/// The ports on which a route of an Ingress is served.
#[derive(Clone, Copy, Default, PartialEq)]
pub enum EntryPoints {
    #[default]
    Both,
    Http,
    Https,
}

impl EntryPoints {
    fn include(self, tls: bool) -> bool {
        self != if tls { EntryPoints::Http } else { EntryPoints::Https }
    }
}

/// Conditions that a request must all meet.
#[derive(Clone, Default)]
pub struct Match {
    pub path: PathMatch,
    pub method: Option<Method>,
    pub headers: Vec<(HeaderName, TextMatch)>,
    pub query: Vec<(String, TextMatch)>,
    pub entry_points: EntryPoints,
    /// Takes the place of the path's length in the order of routes. The highest comes first.
    pub priority: Option<i64>,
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
#[derive(Clone)]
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
