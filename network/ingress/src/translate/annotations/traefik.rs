//! The annotations and defaults of Traefik's Kubernetes Ingress provider, for an Ingress that was written for it.
//!
//! The entry points are those of k3s: `web` is port 80, and `websecure` is port 443 with TLS.

use super::foreign::{self, Effect};
use super::{Finding, INVALID, UNSUPPORTED};
use crate::json::Fields;
use crate::limits::{ANNOTATION_ITEMS_MAX, SERVICE_ANNOTATION_BYTES_MAX};
use crate::routing::EntryPoints;
use crate::routing::rule::{Affinity, Protocol, TraefikService};
use crate::translate::values::{choice, flag, parse, require};
use crate::translate::{Object, Problem, ingress};
use k8s_openapi::api::core::v1::ServicePort;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// The name of Traefik's class in k3s.
pub const CLASS: &str = "traefik";
const PREFIX: &str = "traefik.ingress.kubernetes.io/";
const ROUTER_PREFIX: &str = "traefik.ingress.kubernetes.io/router.";
const SERVICE_PREFIX: &str = "traefik.ingress.kubernetes.io/service.";
/// The annotations of a Service that one warning names.
const NAMES_SHOWN_MAX: usize = 4;

/// How a path of type `ImplementationSpecific` is compared.
#[derive(Clone, Copy, Default, PartialEq)]
pub enum PathMatcher {
    Exact,
    #[default]
    Prefix,
    Regex,
}

/// What the `router.` annotations of an Ingress request.
#[derive(Default)]
pub struct Router {
    pub entry_points: EntryPoints,
    pub path_matcher: PathMatcher,
    pub priority: Option<i64>,
    pub hides_access_log: bool,
}

/// Whether an Ingress follows Traefik's rules: by its class or, if it has none, by its annotations.
pub fn applies_to(ingress: &Object) -> bool {
    let has_annotation = |prefix: &str| {
        let mut annotations = ingress.metadata.annotations.iter().flatten();
        annotations.any(|(key, _)| key.starts_with(prefix))
    };
    match ingress::class_name(ingress) {
        Some(class) => class == CLASS,
        None => has_annotation(ROUTER_PREFIX) && !has_annotation(super::PREFIX),
    }
}

/// Whether [`Router::from_ingress`] reads this annotation.
pub fn is_read_on_ingress(key: &str) -> bool {
    key.starts_with(ROUTER_PREFIX) || key.starts_with(SERVICE_PREFIX)
}

/// Why a valid annotation is not followed, and what becomes of its Ingress.
type Unsupported = Option<(&'static str, Effect)>;

impl Router {
    /// Reads the annotations, and returns what is invalid or unsupported among them.
    pub(super) fn from_ingress(ingress: &Object) -> (Router, Vec<Finding>) {
        let mut router = Router::default();
        let mut findings = Vec::new();
        let mut tls_switch = None;
        let mut has_tls_option = false;
        let annotations = ingress.metadata.annotations.iter().flatten();
        for (key, value) in annotations.filter(|(key, _)| is_read_on_ingress(key)) {
            // Traefik ignores the case of these names.
            let name = key.strip_prefix(PREFIX).unwrap_or(key).to_ascii_lowercase();
            let value = value.trim();
            has_tls_option |= name.starts_with("router.tls.") && !value.is_empty();
            let outcome = match name.as_str() {
                "router.tls" => {
                    tls_switch = Some(is_switched_on(value));
                    Ok(None)
                }
                _ if value.is_empty() => Ok(None),
                _ if foreign::guards_service(key, value) => Ok(Some(("it belongs on a Service", Effect::Closes))),
                _ if key.starts_with(SERVICE_PREFIX) => Ok(Some(("it belongs on a Service", Effect::Ignored))),
                name => router.read(ingress, name, value),
            };
            match outcome {
                Ok(None) => {}
                Ok(Some((why, effect))) => findings.push((UNSUPPORTED, key.clone(), why.into(), effect)),
                // Traefik does not serve such an Ingress either.
                Err(why) => findings.push((INVALID, key.clone(), why, Effect::Closes)),
            }
        }
        if tls_switch.unwrap_or(has_tls_option) {
            router.entry_points = EntryPoints::Https;
        }
        (router, findings)
    }

    fn read(&mut self, ingress: &Object, name: &str, value: &str) -> Result<Unsupported, String> {
        let ignored = |why| Ok(Some((why, Effect::Ignored)));
        let closes = |why| Ok(Some((why, Effect::Closes)));
        match name {
            "router.entrypoints" => return Ok(self.read_entry_points(value)),
            "router.priority" => self.priority = Some(parse(value)?).filter(|priority| *priority != 0),
            "router.pathmatcher" => {
                self.path_matcher = choice(&[
                    ("Path", PathMatcher::Exact),
                    ("PathPrefix", PathMatcher::Prefix),
                    ("PathRegexp", PathMatcher::Regex),
                ])(value)?;
            }
            "router.rulesyntax" => {
                let is_version_2 = choice(&[("v2", true), ("v3", false), ("default", false)])(value)?;
                if is_version_2 && ingress::paths(ingress).any(|(_, spec)| spec.text("path").contains('{')) {
                    return closes("placeholders in paths are not supported; use the path matcher PathRegexp");
                }
            }
            "router.middlewares" => return closes("middlewares need Traefik itself"),
            "router.tls.options" => return closes("TLS options need Traefik itself"),
            _ if name == "router.tls.certresolver" || name.starts_with("router.tls.domains.") => {
                return ignored("the ingress requests no certificates; name a Secret in spec.tls");
            }
            "router.observability" => {}
            "router.observability.accesslogs" => self.hides_access_log = !flag(value)?,
            "router.observability.metrics" => {
                if !flag(value)? {
                    return ignored("the metrics count all Ingresses or none");
                }
            }
            "router.observability.tracing" if flag(value) == Ok(false) => {}
            "router.observability.tracing" | "router.observability.traceverbosity" => {
                return ignored("the ingress makes no traces");
            }
            _ if foreign::may_guard(name) => return closes("Traefik has no such annotation"),
            _ => return ignored("Traefik has no such annotation"),
        }
        Ok(None)
    }

    fn read_entry_points(&mut self, value: &str) -> Unsupported {
        const WHY: &str = "the only entry points are web and websecure";
        let mut has_http = false;
        let mut has_https = false;
        let mut has_other = false;
        for name in value.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            match name.to_ascii_lowercase().as_str() {
                "web" | "http" => has_http = true,
                "websecure" | "https" => has_https = true,
                _ => has_other = true,
            }
        }
        self.entry_points = match (has_http, has_https) {
            (true, true) => EntryPoints::Both,
            (true, false) => EntryPoints::Http,
            (false, true) => EntryPoints::Https,
            // Such an entry point is often a port that only a private network reaches.
            (false, false) => return Some((WHY, Effect::Closes)),
        };
        has_other.then_some((
            "entry points other than web and websecure do not exist",
            Effect::Ignored,
        ))
    }
}

/// Whether the annotation that heads a group of others, such as `router.tls`, turns that group on.
fn is_switched_on(value: &str) -> bool {
    value.is_empty() || value.eq_ignore_ascii_case("true")
}

/// What the `service.` annotations of a Service request for one of its ports.
pub struct ServiceSettings {
    pub protocol: Protocol,
    pub service: TraefikService,
    /// Names the annotations that have no effect.
    pub warning: Option<Problem>,
}

/// The attributes of a sticky cookie, as far as annotations have set them.
#[derive(Default)]
struct Cookie<'a> {
    is_on: Option<bool>,
    has_option: bool,
    name: Option<&'a str>,
    path: Option<&'a str>,
    attributes: String,
}

impl<'a> Cookie<'a> {
    fn read(&mut self, option: &str, value: &'a str) -> Result<(), String> {
        self.has_option = true;
        let is_word = value
            .bytes()
            .all(|byte| byte.is_ascii_graphic() && !b";,=\"".contains(&byte));
        let value = require(value, is_word, "one word")?;
        match option {
            "name" => self.name = Some(value),
            "path" => self.path = Some(value),
            "domain" => self.attributes += &format!("; Domain={value}"),
            "secure" if flag(value)? => self.attributes += "; Secure",
            "httponly" if flag(value)? => self.attributes += "; HttpOnly",
            "secure" | "httponly" => {}
            "samesite" => {
                let words = [("none", "None"), ("lax", "Lax"), ("strict", "Strict")];
                let policy = choice(&words)(&value.to_ascii_lowercase())?;
                self.attributes += &format!("; SameSite={policy}");
            }
            "maxage" => match parse::<i64>(value)? {
                0 => {}
                seconds => self.attributes += &format!("; Max-Age={}", seconds.max(0)),
            },
            _ => return Err("unknown option".into()),
        }
        Ok(())
    }

    /// `backend` makes the default name, so that two Services on one host keep their own cookies.
    fn into_affinity(self, backend: &str) -> Option<Affinity> {
        let default_name = || format!("_{:.5}", hex::encode(Sha256::digest(backend)));
        self.is_on.unwrap_or(self.has_option).then(|| Affinity {
            cookie: self.name.map_or_else(default_name, String::from),
            attributes: format!("; Path={}{}", self.path.unwrap_or("/"), self.attributes),
            pins_canary: false,
        })
    }
}

impl ServiceSettings {
    /// Reads the annotations of the Service `key`. `protocol` is what the port's `appProtocol` says. It fails if the
    /// Service must get no requests.
    pub fn read(
        key: &str,
        annotations: Option<&BTreeMap<String, String>>,
        port: &ServicePort,
        mut protocol: Protocol,
    ) -> Result<ServiceSettings, Problem> {
        let refusal = |reason, name: &str, why: &str| {
            let message = format!("{name} of Service {key}: {why}, so the Service gets no requests");
            Problem(reason, message)
        };
        protocol.tls |= port.port == 443 || port.name.as_ref().is_some_and(|name| name.starts_with("https"));
        let mut cookie = Cookie::default();
        let mut passes_host = true;
        let mut transport = None;
        let mut ignored = Vec::new();
        let own = annotations.into_iter().flatten().filter_map(|(full_name, value)| {
            let name = full_name.strip_prefix(SERVICE_PREFIX)?.to_ascii_lowercase();
            Some((full_name.as_str(), name, value.trim()))
        });
        for (index, (full_name, name, value)) in own.enumerate() {
            if index >= ANNOTATION_ITEMS_MAX || value.len() > SERVICE_ANNOTATION_BYTES_MAX {
                let why = format!(
                    "it exceeds the limit of {ANNOTATION_ITEMS_MAX} annotations or {SERVICE_ANNOTATION_BYTES_MAX} bytes"
                );
                return Err(refusal(INVALID, full_name, &why));
            }
            match name.as_str() {
                "sticky.cookie" => cookie.is_on = Some(is_switched_on(value)),
                _ if value.is_empty() => {}
                "serversscheme" => protocol = scheme(value).map_err(|why| refusal(INVALID, full_name, &why))?,
                "serverstransport" => transport = Some(full_name),
                "passhostheader" if let Ok(is_on) = flag(value) => passes_host = is_on,
                "nativelb" | "nodeportlb" if flag(value) == Ok(false) => {}
                _ => {
                    let option = name.strip_prefix("sticky.cookie.");
                    if option.is_none_or(|option| cookie.read(option, value).is_err()) {
                        ignored.push(full_name);
                    }
                }
            }
        }
        if let Some(name) = transport {
            if protocol.tls {
                let why = "a ServersTransport needs Traefik itself, and may be there to verify the backend";
                return Err(refusal(UNSUPPORTED, name, why));
            }
            ignored.push(name);
        }
        ignored.truncate(NAMES_SHOWN_MAX);
        let warning = (!ignored.is_empty()).then(|| {
            let names = ignored.join(", ");
            let message = format!("{names} of Service {key}: not supported with this value; it is ignored");
            Problem(UNSUPPORTED, message)
        });
        Ok(ServiceSettings {
            protocol,
            service: TraefikService {
                affinity: cookie.into_affinity(&format!("{key}:{}", port.port)),
                passes_host,
            },
            warning,
        })
    }
}

fn scheme(text: &str) -> Result<Protocol, String> {
    let schemes = [
        ("http", (false, false)),
        ("https", (true, false)),
        ("h2c", (false, true)),
    ];
    let (tls, http2) = choice(&schemes)(&text.to_ascii_lowercase())?;
    Ok(Protocol { tls, http2 })
}
