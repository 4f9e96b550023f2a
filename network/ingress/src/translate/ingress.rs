//! Ingresses: which are ours, and their rules as routes.

use super::annotations::Settings;
use super::{Object, Problem, Translator};
use crate::json::{Fields, Parts};
use crate::limits::PATH_SHOWN_BYTES_MAX;
use crate::routing::hosts::Wildcard;
use crate::routing::rule::{Access, Backend, Canary, Filters, Location, Rule};
use crate::routing::{Match, PathMatch, Route, Routes, path};
use crate::{CLASS, CONTROLLER};
use http::StatusCode;
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

/// A large cluster does not write all its nodes into every Ingress.
const ADDRESSES_MAX: usize = 32;

/// Canaries by the namespace, host and path of the route whose traffic they share.
type Canaries<'a> = HashMap<(&'a str, &'a str, &'a str), (Arc<Canary>, Backend)>;

impl Translator<'_> {
    /// Translates all Ingresses.
    pub(super) fn ingresses(&mut self) {
        let input = self.input;
        let ours = input
            .objects
            .ingresses
            .iter()
            .filter(|ingress| is_ours(ingress, &input.objects.ingress_classes));
        let ours: Vec<_> = ours.map(|ingress| (ingress, self.settings(ingress))).collect();
        if ours.is_empty() {
            return;
        }
        self.plan.in_use = true;
        let canaries = self.canaries(&ours);
        let addresses: Value = input
            .node_addresses
            .iter()
            .take(ADDRESSES_MAX)
            .map(|ip| json!({"ip": ip}))
            .collect();
        let mut routes = Routes::default();
        for (ingress, settings) in &ours {
            self.set_status(ingress, json!({"loadBalancer": {"ingress": addresses}}));
            if settings.canary.is_none() {
                self.add_certificates(ingress);
                self.add_paths(ingress, settings, &canaries, &mut routes);
            }
        }
        // An Ingress that consists of a default backend has the first claim to the hosts that no rule names.
        let mut by_claim: Vec<_> = ours.iter().filter(|(_, settings)| settings.canary.is_none()).collect();
        by_claim.sort_by_key(|(ingress, _)| hosts(ingress).next().is_some());
        for (ingress, settings) in by_claim {
            if let Some(backend) = ingress.spec().get("defaultBackend") {
                let rule = Rule {
                    rewrite: None,
                    ..self.ingress_rule(ingress, settings, backend)
                };
                let fallback = route(PathMatch::Fallback, rule);
                for host in hosts(ingress).chain([""]) {
                    routes.add(host, Wildcard::OneLabel, fallback.clone());
                }
            }
        }
        routes.sort();
        let routes = Arc::new(routes);
        for (port, tls) in [(80, false), (443, true)] {
            let site = self.plan.table.0.entry((None, port)).or_default();
            (site.tls, site.ingresses) = (tls, routes.clone());
            self.plan
                .ports
                .entry(port)
                .or_default()
                .extend(ours.iter().map(|(ingress, _)| (*ingress).clone()));
        }
    }

    fn canaries<'a>(&mut self, ours: &[(&'a Object, Settings)]) -> Canaries<'a> {
        let mains = ours.iter().filter(|(_, settings)| settings.canary.is_none());
        let mains: HashSet<_> = mains
            .flat_map(|(ingress, _)| paths(ingress).map(|(host, spec)| (ingress.namespace(), host, spec.text("path"))))
            .collect();
        let mut canaries = Canaries::new();
        for (ingress, settings) in ours {
            let Some(canary) = &settings.canary else { continue };
            for (host, spec) in paths(ingress) {
                let key = (ingress.namespace(), host, spec.text("path"));
                if !mains.contains(&key) || canaries.contains_key(&key) {
                    let message = format!(
                        "{host}{} needs a main Ingress in this namespace, and takes one canary",
                        key.2
                    );
                    self.warn(ingress, Problem("CanaryIgnored", message));
                } else if let Some(backend) = self.ingress_backend(ingress, &spec["backend"]) {
                    canaries.insert(key, (canary.clone(), backend));
                }
            }
        }
        canaries
    }

    fn add_certificates(&mut self, ingress: &Object) {
        let all_hosts: BTreeSet<_> = hosts(ingress).chain([""]).collect();
        let (mut for_all_hosts, mut added) = (HashSet::new(), HashSet::new());
        for tls in ingress.spec().list("tls") {
            let key = tls["secretName"].as_str().and_then(|name| {
                self.certificate(ingress, ingress.namespace(), name)
                    .map_err(|problem| self.warn(ingress, problem))
                    .ok()
            });
            let mut names = tls.texts("hosts");
            if names.is_empty() && for_all_hosts.insert(key.clone()) {
                let each = key.as_ref().map_or(0, |key| 2 * (size_of::<String>() + key.len()));
                if self.spend(ingress, all_hosts.len() * each).is_ok() {
                    names.extend(&all_hosts);
                }
            }
            let site = self.plan.table.0.entry((None, 443)).or_default();
            for name in names.into_iter().filter(|name| added.insert((*name, key.clone()))) {
                site.certificates.entry(name, Wildcard::OneLabel).extend(key.clone());
            }
        }
    }

    fn add_paths(&mut self, ingress: &Object, settings: &Settings, canaries: &Canaries, routes: &mut Routes) {
        if let Some(root) = &settings.app_root {
            let redirect = Some(Arc::new((StatusCode::FOUND, Location::Url(root.clone()))));
            let to_root = route(
                PathMatch::Exact("/".into()),
                Rule {
                    redirect,
                    filters: settings.filters.clone(),
                    ..Rule::default()
                },
            );
            hosts(ingress).for_each(|host| routes.add(host, Wildcard::OneLabel, to_root.clone()));
        }
        for (host, spec) in paths(ingress) {
            let text = spec.text("path");
            let mut rule = self.ingress_rule(ingress, settings, &spec["backend"]);
            rule.canary = canaries.get(&(ingress.namespace(), host, text)).cloned();
            // ingress-nginx does not rewrite a path to itself, and many manifests have `/` for both.
            if settings.rewrite_target == Some(text) {
                rule.rewrite = None;
            }
            let matched = match spec.text("pathType") {
                "Exact" => Ok(PathMatch::Exact(path::of_rule(text))),
                _ if settings.use_regex || rule.rewrite.is_some() => self
                    .regex(ingress, format!("(?i)^(?:{text})"))
                    .map(|regex| PathMatch::Regex(regex, text.len())),
                "Prefix" => Ok(PathMatch::prefix(text)),
                _ => Ok(PathMatch::StartsWith(path::of_rule(text))),
            };
            match matched {
                Ok(matched) => routes.add(host, Wildcard::OneLabel, route(matched, rule)),
                Err(why) => {
                    let shown = &text[..text.floor_char_boundary(PATH_SHOWN_BYTES_MAX)];
                    self.warn(ingress, Problem("InvalidPath", format!("path {shown}: {why}")));
                    // Without this route, its requests would reach a shorter one that has no access rule.
                    let literal = text
                        .split(|c: char| !c.is_ascii_alphanumeric() && !"/-_".contains(c))
                        .next()
                        .unwrap_or_default();
                    if rule.filters.access.is_restricted() {
                        let access = Access {
                            closed: true,
                            ..Access::default()
                        };
                        rule.filters = Arc::new(Filters {
                            access,
                            ..Filters::default()
                        });
                        let matched = PathMatch::StartsLike(literal.to_owned(), text.len());
                        routes.add(host, Wildcard::OneLabel, route(matched, rule));
                    }
                }
            }
        }
    }

    fn ingress_rule(&mut self, ingress: &Object, settings: &Settings, backend: &Value) -> Rule {
        let mut rule = Rule {
            filters: settings.filters.clone(),
            redirect: settings.redirect.clone(),
            rewrite: settings.rewrite.clone(),
            ..Rule::default()
        };
        if rule.redirect.is_none() {
            rule.backends.push((
                1,
                self.ingress_backend(ingress, backend)
                    .ok_or(StatusCode::SERVICE_UNAVAILABLE),
            ));
        }
        rule
    }

    fn ingress_backend(&mut self, ingress: &Object, backend: &Value) -> Option<Backend> {
        let found = match backend.get("service") {
            Some(service) => {
                let key = format!("{}/{}", ingress.namespace(), service.text("name"));
                self.backend(
                    ingress,
                    key,
                    service["port"].number("number"),
                    service["port"].text("name"),
                )
            }
            None => Err(Problem("InvalidKind", "a backend must be a Service".into())),
        };
        found.map_err(|problem| self.warn(ingress, problem)).ok()
    }
}

fn route(path: PathMatch, rule: Rule) -> Arc<Route> {
    Arc::new(Route {
        when: Match {
            path,
            ..Match::default()
        },
        rule: Arc::new(rule),
    })
}

fn hosts(ingress: &Object) -> impl Iterator<Item = &str> {
    ingress.spec().list("rules").iter().map(|rule| rule.text("host"))
}

fn paths(ingress: &Object) -> impl Iterator<Item = (&str, &Value)> {
    let rules = ingress.spec().list("rules").iter();
    rules.flat_map(|rule| rule["http"].list("paths").iter().map(|path| (rule.text("host"), path)))
}

fn is_ours(ingress: &Object, classes: &[Object]) -> bool {
    fn annotation<'a>(object: &'a Object, name: &str) -> Option<&'a str> {
        object.metadata.annotations.as_ref()?.get(name).map(String::as_str)
    }
    let name = ingress.spec()["ingressClassName"]
        .as_str()
        .or(annotation(ingress, "kubernetes.io/ingress.class"));
    let class = classes.iter().rfind(|class| match name {
        Some(name) => class.name() == name,
        None => annotation(class, "ingressclass.kubernetes.io/is-default-class") == Some("true"),
    });
    class.map_or(matches!(name, None | Some(CLASS | "nginx")), |class| {
        class.spec()["controller"] == CONTROLLER
    })
}
