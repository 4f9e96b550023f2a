//! Decides which namespace has each host, and reports the Ingresses that act on the hosts of others.
//!
//! The reports are the same whether namespaces are isolated or not. They say what isolation does, or what it would do.

use super::ingress::{hosts, is_acme_solver};
use super::ingress_hosts::Ingress;
use super::listener::Listener;
use super::{Object, Problem, Translator};
use crate::json::{Fields, Parts};
use crate::routing::hosts::{Hosts, Wildcard, intersect};
use crate::routing::owners::{Api, HostOwners, Owner, Supplier};
use crate::routing::{Certificate, Routes};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// The reason of the warnings about the hosts of other namespaces.
pub const FOREIGN_HOST: &str = "HostOfAnotherNamespace";

/// The owners of all hosts.
pub struct Ownership {
    pub owners: Arc<HostOwners>,
    /// The names and wildcards that have an owner, each with the object that has claimed it.
    claims: Vec<(String, Object)>,
}

/// A host name or wildcard of a Gateway's listener, or of a route on it.
pub struct GatewayHost {
    pattern: String,
    /// The Gateway or the route.
    object: Object,
}

/// Returns the name that `from-to-www-redirect` redirects to `host`.
pub fn www_twin(host: &str) -> Option<String> {
    if host.is_empty() || host.starts_with('*') {
        return None;
    }
    Some(
        host.strip_prefix("www.")
            .map_or_else(|| format!("www.{host}"), Into::into),
    )
}

/// The owners of the hosts that a wildcard, or the pattern for all hosts, would affect.
#[derive(Default)]
struct Affected<'a>(HashMap<String, Vec<Owner<'a>>>);

impl<'a> Affected<'a> {
    fn add(&mut self, host: &str, owner: Owner<'a>) {
        let wildcard = host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        for pattern in wildcard
            .into_iter()
            .filter(|wildcard| wildcard != host)
            .chain([String::new()])
        {
            // Of two different namespaces, one is foreign to any Ingress.
            let owners = self.0.entry(pattern).or_default();
            if owners.len() < 2 && owners.iter().all(|known| known.namespace != owner.namespace) {
                owners.push(owner);
            }
        }
    }

    fn has_foreign_host(&self, pattern: &str, namespace: &str) -> bool {
        self.0
            .get(pattern)
            .into_iter()
            .flatten()
            .any(|owner| !owner.admits(namespace))
    }
}

impl Translator<'_> {
    /// Records the hosts that a listener and its routes name.
    pub(super) fn note_gateway_hosts(&mut self, gateway: &Object, listener: &Listener) {
        let mut add = |pattern: &str, object: &Object| {
            self.gateway_hosts.push(GatewayHost {
                pattern: pattern.to_owned(),
                object: object.clone(),
            });
        };
        // A wildcard listener is often shared, and serves only the hosts that its routes name.
        if !listener.hostname.starts_with('*') {
            add(listener.hostname, gateway);
        }
        for route in listener.attached.values() {
            let hostnames = route.spec().texts("hostnames");
            if hostnames.is_empty() {
                add(listener.hostname, route);
            }
            for pattern in hostnames.iter().filter_map(|host| intersect(host, listener.hostname)) {
                add(pattern, route);
            }
        }
    }

    /// Gives each host to the oldest object that names it. Rules, listeners and routes come before annotations, because
    /// an admission policy can restrict their hosts.
    pub(super) fn ownership(&self, mains: &[Ingress]) -> Ownership {
        let mut owners = HostOwners::default();
        let mut claims = Vec::new();
        let mut claim = |owners: &mut HostOwners, pattern: &str, api, object: &Object| {
            if owners.claim(pattern, api, object.namespace()) {
                claims.push((pattern.to_owned(), object.clone()));
            }
        };
        let mut named = Vec::new();
        // A solver comes and goes, and must not take a name away meanwhile.
        for (ingress, _) in mains.iter().filter(|(ingress, _)| !is_acme_solver(ingress)) {
            named.extend(hosts(ingress).map(|host| (host, Api::Ingress, *ingress)));
        }
        named.extend(
            self.gateway_hosts
                .iter()
                .map(|host| (&*host.pattern, Api::Gateway, &host.object)),
        );
        named.sort_by_key(|(_, _, object)| &object.metadata.creation_timestamp);
        for (pattern, api, object) in named {
            claim(&mut owners, pattern, api, object);
        }
        let mut twins = Vec::new();
        let mut aliases = Vec::new();
        for (ingress, translated) in mains.iter().filter(|(ingress, _)| hosts(ingress).next().is_some()) {
            let namespace = ingress.namespace();
            if translated.settings.redirects_www {
                let own_hosts = hosts(ingress).filter(|host| owners.admits(namespace, host));
                twins.extend(own_hosts.filter_map(www_twin).map(|twin| (twin, *ingress)));
            }
            aliases.extend(
                translated
                    .settings
                    .aliases
                    .iter()
                    .map(|alias| (alias.clone(), *ingress)),
            );
        }
        // Wildcards come last, so that one of them takes no other alias away.
        aliases.sort_by_key(|(alias, _)| alias.starts_with('*'));
        for (name, ingress) in twins.into_iter().chain(aliases) {
            if owners.admits(ingress.namespace(), &name) {
                claim(&mut owners, &name, Api::Ingress, ingress);
            }
        }
        Ownership {
            owners: Arc::new(owners),
            claims,
        }
    }

    /// Returns whether the `feature` of an Ingress applies to `host`, and reports it if the host is another's.
    pub(super) fn may_act_on(&mut self, ownership: &Ownership, ingress: &Object, feature: &str, host: &str) -> bool {
        if ownership.owners.admits(ingress.namespace(), host) {
            return true;
        }
        self.report_foreign_host(
            ingress,
            format!("{feature} acts on {host}, a host of another namespace"),
        );
        !self.input.options.isolates_namespaces
    }

    /// Reports the certificates and the wide rules that reach the hosts of others. The table stops them for each request.
    pub(super) fn report_wide_effects(&mut self, ownership: &Ownership, mains: &[Ingress], routes: &Routes) {
        let mut without_tls = Affected::default();
        let mut with_unmatched_paths = Affected::default();
        for (host, _) in &ownership.claims {
            let Some(owner) = ownership.owners.find(host) else {
                continue;
            };
            if !self.has_own_tls(host, owner) {
                without_tls.add(host, owner);
            }
            if !routes.covers_all_paths(host, owner.rank) {
                with_unmatched_paths.add(host, owner);
            }
        }
        let mut findings = Vec::new();
        for (ingress, translated) in mains {
            let namespace = ingress.namespace();
            let entries = ingress.spec().list("tls");
            let mut tls_names: BTreeSet<&str> = entries.iter().flat_map(|tls| tls.texts("hosts")).collect();
            if entries.iter().any(|tls| tls.list("hosts").is_empty()) {
                tls_names.extend(hosts(ingress).chain([""]));
            }
            for name in tls_names {
                let owner = ownership.owners.find(name);
                if owner.is_some_and(|owner| !owner.admits(namespace) && !self.has_own_tls(name, owner)) {
                    findings.push((
                        *ingress,
                        format!("spec.tls acts on {name}, a host of another namespace"),
                    ));
                } else if without_tls.has_foreign_host(name, namespace) {
                    let what = format!("spec.tls for {} acts on hosts of other namespaces", describe(name));
                    findings.push((*ingress, what));
                }
            }
            let routed = translated.routes.iter().map(|route| route.rule.origin.host.as_str());
            let aliases = translated.settings.aliases.iter().map(String::as_str);
            for pattern in routed.chain(aliases).collect::<BTreeSet<_>>() {
                if with_unmatched_paths.has_foreign_host(pattern, namespace) {
                    let what = format!("the routes for {} match hosts of other namespaces", describe(pattern));
                    findings.push((*ingress, what));
                }
            }
        }
        for (ingress, what) in findings {
            self.report_foreign_host(ingress, what);
        }
    }

    /// Reports, on each Ingress, that Gateways or routes of other namespaces reach its hosts.
    pub(super) fn report_gateways(&mut self, ownership: &Ownership, routes: &Routes) {
        let mut request_routes = Hosts::<Vec<&str>>::default();
        let mut stream_routes = Hosts::<Vec<&str>>::default();
        for GatewayHost { pattern, object } in &self.gateway_hosts {
            let namespaces = match object.kind.as_str() {
                "Gateway" => continue,
                "TLSRoute" => stream_routes.entry(pattern, Wildcard::ManyLabels),
                _ => request_routes.entry(pattern, Wildcard::ManyLabels),
            };
            // Of three different namespaces, one is neither the owner's nor the administrators'.
            if namespaces.len() < 3 && !namespaces.contains(&object.namespace()) {
                namespaces.push(object.namespace());
            }
        }
        let mut findings = Vec::new();
        for (host, ingress) in ownership.claims.iter().filter(|(_, object)| object.kind == "Ingress") {
            let Some(owner) = ownership.owners.find(host) else {
                continue;
            };
            let is_foreign = |namespaces: &[&str]| namespaces.iter().any(|namespace| !owner.admits(namespace));
            let takes_connections = stream_routes
                .matching(host)
                .any(|(rank, namespaces)| rank >= owner.rank && is_foreign(namespaces));
            let takes_requests = request_routes
                .matching(host)
                .any(|(rank, namespaces)| rank < owner.rank && is_foreign(namespaces))
                && !routes.covers_all_paths(host, owner.rank);
            let is_of_listener = |certificate: &Certificate| {
                matches!(certificate.supplier, Supplier::Listener(_))
                    && !owner.admits_certificate(&certificate.supplier)
            };
            let supplies_certificate = self
                .certificates(host)
                .any(|(_, all)| all.first().is_some_and(is_of_listener))
                && !self.has_own_tls(host, owner);
            if takes_connections || takes_requests || supplies_certificate {
                findings.push((
                    ingress,
                    format!("a Gateway or route of another namespace acts on {host}"),
                ));
            }
        }
        for (ingress, what) in findings {
            self.report_foreign_host(ingress, what);
        }
    }

    /// Returns the certificates on port 443 whose patterns match `host`, whoever has supplied them.
    fn certificates<'a>(&'a self, host: &'a str) -> impl Iterator<Item = (usize, &'a Vec<Certificate>)> {
        let site = self.plan.table.sites.get(&(None, 443));
        site.into_iter().flat_map(|site| site.certificates.matching(host))
    }

    /// Returns whether `host` has TLS under isolation too.
    fn has_own_tls(&self, host: &str, owner: Owner) -> bool {
        let applies = |certificate: &Certificate| owner.admits_certificate(&certificate.supplier);
        self.certificates(host)
            .any(|(rank, all)| rank > 0 && all.iter().any(applies))
    }

    fn report_foreign_host(&mut self, ingress: &Object, what: String) {
        let consequence = if self.input.options.isolates_namespaces {
            "the setting ingress-isolation prevents that"
        } else {
            "the setting ingress-isolation would prevent that"
        };
        self.warn(ingress, Problem(FOREIGN_HOST, format!("{what}; {consequence}")));
    }
}

fn describe(pattern: &str) -> &str {
    if pattern.is_empty() { "all hosts" } else { pattern }
}
