//! The annotations of an Ingress. Each is taken from a map as it is read, and `table` decides about the rest.

mod access;
mod backend;
pub mod foreign;
mod response;
mod snippet;
pub mod table;
pub mod traefik;

use super::config::Defaults;
use super::ingress::is_acme_solver;
use super::values::{flag, header_name, host_pattern, list, protocols, require, size, url};
use super::{Object, Problem, Translator};
use crate::json::{Fields, Parts};
use crate::limits::{ANNOTATION_ITEMS_MAX, CONFIG_MAP_HEADERS_BYTES_MAX};
use crate::routing::EntryPoints;
use crate::routing::access::HostGuard;
use crate::routing::pattern::Pattern;
use crate::routing::rule::{Canary, Filters, HeaderEdits, HttpsRedirect, Location, Rewrite};
use crate::routing::template::Template;
use crate::secrets::Contents;
use foreign::Effect;
use http::{HeaderName, StatusCode};
use std::collections::BTreeMap;
use std::sync::Arc;
use table::Support;

const PREFIX: &str = "nginx.ingress.kubernetes.io/";
/// The reasons of Events.
const INVALID: &str = "InvalidAnnotation";
const UNSUPPORTED: &str = "UnsupportedAnnotation";
/// An empty value counts as no annotation, since charts write such. An empty one of these may be a lost guard.
const NEVER_EMPTY: [&str; 6] = [
    "auth-type",
    "auth-secret",
    "auth-url",
    "auth-tls-secret",
    "allowlist-source-range",
    "whitelist-source-range",
];

/// An annotation that is not followed: the reason of its Event, its key, why not, and what becomes of the Ingress.
type Finding = (&'static str, String, String, Effect);

/// What the annotations of one Ingress ask for.
pub struct Settings {
    pub filters: Arc<Filters>,
    pub redirect: Option<Arc<(StatusCode, Location)>>,
    pub rewrite: Option<Arc<Rewrite>>,
    pub use_regex: bool,
    pub rewrite_target: Option<String>,
    pub app_root: Option<Template>,
    pub canary: Option<Arc<Canary>>,
    pub host_guard: Option<Arc<HostGuard>>,
    pub aliases: Vec<String>,
    pub redirects_www: bool,
    pub passes_tls: bool,
    /// It is set if the Ingress follows Traefik's rules.
    pub traefik: Option<traefik::Router>,
}

struct Reader<'a, 't, 'i> {
    translator: &'t mut Translator<'i>,
    ingress: &'a Object,
    defaults: &'a Defaults,
    unread: BTreeMap<&'a str, &'a str>,
    invalid: Vec<(&'a str, String)>,
    /// Whether `auth-url` comes from the settings for all routes.
    uses_global_auth: bool,
    follows_traefik: bool,
}

impl Translator<'_> {
    /// Reads the annotations, and warns of those that are invalid or unsupported.
    pub(super) fn settings(&mut self, ingress: &Object, defaults: &Defaults) -> Settings {
        let all = ingress.metadata.annotations.iter().flatten();
        let own = all.filter_map(|(name, value)| Some((name.strip_prefix(PREFIX)?, value.trim())));
        let own = own.filter(|(name, value)| !value.is_empty() || NEVER_EMPTY.contains(name));
        let unread = pairs(&defaults.annotations).chain(own).collect();
        Reader {
            translator: self,
            ingress,
            defaults,
            unread,
            invalid: Vec::new(),
            uses_global_auth: false,
            follows_traefik: traefik::applies_to(ingress),
        }
        .settings()
    }
}

fn pairs(all: &[(String, String)]) -> impl Iterator<Item = (&str, &str)> {
    all.iter().map(|(name, value)| (name.as_str(), value.as_str()))
}

impl<'a> Reader<'a, '_, '_> {
    fn settings(mut self) -> Settings {
        if self.take("enable-global-auth", flag) != Some(false)
            && !self.unread.contains_key("auth-url")
            && !is_acme_solver(self.ingress)
        {
            self.unread.extend(pairs(&self.defaults.global_auth));
            self.uses_global_auth = true;
        }
        let mut settings = Settings {
            rewrite_target: self.unread.get("rewrite-target").map(|target| target.to_string()),
            use_regex: self.is_on("use-regex"),
            app_root: self
                .take("app-root", |root| {
                    // A redirect from `/` to itself would never end.
                    url(require(root, root.starts_with('/'), "a path")?).map(|url| (root != "/").then_some(url))
                })
                .flatten(),
            canary: self.canary().map(Arc::new),
            redirect: self.redirect().map(Arc::new),
            rewrite: self
                .take("rewrite-target", url)
                .map(|target| Arc::new(Rewrite::Template(target))),
            host_guard: self
                .client_auth()
                .map(|auth| Arc::new(HostGuard::Certificate(Arc::new(auth)))),
            aliases: self
                .take("server-alias", |names| list(names, host_pattern))
                .unwrap_or_default(),
            redirects_www: self.is_on("from-to-www-redirect"),
            passes_tls: self.is_on("ssl-passthrough"),
            filters: Arc::default(),
            traefik: None,
        };
        let mut filters = self.filters();
        let mut findings = Vec::new();
        if self.follows_traefik {
            let (router, of_router) = traefik::Router::from_ingress(self.ingress);
            if router.entry_points == EntryPoints::Https {
                filters.https_redirect = HttpsRedirect::Always;
            }
            if router.hides_access_log {
                filters.access_log = Some(false);
            }
            settings.traefik = Some(router);
            findings = of_router;
        }
        if settings.passes_tls {
            filters
                .protocols
                .get_or_insert_default()
                .iter_mut()
                .for_each(|protocol| protocol.tls = true);
            if filters.access.basic_auth.is_some()
                || filters.access.external_auth.is_some()
                || settings.host_guard.is_some()
            {
                self.invalid.push((
                    "ssl-passthrough",
                    "no login can be checked in a connection that is passed through".into(),
                ));
            }
        }
        self.report(&mut settings, &mut filters, findings);
        settings.filters = Arc::new(filters);
        settings
    }

    fn filters(&mut self) -> Filters {
        let headers = [("upstream-vhost", "host"), ("x-forwarded-prefix", "x-forwarded-prefix")];
        let headers =
            headers.map(|(name, header)| Some((HeaderName::from_static(header), self.take(name, Template::parse)?)));
        let snippet = self.take("configuration-snippet", snippet::parse).unwrap_or_default();
        Filters {
            https_redirect: match (self.is_on("force-ssl-redirect"), self.take("ssl-redirect", flag)) {
                (true, _) => HttpsRedirect::Always,
                (_, Some(false)) => HttpsRedirect::Never,
                (_, None) if self.follows_traefik => HttpsRedirect::Never,
                _ => HttpsRedirect::IfHostHasTls,
            },
            access: self.access(),
            cors: self.cors(),
            body_bytes_max: self.take("proxy-body-size", size).filter(|bytes| *bytes > 0),
            request_headers: HeaderEdits::default(),
            computed_headers: headers.into_iter().flatten().chain(snippet.request).collect(),
            mirrors: Vec::from_iter(self.mirror()),
            affinity: self.affinity(),
            hash_by: self.take("upstream-hash-by", Template::parse),
            protocols: self.take("backend-protocol", protocols),
            backend_tls: self.backend_tls().map(Arc::new),
            timeouts: self.timeouts(),
            retries: self.retries(),
            default_backend: self.take_with("default-backend", |reader, name| {
                let key = format!("{}/{}", reader.ingress.namespace(), super::values::host_name(name)?);
                reader
                    .translator
                    .backend(reader.ingress, key, super::references::Port::First)
                    .map_err(|problem| problem.1)
            }),
            response_edits: self.response_edits(snippet.response).map(Box::new),
            response_headers: HeaderEdits {
                set: self.custom_headers(),
                ..HeaderEdits::default()
            },
            bandwidth: self.bandwidth(),
            access_log: self.take("enable-access-log", flag),
        }
    }

    /// Warns of everything that is not honoured, and closes the Ingress if that may guard or redirect traffic.
    fn report(self, settings: &mut Settings, filters: &mut Filters, mut all: Vec<Finding>) {
        let effect = |closes| if closes { Effect::Closes } else { Effect::Ignored };
        for (name, why) in self.invalid {
            let (support, values) = table::find(name).unwrap_or((Support::Guard, ""));
            let why = format!(
                "{why} (an example of a value is {:?})",
                values.split('|').next().unwrap_or_default()
            );
            all.push((
                INVALID,
                format!("{PREFIX}{name}"),
                why,
                effect(support == Support::Guard),
            ));
        }
        for (name, value) in self.unread {
            let closes = match table::find(name) {
                Some((Support::Ignored | Support::Closes, values))
                    if values.split('|').any(|same| same.eq_ignore_ascii_case(value)) =>
                {
                    continue;
                }
                Some((support, _)) => support != Support::Ignored,
                None => foreign::may_guard(name) && flag(value) != Ok(false),
            };
            all.push((
                UNSUPPORTED,
                format!("{PREFIX}{name}"),
                "not supported".into(),
                effect(closes),
            ));
        }
        let (annotations, has_tls) = (
            self.ingress.metadata.annotations.as_ref(),
            !self.ingress.spec().list("tls").is_empty(),
        );
        for (key, value) in annotations.into_iter().flatten() {
            // Charts often say the same to several controllers. This also skips ingress-nginx's own.
            let twin = key
                .split_once('/')
                .and_then(|(_, name)| annotations?.get(&format!("{PREFIX}{name}")));
            if twin != Some(value)
                && !(self.follows_traefik && traefik::is_read_on_ingress(key))
                && let Some(effect) = foreign::effect(key, value.trim(), has_tls)
            {
                all.push((UNSUPPORTED, key.clone(), "it is for another controller".into(), effect));
            }
        }
        if self.defaults.closed {
            all.push((
                UNSUPPORTED,
                format!("ConfigMap {}", crate::CONFIG_MAP),
                "a setting cannot be honoured".into(),
                Effect::Closes,
            ));
        }
        // The number of warnings is limited, and these must be among them.
        all.sort_by_key(|(.., effect)| *effect != Effect::Closes);
        for (reason, key, why, effect) in all {
            let name = key.strip_prefix(PREFIX).unwrap_or_default();
            // A canary has the guards of its main Ingress, not its own.
            let effect = if settings.canary.is_some() && !name.starts_with("canary") {
                Effect::Ignored
            } else {
                effect
            };
            filters.access.closed |= effect == Effect::Closes;
            let consequence = match effect {
                Effect::Ignored => "it is ignored",
                Effect::HttpsOnly => {
                    filters.https_redirect = HttpsRedirect::Always;
                    "requests without TLS are redirected to HTTPS"
                }
                Effect::Closes if settings.canary.is_some() => "the canary gets no requests",
                Effect::Closes if name == "server-snippet" || name.starts_with("auth-tls-") => {
                    settings.host_guard = Some(Arc::new(HostGuard::Closed));
                    "it may restrict access to whole hosts, so all requests for them get 503"
                }
                Effect::Closes => "it may restrict access or redirect, so all requests get 503",
            };
            self.translator
                .warn(self.ingress, Problem(reason, format!("{key}: {why}; {consequence}")));
        }
    }

    fn take<T>(&mut self, name: &'static str, read: impl FnOnce(&'a str) -> Result<T, String>) -> Option<T> {
        self.take_with(name, |_, text| read(text))
    }

    fn take_with<T>(
        &mut self,
        name: &'static str,
        read: impl FnOnce(&mut Self, &'a str) -> Result<T, String>,
    ) -> Option<T> {
        // The tests walk the table, and must not miss an annotation.
        debug_assert!(table::find(name).is_some(), "the table of annotations lacks {name}");
        let text = self.unread.remove(name)?;
        read(self, text).map_err(|why| self.invalid.push((name, why))).ok()
    }

    fn is_on(&mut self, name: &'static str) -> bool {
        self.take(name, flag) == Some(true)
    }

    /// Makes it an error to have the annotation `given` without the other. Neither may have been taken.
    fn needs(&mut self, given: &str, needed: &'static str) {
        if self.unread.contains_key(given) && !self.unread.contains_key(needed) {
            self.invalid
                .push((needed, format!("it is missing, and {given} needs it")));
        }
    }

    fn regex(&mut self, pattern: String) -> Result<Arc<Pattern>, String> {
        self.translator.regex(self.ingress, pattern)
    }

    /// A name without the Ingress's namespace before it. With another namespace it stays invalid.
    fn local(&self, name: &'a str) -> &'a str {
        name.strip_prefix(self.ingress.namespace())
            .and_then(|rest| rest.strip_prefix('/'))
            .unwrap_or(name)
    }

    /// The key of the Secret that an annotation names, and what `read` finds in it.
    fn secret<T>(
        &mut self,
        annotation: &'static str,
        what: &str,
        read: impl FnOnce(&Contents) -> Option<T>,
    ) -> Option<(String, T)> {
        self.take_with(annotation, |reader, name| {
            let (ingress, name) = (reader.ingress, reader.local(name));
            reader
                .translator
                .secret(ingress, ingress.namespace(), name, read)
                .ok_or_else(|| format!("this namespace has no Secret {name:?} with {what}"))
        })
    }

    /// The headers in the ConfigMap that an annotation names.
    fn headers<T>(
        &mut self,
        annotation: &'static str,
        read: impl Fn(&HeaderName, &str) -> Result<T, String>,
    ) -> Vec<(HeaderName, T)> {
        let all = self.take_with(annotation, |reader, name| {
            let name = reader.local(name);
            reader.translator.config_map(reader.ingress, name, |data| {
                let bytes: usize = data.entries().map(|(name, value)| name.len() + value.len()).sum();
                if bytes > CONFIG_MAP_HEADERS_BYTES_MAX || data.entries().count() > ANNOTATION_ITEMS_MAX {
                    return Err(format!(
                        "it exceeds the limit of {ANNOTATION_ITEMS_MAX} headers or {CONFIG_MAP_HEADERS_BYTES_MAX} bytes"
                    ));
                }
                data.entries()
                    .map(|(name, value)| {
                        header_name(name).and_then(|name| Ok((name.clone(), read(&name, value.trim())?)))
                    })
                    .collect()
            })
        });
        all.unwrap_or_default()
    }
}
