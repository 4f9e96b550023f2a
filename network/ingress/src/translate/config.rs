//! The ConfigMap with the settings for all routes. Its keys are those of ingress-nginx.

use super::values::{flag, header_name, list, parse, ranges, status};
use super::{Object, Problem, Translator};
use crate::json::{Fields, Parts};
use crate::routing::config::Config;
use crate::serve::headers::FORWARDED_FOR;
use http::HeaderName;
use std::sync::Arc;

/// Keys that set the default of the annotation with the same name.
const ANNOTATIONS: &[&str] = &[
    "custom-http-errors",
    "denylist-source-range",
    "force-ssl-redirect",
    "limit-rate",
    "limit-rate-after",
    "proxy-body-size",
    "proxy-connect-timeout",
    "proxy-cookie-domain",
    "proxy-cookie-path",
    "proxy-next-upstream",
    "proxy-next-upstream-tries",
    "proxy-read-timeout",
    "proxy-redirect-from",
    "proxy-redirect-to",
    "proxy-send-timeout",
    "ssl-redirect",
    "whitelist-source-range",
];
/// Parts of the keys that decide who gets in, or who the client is.
const GUARDS: &[&str] = &[
    "block-",
    "snippet",
    "modsecurity",
    "owasp",
    "plugins",
    "source-range",
    "real-ip",
    "forwarded",
    "use-proxy-protocol",
    "bind-address",
    "external-name",
];

/// What the ConfigMap says to the translation of each Ingress.
#[derive(Default)]
pub struct Defaults {
    pub annotations: Vec<(String, String)>,
    /// The annotations for an Ingress without an `auth-url` of its own.
    pub global_auth: Vec<(String, String)>,
    /// What `custom-headers` may set.
    pub response_headers: Vec<HeaderName>,
    /// A guard for all Ingresses cannot be honoured.
    pub closed: bool,
}

impl Translator<'_> {
    /// Puts the settings into the table, and warns of those that are invalid or unsupported.
    pub(super) fn configure(&mut self, object: &Object) -> Defaults {
        let (mut config, mut defaults) = (Config::default(), Defaults::default());
        let (mut real_ip, mut header) = (false, FORWARDED_FOR);
        let (mut hsts, mut age, mut subdomains, mut preload) = (false, 31_536_000_u64, true, false);
        for (key, value) in object.part("data").entries() {
            let value = value.trim();
            let mut read = || -> Result<(), String> {
                match key {
                    _ if value.is_empty() => {}
                    "use-proxy-protocol" => config.proxy_protocol = flag(value)?,
                    "use-forwarded-headers" => config.forwarded_headers = flag(value)?,
                    "enable-real-ip" => real_ip = flag(value)?,
                    "forwarded-for-header" => header = parse(value)?,
                    "compute-full-forwarded-for" => config.full_forwarded_for = flag(value)?,
                    "proxy-real-ip-cidr" => {
                        // After a mistake nobody is trusted, not everybody.
                        config.trusted.clear();
                        config.trusted = ranges(value)?;
                    }
                    "block-cidrs" => config.blocked = ranges(value)?,
                    "hsts" => hsts = flag(value)?,
                    "hsts-max-age" => age = parse(value)?,
                    "hsts-include-subdomains" => subdomains = flag(value)?,
                    "hsts-preload" => preload = flag(value)?,
                    "http-redirect-code" => config.redirect_status = status(301..=308)(value)?,
                    "limit-req-status-code" => config.rate_status = status(400..=599)(value)?,
                    "limit-conn-status-code" => config.connections_status = status(400..=599)(value)?,
                    "disable-access-log" => config.access_log = !flag(value)?,
                    "enable-metrics" => config.metrics = flag(value)?,
                    "disable-svc-external-name" => self.refuses_external_names = flag(value)?,
                    "global-allowed-response-headers" => defaults.response_headers = list(value, header_name)?,
                    _ if key.starts_with("global-auth-") => defaults
                        .global_auth
                        .push((key.replacen("global-", "", 1), value.into())),
                    _ if ANNOTATIONS.contains(&key) => defaults.annotations.push((key.into(), value.into())),
                    _ => return Err("not supported".into()),
                }
                Ok(())
            };
            let Err(why) = read() else { continue };
            let closes = GUARDS.iter().any(|part| key.contains(part))
                && key != "allow-snippet-annotations"
                && flag(value) != Ok(false);
            defaults.closed |= closes;
            let (reason, consequence) = match closes {
                true => ("InvalidSetting", "it may restrict access, so all Ingresses answer 503"),
                false => ("IgnoredSetting", "it is ignored"),
            };
            self.warn(object, Problem(reason, format!("{key}: {why}; {consequence}")));
        }
        config.client_header = (real_ip || config.forwarded_headers).then_some(header);
        let (subdomains, preload) = (
            if subdomains { "; includeSubDomains" } else { "" },
            if preload { "; preload" } else { "" },
        );
        config.hsts = format!("max-age={age}{subdomains}{preload}")
            .parse()
            .ok()
            .filter(|_| hsts);
        self.plan.has_metrics = config.metrics;
        self.plan.table.config = Arc::new(config);
        defaults
    }
}
