//! The annotations of ingress-nginx. Each is taken from a map as it is read, so those that remain are unsupported.

use super::values::{flag, parse, protocol, ranges, require, rewrite, seconds, size, url};
use super::{Object, Problem, Translator};
use crate::json::Parts;
use crate::routing::TextMatch;
use crate::routing::rule::{Access, Affinity, Canary, Cors, Filters, HttpsRedirect, Location, Rewrite, Timeouts};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use std::collections::BTreeMap;
use std::sync::Arc;

const PREFIX: &str = "nginx.ingress.kubernetes.io/";
/// An annotation with one of these in its name may keep somebody out. If it cannot be honoured, the Ingress is closed.
const GUARDS: &[&str] = &[
    "auth-",
    "source-range",
    "snippet",
    "modsecurity",
    "owasp",
    "proxy-ssl-verify",
    "ssl-passthrough",
];
/// Switches for what the proxy never does. Turning one off needs no warning.
const ALWAYS_OFF: &[&str] = &[
    "proxy-buffering",
    "proxy-request-buffering",
    "enable-access-log",
    "enable-global-auth",
    "enable-modsecurity",
    "enable-owasp-core-rules",
    "proxy-ssl-verify",
    "ssl-passthrough",
    "service-upstream",
];
const CORS_HEADERS: &str =
    "DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization";

/// What the annotations of one Ingress ask for.
pub struct Settings<'a> {
    pub filters: Arc<Filters>,
    pub redirect: Option<Arc<(StatusCode, Location)>>,
    pub rewrite: Option<Arc<Rewrite>>,
    pub use_regex: bool,
    pub rewrite_target: Option<&'a str>,
    pub app_root: Option<String>,
    pub canary: Option<Arc<Canary>>,
}

struct Reader<'a> {
    unread: BTreeMap<&'a str, &'a str>,
    invalid: Vec<(&'a str, String)>,
}

impl Translator<'_> {
    /// Reads the annotations, and warns of those that are invalid or unsupported.
    pub(super) fn settings<'a>(&mut self, ingress: &'a Object) -> Settings<'a> {
        let all = ingress.metadata.annotations.iter().flatten();
        let unread = all.filter_map(|(name, value)| Some((name.strip_prefix(PREFIX)?, value.trim())));
        let unread = unread.filter(|(name, value)| !(ALWAYS_OFF.contains(name) && matches!(*value, "off" | "false")));
        let mut reader = Reader {
            unread: unread.collect(),
            invalid: Vec::new(),
        };
        let mut settings = Settings {
            rewrite_target: reader.unread.get("rewrite-target").copied(),
            use_regex: reader.take("use-regex", flag) == Some(true),
            app_root: reader.take("app-root", |root| {
                url(require(root, root.starts_with('/') && root != "/", "a path below /")?)
            }),
            canary: self.canary(ingress, &mut reader).map(Arc::new),
            redirect: reader
                .redirect("temporal-redirect", "temporal-redirect-code", StatusCode::FOUND)
                .or(reader.redirect(
                    "permanent-redirect",
                    "permanent-redirect-code",
                    StatusCode::MOVED_PERMANENTLY,
                ))
                .map(Arc::new),
            rewrite: reader.take("rewrite-target", rewrite).map(Arc::new),
            filters: Arc::default(),
        };
        let mut filters = Filters {
            access: self.access(ingress, &mut reader),
            ..reader.filters()
        };
        let invalid = reader
            .invalid
            .into_iter()
            .map(|(name, why)| ("InvalidAnnotation", name, why));
        let unsupported = reader
            .unread
            .into_keys()
            .map(|name| ("UnsupportedAnnotation", name, "not supported".into()));
        for (reason, name, why) in invalid.chain(unsupported) {
            let is_guard = settings.canary.is_none() && GUARDS.iter().any(|guard| name.contains(guard));
            filters.access.closed |= is_guard;
            let effect = if is_guard {
                "it may restrict access, so all requests get 503"
            } else {
                "it is ignored"
            };
            self.warn(ingress, Problem(reason, format!("{PREFIX}{name}: {why}; {effect}")));
        }
        settings.filters = Arc::new(filters);
        settings
    }

    fn access(&mut self, ingress: &Object, reader: &mut Reader) -> Access {
        let namespace = ingress.namespace();
        let realm = reader
            .take("auth-realm", Ok)
            .unwrap_or_default()
            .replace('\\', "\\\\")
            .replace('"', "\\\"");
        reader.take("auth-secret-type", |kind| {
            require(kind, kind == "auth-file", "auth-file")
        });
        // Either of these without the other is an error.
        for (given, needed) in [("auth-type", "auth-secret"), ("auth-secret", "auth-type")] {
            if reader.unread.contains_key(given) {
                reader.unread.entry(needed).or_default();
            }
        }
        let challenge = reader.take("auth-type", |kind| {
            require(kind, kind == "basic", "basic")?;
            parse(&format!("Basic realm=\"{realm}\""))
        });
        let secret = reader.take("auth-secret", |name| {
            let name = name.strip_prefix(&format!("{namespace}/")).unwrap_or(name);
            self.secret(ingress, namespace, name, |secrets, key| secrets.users(key).is_some())
                .ok_or(format!(
                    "this namespace has no Secret {name:?} with MD5, bcrypt or SHA-1 passwords under the key auth"
                ))
        });
        Access {
            closed: false,
            allow: reader
                .take("allowlist-source-range", ranges)
                .or(reader.take("whitelist-source-range", ranges)),
            deny: reader.take("denylist-source-range", ranges).unwrap_or_default(),
            basic_auth: secret.zip(challenge),
        }
    }

    fn canary(&mut self, ingress: &Object, reader: &mut Reader) -> Option<Canary> {
        let pattern = reader.take("canary-by-header-pattern", |pattern| {
            self.regex(ingress, pattern.into())
        });
        let canary = Canary {
            header: reader.take("canary-by-header", parse),
            header_value: reader
                .take("canary-by-header-value", parse)
                .map(TextMatch::Exact)
                .or(pattern.map(TextMatch::Regex)),
            cookie: reader.take("canary-by-cookie", parse),
            weight: reader.take("canary-weight", parse).unwrap_or(0),
            weight_total: reader.take("canary-weight-total", parse).unwrap_or(100),
        };
        reader.take("canary", flag)?.then_some(canary)
    }
}

impl<'a> Reader<'a> {
    fn take<T>(&mut self, name: &'a str, read: impl FnOnce(&'a str) -> Result<T, String>) -> Option<T> {
        read(self.unread.remove(name)?)
            .map_err(|why| self.invalid.push((name, why)))
            .ok()
    }

    fn filters(&mut self) -> Filters {
        let usual = Timeouts::default();
        let mut filters = Filters {
            https_redirect: match (self.take("force-ssl-redirect", flag), self.take("ssl-redirect", flag)) {
                (Some(true), _) => HttpsRedirect::Always,
                (_, Some(false)) => HttpsRedirect::Never,
                _ => HttpsRedirect::IfHostHasTls,
            },
            cors: self.cors(),
            body_bytes_max: self.take("proxy-body-size", size).filter(|bytes| *bytes > 0),

            affinity: self.affinity(),
            protocol: self.take("backend-protocol", protocol),
            timeouts: Timeouts {
                connect: self.take("proxy-connect-timeout", seconds).unwrap_or(usual.connect),
                send: self.take("proxy-send-timeout", seconds).unwrap_or(usual.send),
                read: self.take("proxy-read-timeout", seconds).unwrap_or(usual.read),
                ..usual
            },
            ..Filters::default()
        };
        for (name, header) in [("upstream-vhost", "host"), ("x-forwarded-prefix", "x-forwarded-prefix")] {
            let value = self.take(name, |value| {
                parse(require(value, !value.contains('$'), "a value without variables")?)
            });
            filters
                .request_headers
                .set
                .extend(value.map(|value| (HeaderName::from_static(header), value)));
        }
        filters
    }

    fn redirect(&mut self, name: &'a str, code: &'a str, usual: StatusCode) -> Option<(StatusCode, Location)> {
        let status = self.take(code, |code| {
            parse(require(code, code.starts_with("30"), "a redirect status")?)
        });
        Some((status.unwrap_or(usual), Location::Url(self.take(name, url)?)))
    }

    fn cors(&mut self) -> Option<Cors> {
        let mut headers = HeaderMap::new();
        for (name, header, usual) in [
            (
                "cors-allow-methods",
                header::ACCESS_CONTROL_ALLOW_METHODS,
                Some("GET, PUT, POST, DELETE, PATCH, OPTIONS"),
            ),
            (
                "cors-allow-headers",
                header::ACCESS_CONTROL_ALLOW_HEADERS,
                Some(CORS_HEADERS),
            ),
            ("cors-expose-headers", header::ACCESS_CONTROL_EXPOSE_HEADERS, None),
            ("cors-max-age", header::ACCESS_CONTROL_MAX_AGE, Some("1728000")),
        ] {
            headers.extend(
                self.take(name, parse)
                    .or(usual.map(HeaderValue::from_static))
                    .map(|value| (header, value)),
            );
        }
        if self.take("cors-allow-credentials", flag).unwrap_or(true) {
            headers.insert(
                header::ACCESS_CONTROL_ALLOW_CREDENTIALS,
                HeaderValue::from_static("true"),
            );
        }
        let origins = self
            .take("cors-allow-origin", Ok)
            .unwrap_or("*")
            .split(',')
            .map(|origin| origin.trim().to_owned())
            .collect();
        self.take("enable-cors", flag)?.then_some(Cors { origins, headers })
    }

    fn affinity(&mut self) -> Option<Affinity> {
        let word = |text: &'a str| {
            require(
                text,
                text.bytes()
                    .all(|byte| byte.is_ascii_graphic() && !b";,=\"".contains(&byte)),
                "one word",
            )
        };
        let cookie = self
            .take("session-cookie-name", word)
            .unwrap_or("INGRESSCOOKIE")
            .to_owned();
        let age = self
            .take("session-cookie-max-age", word)
            .or(self.take("session-cookie-expires", word));
        let mut attributes = String::from("; HttpOnly");
        for (attribute, value) in [
            ("; Path=", self.take("session-cookie-path", word)),
            ("; Domain=", self.take("session-cookie-domain", word)),
            ("; SameSite=", self.take("session-cookie-samesite", word)),
            ("; Max-Age=", age),
            (
                "; Secure",
                self.take("session-cookie-secure", flag)
                    .and_then(|secure| secure.then_some("")),
            ),
        ] {
            attributes.extend(value.into_iter().flat_map(|value| [attribute, value]));
        }
        self.take("affinity-mode", |mode| {
            require(mode, mode == "persistent", "persistent")
        });
        self.take("affinity", |kind| require(kind, kind == "cookie", "cookie"))?;
        Some(Affinity { cookie, attributes })
    }
}
