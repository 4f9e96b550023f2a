//! Puts the translated Ingresses together: canaries, and what one of them says about a whole host.

use super::config::Defaults;
use super::host_owners::{Ownership, www_twin};
use super::ingress::{Translated, hosts, is_acme_solver, is_ours, origin, route};
use super::{Object, Problem, Translator};
use crate::json::{Fields, Parts};
use crate::routing::access::{ClientAuthMode, HostGuard};
use crate::routing::hosts::Wildcard;
use crate::routing::owners::Supplier;
use crate::routing::rule::{Backend, Canary, Location, Rule};
use crate::routing::template::{Piece, Template};
use crate::routing::{Certificate, Match, PathMatch, Route, Routes, Site};
use crate::secrets::Authorities;
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

/// A large cluster does not write all its nodes into every Ingress.
const ADDRESSES_MAX: usize = 32;
/// The cost of a further name for a host, in bytes.
const NAME_BYTES: usize = 1024;

/// An Ingress and its translation.
pub type Ingress<'a> = (&'a Object, Arc<Translated>);
/// The namespace, host and path of a route, and whether it is a default backend.
type Place<'a> = (&'a str, &'a str, &'a str, bool);

fn place(route: &Route) -> Place<'_> {
    let origin = &route.rule.origin;
    (
        &origin.namespace,
        &origin.host,
        &origin.path,
        matches!(route.when.path, PathMatch::Fallback),
    )
}

/// Returns the field or annotation that has made a route, if the route comes from no path of a rule.
fn host_wide_feature(route: &Route) -> Option<&'static str> {
    match route.when.path {
        PathMatch::Fallback => Some("spec.defaultBackend"),
        PathMatch::Exact(_) if route.rule.origin.path.is_empty() => Some("app-root"),
        _ => None,
    }
}

/// Returns the CAs for which a guard makes the handshake request a client certificate.
fn requested_authorities(guard: Option<&HostGuard>) -> Option<&Arc<Authorities>> {
    match guard? {
        HostGuard::Certificate(auth) if auth.mode != ClientAuthMode::Off => Some(&auth.authorities),
        _ => None,
    }
}

/// What the Ingresses of one namespace say about one host. The oldest that says something decides.
#[derive(Default)]
struct Server<'a> {
    guard: Option<Arc<HostGuard>>,
    aliases: Vec<&'a str>,
    /// The name with or without `www.` that redirects to it.
    twin: Option<String>,
}

#[derive(Default)]
struct Servers<'a> {
    /// By namespace and host.
    all: HashMap<(&'a str, &'a str), Server<'a>>,
    /// The namespace of the oldest Ingress of each host.
    owners: HashMap<&'a str, &'a str>,
    /// The aliases and twins. No rule has these hosts.
    further_names: HashSet<String>,
}

impl<'a> Servers<'a> {
    /// A namespace has its own guard, else the owner's. So a newcomer cannot lock the owner's paths.
    fn guard(&self, namespace: &'a str, host: &'a str) -> Option<Arc<HostGuard>> {
        let of = |namespace| self.all.get(&(namespace, host))?.guard.clone();
        of(namespace).or_else(|| of(self.owners.get(host)?))
    }
}

impl Translator<'_> {
    /// Translates all Ingresses.
    pub(super) fn ingresses(&mut self, defaults: &Defaults) {
        let input = self.input;
        let ours = Vec::from_iter(
            input
                .objects
                .ingresses
                .iter()
                .filter(|ingress| is_ours(ingress, &input.objects.ingress_classes)),
        );
        if ours.is_empty() {
            return;
        }
        self.plan.in_use = true;
        let addresses: Value = input
            .node_addresses
            .iter()
            .take(ADDRESSES_MAX)
            .map(|ip| json!({"ip": ip}))
            .collect();
        let (mut mains, mut canaries) = (Vec::new(), Vec::new());
        for &ingress in &ours {
            self.set_status(ingress, json!({"loadBalancer": {"ingress": addresses}}));
            let translated = self.cached(ingress, |translator| translator.ingress(ingress, defaults));
            if translated.settings.canary.is_some() {
                &mut canaries
            } else {
                &mut mains
            }
            .push((ingress, translated));
        }
        let (canaries, mut routes) = (self.canaries(&mains, &canaries), Routes::default());
        let ownership = self.ownership(&mains);
        let servers = self.servers(&mains, &ownership, &mut routes);
        mains
            .iter()
            .for_each(|ingress| self.add_certificates(ingress, &servers));
        // An Ingress that consists of a default backend has the first claim to the hosts that no rule names.
        let (with_rules, without): (Vec<_>, Vec<_>) =
            mains.iter().partition(|(ingress, _)| hosts(ingress).next().is_some());
        for ingress in without.into_iter().chain(with_rules) {
            self.add_routes(ingress, &servers, &ownership, &canaries, &mut routes);
        }
        routes.sort();
        self.report_wide_effects(&ownership, &mains, &routes);
        self.report_gateways(&ownership, &routes);
        let routes = Arc::new(routes);
        for (port, tls) in [(80, false), (443, true)] {
            let site = self.plan.table.sites.entry((None, port)).or_default();
            (site.tls, site.ingresses) = (tls, routes.clone());
            if input.options.isolates_namespaces {
                site.owners = ownership.owners.clone();
            }
            self.plan
                .ports
                .entry(port)
                .or_default()
                .extend(ours.iter().copied().cloned());
        }
    }

    fn secure_site(&mut self) -> &mut Site {
        self.plan.table.sites.entry((None, 443)).or_default()
    }

    fn canaries<'a>(&mut self, mains: &[Ingress], all: &'a [Ingress]) -> HashMap<Place<'a>, (Arc<Canary>, Backend)> {
        let mains = mains
            .iter()
            .filter(|_| !all.is_empty())
            .flat_map(|(_, translated)| &translated.routes);
        let mains: HashSet<_> = mains.map(|route| place(route)).collect();
        let mut canaries = HashMap::new();
        for (ingress, translated) in all {
            let settings = &translated.settings;
            let Some(canary) = settings.canary.as_ref().filter(|_| !settings.filters.access.closed) else {
                continue;
            };
            for route in &translated.routes {
                let key @ (_, host, path, _) = place(route);
                if !mains.contains(&key) || canaries.contains_key(&key) {
                    let message = format!("{host}{path} needs a main Ingress in this namespace, and takes one canary");
                    self.warn(ingress, Problem("CanaryIgnored", message));
                } else if let [(_, Ok(backend))] = &route.rule.backends[..] {
                    canaries.insert(key, (canary.clone(), backend.clone()));
                }
            }
        }
        canaries
    }

    fn servers<'a>(&mut self, mains: &'a [Ingress], ownership: &Ownership, routes: &mut Routes) -> Servers<'a> {
        let mut servers = Servers::default();
        for (ingress, _) in mains {
            for host in hosts(ingress) {
                servers.owners.entry(host).or_insert(ingress.namespace());
            }
        }
        // A solver for an alias comes and goes, and must not take the name away meanwhile.
        let taken: HashSet<_> = mains
            .iter()
            .filter(|(ingress, _)| !is_acme_solver(ingress))
            .flat_map(|(ingress, _)| hosts(ingress))
            .collect();
        for (ingress, translated) in mains {
            let settings = &translated.settings;
            if settings.host_guard.is_none() && settings.aliases.is_empty() && !settings.redirects_www {
                continue;
            }
            for (index, host) in hosts(ingress).enumerate() {
                let server = servers.all.entry((ingress.namespace(), host)).or_default();
                server.guard = server.guard.take().or(settings.host_guard.clone());
                let status = self.plan.table.config.redirect_status;
                // The feature needs `name`, and the `hosts` must not be another namespace's.
                let mut claim = |feature: &str, name: &str, hosts: &[&str]| {
                    !taken.contains(name)
                        && !servers.further_names.contains(name)
                        && hosts
                            .iter()
                            .all(|host| self.may_act_on(ownership, ingress, feature, host))
                        && self.spend(ingress, NAME_BYTES).is_ok()
                        && servers.further_names.insert(name.into())
                };
                if index == 0 && server.aliases.is_empty() {
                    let aliases = settings.aliases.iter().map(String::as_str);
                    server
                        .aliases
                        .extend(aliases.filter(|alias| claim("server-alias", alias, &[alias])));
                }
                if settings.redirects_www
                    && let Some(twin) = www_twin(host)
                    && claim("from-to-www-redirect", &twin, &[host, &twin])
                {
                    let url = Template(vec![Piece::Scheme, Piece::Text(format!("://{host}")), Piece::Target]);
                    let rule = Rule {
                        origin: Arc::new(origin(ingress, &twin)),
                        redirect: Some(Arc::new((status, Location::Url(url)))),
                        ..Rule::default()
                    };
                    routes.add(&twin, Wildcard::OneLabel, route(PathMatch::Fallback, rule));
                    server.twin = Some(twin);
                }
            }
        }
        servers
    }

    fn add_certificates(&mut self, (ingress, translated): &Ingress, servers: &Servers) {
        let all_hosts: BTreeSet<_> = hosts(ingress).chain([""]).collect();
        let namespace: Arc<str> = ingress.namespace().into();
        let (mut for_all_hosts, mut added) = (HashSet::new(), HashSet::new());
        for (tls, key) in ingress.spec().list("tls").iter().zip(&translated.certificates) {
            let mut names = tls.texts("hosts");
            let each = key.as_ref().map_or(0, |key| 2 * (size_of::<String>() + key.len()));
            if names.is_empty() && for_all_hosts.insert(key) && self.spend(ingress, all_hosts.len() * each).is_ok() {
                names.extend(&all_hosts);
            }
            for name in names.into_iter().filter(|name| added.insert((*name, key))) {
                let server = servers.all.get(&(ingress.namespace(), name));
                let server = server.filter(|server| self.spend(ingress, server.aliases.len() * each).is_ok());
                let further = server
                    .into_iter()
                    .flat_map(|server| server.aliases.iter().copied().chain(server.twin.as_deref()));
                for name in further.chain([name]) {
                    self.secure_site()
                        .certificates
                        .entry(name, Wildcard::OneLabel)
                        .push(Certificate {
                            secret: key.clone(),
                            supplier: Supplier::Ingress(namespace.clone()),
                        });
                }
            }
        }
    }

    fn add_routes<'a>(
        &mut self,
        (ingress, translated): &'a Ingress,
        servers: &Servers<'a>,
        ownership: &Ownership,
        canaries: &HashMap<Place<'a>, (Arc<Canary>, Backend)>,
        routes: &mut Routes,
    ) {
        let (settings, is_solver) = (&translated.settings, is_acme_solver(ingress));
        for own in &translated.routes {
            let key @ (namespace, host, path, _) = place(own);
            if let Some(feature) = host_wide_feature(own)
                && !self.may_act_on(ownership, ingress, feature, host)
            {
                continue;
            }
            let host_guard = settings
                .host_guard
                .clone()
                .or_else(|| servers.guard(namespace, host).filter(|_| !is_solver));
            // A priority would take paths away from the owner of the host.
            let priority = own
                .when
                .priority
                .filter(|_| self.may_act_on(ownership, ingress, "router.priority", host));
            let route = match (host_guard, canaries.get(&key).cloned()) {
                (None, None) if priority == own.when.priority => own.clone(),
                (host_guard, canary) => Arc::new(Route {
                    when: Match {
                        priority,
                        ..own.when.clone()
                    },
                    rule: Arc::new(Rule {
                        host_guard,
                        canary,
                        ..Rule::clone(&own.rule)
                    }),
                }),
            };
            let passes_tls = settings.passes_tls
                && matches!(path, "" | "/")
                && !host.is_empty()
                && servers.owners.get(host) == Some(&namespace);
            if settings.passes_tls && !passes_tls {
                let why = "ssl-passthrough needs the path / of a host whose oldest Ingress is in this namespace; \
                           other rules end TLS here";
                self.warn(ingress, Problem("PassthroughIgnored", why.into()));
            }
            let aliases = servers.all.get(&(namespace, host)).map(|server| &server.aliases);
            for name in aliases.into_iter().flatten().chain([&host]) {
                routes.add(name, Wildcard::OneLabel, route.clone());
                // The request for a certificate is part of the handshake, so all clients of the host see it.
                let authorities = requested_authorities(route.rule.host_guard.as_deref()).filter(|_| {
                    let owner = ownership.owners.find(name);
                    let of_owner = owner.and_then(|owner| servers.all.get(&(owner.namespace, host))?.guard.as_deref());
                    requested_authorities(of_owner).is_some()
                        || self.may_act_on(ownership, ingress, "auth-tls-secret", name)
                });
                let site = self.secure_site();
                if passes_tls && !route.rule.backends.is_empty() {
                    site.certificates.entry(name, Wildcard::OneLabel).push(Certificate {
                        secret: None,
                        supplier: Supplier::Ingress(namespace.into()),
                    });
                    let listener = site.streams.entry(name, Wildcard::OneLabel);
                    if !listener.terminates {
                        listener.routes.add(name, Wildcard::OneLabel, route.clone());
                    }
                }
                match authorities {
                    Some(authorities) => {
                        let all = site.client_authorities.entry(name, Wildcard::OneLabel);
                        if !all.iter().any(|known| Arc::ptr_eq(known, authorities)) {
                            all.push(authorities.clone());
                        }
                    }
                    // An empty list keeps a wildcard from asking this host's clients for a certificate.
                    _ if !servers.all.is_empty() => _ = site.client_authorities.entry(name, Wildcard::OneLabel),
                    _ => {}
                }
            }
        }
    }
}
