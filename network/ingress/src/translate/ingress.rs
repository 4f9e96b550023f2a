//! One Ingress: whether it is ours, and its rules as routes.

use super::annotations::Settings;
use super::annotations::traefik::{self, PathMatcher};
use super::cache::Step;
use super::config::Defaults;
use super::references::Port;
use super::{Object, Problem, Translator};
use crate::json::{Fields, Parts};
use crate::limits::PATH_SHOWN_BYTES_MAX;
use crate::routing::rule::{Location, MirrorTarget, Origin, Rule};
use crate::routing::template::{Piece, Template};
use crate::routing::{Match, PathMatch, Route, path};
use crate::{CLASS, CONTROLLER};
use http::StatusCode;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

/// What an Ingress asks for, before it meets the others on its hosts.
pub struct Translated {
    pub settings: Settings,
    /// The origin of each rule has its host.
    pub routes: Vec<Arc<Route>>,
    /// The key of the Secret of each `tls` entry, if it is valid.
    pub certificates: Vec<Option<String>>,
}

impl Settings {
    /// A route of the Ingress that has these settings.
    fn route(&self, path: PathMatch, rule: Rule) -> Arc<Route> {
        let mut when = Match {
            path,
            ..Match::default()
        };
        if let Some(router) = &self.traefik {
            when.entry_points = router.entry_points;
            when.priority = router.priority;
        }
        Arc::new(Route {
            when,
            rule: Arc::new(rule),
        })
    }
}

impl Translator<'_> {
    /// Translates one Ingress.
    pub(super) fn ingress(&mut self, ingress: &Object, defaults: &Defaults) -> Translated {
        let settings = self.settings(ingress, defaults);
        let tls = ingress.spec().list("tls").iter().filter(|_| settings.canary.is_none());
        let certificates = Vec::from_iter(tls.map(|tls| {
            self.certificate(ingress, ingress.namespace(), tls["secretName"].as_str()?)
                .map_err(|problem| self.warn(ingress, problem))
                .ok()
        }));
        let (mut routes, mut own_hosts) = (Vec::new(), BTreeSet::from_iter(hosts(ingress)));
        if let Some(root) = settings.app_root.as_ref().filter(|_| settings.canary.is_none()) {
            let redirect = Some(Arc::new((StatusCode::FOUND, Location::Url(root.clone()))));
            for host in &own_hosts {
                let rule = Rule {
                    origin: Arc::new(origin(ingress, host)),
                    redirect: redirect.clone(),
                    filters: settings.filters.clone(),
                    ..Rule::default()
                };
                routes.push(settings.route(PathMatch::Exact("/".into()), rule));
            }
        }
        routes.extend(paths(ingress).filter_map(|(host, spec)| self.path_route(ingress, &settings, host, spec)));
        if let Some(backend) = ingress.spec().get("defaultBackend") {
            // Only an Ingress without rules takes the requests for other hosts.
            own_hosts.extend(own_hosts.is_empty().then_some(""));
            for host in own_hosts {
                let rule = Rule {
                    rewrite: None,
                    ..self.ingress_rule(ingress, &settings, host, "", backend)
                };
                routes.push(settings.route(PathMatch::Fallback, rule));
            }
        }
        self.note_urls(ingress, &settings, &routes);
        Translated {
            settings,
            routes,
            certificates,
        }
    }

    /// Adds the servers that annotations name to the plan's connections.
    fn note_urls(&mut self, ingress: &Object, settings: &Settings, routes: &[Arc<Route>]) {
        let filters = &settings.filters;
        let mirrors = filters.mirrors.iter().filter_map(|mirror| match &mirror.target {
            MirrorTarget::Url(server, _) => Some(server),
            MirrorTarget::Backend(_) => None,
        });
        for server in mirrors.chain(filters.access.external_auth.iter().map(|auth| &auth.url)) {
            let hosts: BTreeSet<String> = routes
                .iter()
                .filter_map(|route| host_for_rule(&server.url.host, &route.rule.origin))
                .collect();
            for host in hosts {
                let backend = server.backend(host, server.url.tls.unwrap_or_default());
                self.note(ingress, Step::Connection(backend));
            }
        }
    }

    fn path_route(&mut self, ingress: &Object, settings: &Settings, host: &str, spec: &Value) -> Option<Arc<Route>> {
        let text = spec.text("path");
        let mut rule = self.ingress_rule(ingress, settings, host, text, &spec["backend"]);
        // ingress-nginx does not rewrite a path to itself, and many manifests have `/` for both.
        let rewrites = settings.rewrite_target.as_ref().is_some_and(|target| target != text);
        rule.rewrite.take_if(|_| !rewrites);
        // A path that was written for another controller may be an expression without saying so.
        let is_closed_pattern = settings.filters.access.closed && text.contains(['(', '[', '{', '*', '~']);
        let stand_in = || PathMatch::StartsLike(literal_start(text).into(), text.len());
        let path_type = spec.text("pathType");
        let matcher = match (path_type, &settings.traefik) {
            ("Exact", _) => PathMatcher::Exact,
            ("Prefix", _) | (_, None) => PathMatcher::Prefix,
            (_, Some(_)) if text.is_empty() => PathMatcher::Prefix,
            (_, Some(router)) => router.path_matcher,
        };
        let pattern = match matcher {
            PathMatcher::Regex => Some(text.to_owned()),
            PathMatcher::Prefix if settings.use_regex || rewrites => Some(format!("(?i)^(?:{text})")),
            _ => None,
        };
        let matched = match pattern {
            Some(pattern) => match self.regex(ingress, pattern) {
                Ok(regex) => PathMatch::Regex(regex, text.len()),
                Err(why) => {
                    let shown = &text[..text.floor_char_boundary(PATH_SHOWN_BYTES_MAX)];
                    self.warn(ingress, Problem("InvalidPath", format!("path {shown}: {why}")));
                    // Without this route, its requests would reach a shorter one that has no access rule.
                    return rule
                        .filters
                        .access
                        .is_restricted()
                        .then(|| settings.route(stand_in(), rule.closed()));
                }
            },
            None if matcher == PathMatcher::Exact => PathMatch::Exact(path::of_rule(text)),
            None if is_closed_pattern => stand_in(),
            // Traefik compares characters for this type too.
            None if path_type == "Prefix" && settings.traefik.is_none() => PathMatch::prefix(text),
            None => PathMatch::StartsWith(path::of_rule(text)),
        };
        Some(settings.route(matched, rule))
    }

    fn ingress_rule(&mut self, ingress: &Object, settings: &Settings, host: &str, path: &str, backend: &Value) -> Rule {
        let (service, port) = (backend["service"].text("name"), &backend["service"]["port"]);
        let port = port.number("number").map_or_else(
            || Port::Name(port.text("name").into()),
            |number| Port::Number(number.into()),
        );
        let mut rule = Rule {
            origin: Arc::new(Origin {
                path: path.into(),
                service: service.into(),
                port: port.to_string(),
                ..origin(ingress, host)
            }),
            filters: settings.filters.clone(),
            redirect: settings.redirect.clone(),
            rewrite: settings.rewrite.clone(),
            ..Rule::default()
        };
        if rule.redirect.is_none() || settings.canary.is_some() {
            let key = format!("{}/{service}", ingress.namespace());
            let found = match service {
                "" => Err(Problem("InvalidKind", "a backend must be a Service".into())),
                _ if settings.traefik.is_some() => {
                    self.traefik_backend(ingress, key, port).map(|(backend, service)| {
                        rule.traefik_service = Some(Arc::new(service));
                        backend
                    })
                }
                _ => self.backend(ingress, key, port),
            };
            let found = found.map_err(|problem| self.warn(ingress, problem));
            rule.backends.push((1, found.or(Err(StatusCode::SERVICE_UNAVAILABLE))));
        }
        rule
    }
}

/// Fills in the host of a URL for one rule. Returns `None` if it depends on the request, or is too long for a DNS name.
fn host_for_rule(template: &Template, origin: &Origin) -> Option<String> {
    const NAME_BYTES_MAX: usize = 254;
    let mut host = String::new();
    for piece in &template.0 {
        let text = match piece {
            Piece::Text(text) => text,
            Piece::Host if !origin.host.starts_with('*') => &origin.host,
            Piece::Namespace => &origin.namespace,
            Piece::Service => &origin.service,
            _ => return None,
        };
        if host.len() + text.len() > NAME_BYTES_MAX {
            return None;
        }
        host.push_str(text);
    }
    Some(host)
}

/// What all paths begin with that an expression matches. Kong marks one by `/~`.
fn literal_start(pattern: &str) -> &str {
    let pattern = pattern.strip_prefix("/~").unwrap_or(pattern);
    pattern
        .split(|c: char| !c.is_ascii_alphanumeric() && !"/-_".contains(c))
        .next()
        .unwrap_or_default()
}

/// The origin of a rule without a backend.
pub fn origin(object: &Object, host: &str) -> Origin {
    Origin {
        namespace: object.namespace().into(),
        name: object.name().into(),
        host: host.into(),
        ..Origin::default()
    }
}

/// Whether an Ingress only answers the challenges of a certificate authority, which has no login.
pub fn is_acme_solver(ingress: &Object) -> bool {
    let is_challenge = |path: &str| {
        path.strip_prefix(path::ACME_CHALLENGES)
            .is_some_and(|token| literal_start(token) == token)
    };
    ingress.spec().get("defaultBackend").is_none() && paths(ingress).all(|(_, spec)| is_challenge(spec.text("path")))
}

/// A route that looks only at the path.
pub fn route(path: PathMatch, rule: Rule) -> Arc<Route> {
    Arc::new(Route {
        when: Match {
            path,
            ..Match::default()
        },
        rule: Arc::new(rule),
    })
}

/// The host of each rule. It is empty in a rule for all hosts.
pub fn hosts(ingress: &Object) -> impl Iterator<Item = &str> {
    ingress.spec().list("rules").iter().map(|rule| rule.text("host"))
}

/// Each path of the rules, with its host.
pub fn paths(ingress: &Object) -> impl Iterator<Item = (&str, &Value)> {
    let rules = ingress.spec().list("rules").iter();
    rules.flat_map(|rule| rule["http"].list("paths").iter().map(|path| (rule.text("host"), path)))
}

fn annotation<'a>(object: &'a Object, name: &str) -> Option<&'a str> {
    object.metadata.annotations.as_ref()?.get(name).map(String::as_str)
}

/// The class that an Ingress names, by its field or by the older annotation.
pub fn class_name(ingress: &Object) -> Option<&str> {
    ingress.spec()["ingressClassName"]
        .as_str()
        .or(annotation(ingress, "kubernetes.io/ingress.class"))
}

/// Whether the built-in ingress serves an Ingress.
pub fn is_ours(ingress: &Object, classes: &[Object]) -> bool {
    let name = class_name(ingress);
    let class = classes.iter().rfind(|class| match name {
        Some(name) => class.name() == name,
        None => annotation(class, "ingressclass.kubernetes.io/is-default-class") == Some("true"),
    });
    // Traefik serves the annotation `traefik` whatever its class is called.
    let lacks_traefik = || {
        classes
            .iter()
            .all(|class| class.spec()["controller"] != "traefik.io/ingress-controller")
    };
    let is_unclaimed =
        matches!(name, None | Some(CLASS | "nginx")) || (name == Some(traefik::CLASS) && lacks_traefik());
    class.map_or(is_unclaimed, |class| class.spec()["controller"] == CONTROLLER)
}
