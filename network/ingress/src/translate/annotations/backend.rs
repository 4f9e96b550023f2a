//! The annotations that decide which endpoint gets a request, and how.

use super::Reader;
use crate::limits::ENDPOINTS_TRIED_MAX;
use crate::routing::TextMatch;
use crate::routing::rule::{Affinity, BackendTls, Canary, Mirror, MirrorTarget, Retries, Timeouts};
use crate::routing::template::Template;
use crate::translate::values::{choice, flag, host_name, line, list, parse, require, seconds};
use keelson_net::tls::{self, IdentitySource, Policy, Version};
use keelson_pki::{AltName, Purpose};
use std::sync::Arc;

impl<'a> Reader<'a, '_, '_> {
    pub(super) fn timeouts(&mut self) -> Timeouts {
        let mut usual = Timeouts::default();
        if self.follows_traefik {
            // Traefik waits for a response, and on an idle WebSocket, as long as the client does.
            usual.read = Timeouts::NEVER;
        }
        Timeouts {
            connect: self.take("proxy-connect-timeout", seconds).unwrap_or(usual.connect),
            send: self.take("proxy-send-timeout", seconds).unwrap_or(usual.send),
            read: self.take("proxy-read-timeout", seconds).unwrap_or(usual.read),
            ..usual
        }
    }

    pub(super) fn retries(&mut self) -> Option<Retries> {
        let status = |case: &str| case.strip_prefix("http_")?.parse().ok();
        let case = |case| {
            let is_known = matches!(case, "error" | "timeout" | "invalid_header" | "off") || status(case).is_some();
            require(
                case,
                is_known,
                "error, timeout, invalid_header, http_ with a status, or off",
            )
        };
        let cases = self
            .take("proxy-next-upstream", |text| list(text, case))
            .unwrap_or_default();
        let tries = match self.take("proxy-next-upstream-tries", parse::<usize>) {
            _ if cases.contains(&"off") => 1,
            None if cases.is_empty() => return None,
            None => 3,
            Some(0) => ENDPOINTS_TRIED_MAX,
            Some(tries) => tries.min(ENDPOINTS_TRIED_MAX),
        };
        Some(Retries {
            tries,
            after_timeout: cases.contains(&"timeout"),
            statuses: cases.into_iter().filter_map(status).collect(),
        })
    }

    pub(super) fn mirror(&mut self) -> Option<Mirror> {
        let host = self.take("mirror-host", Template::parse);
        let with_body = self.take("mirror-request-body", flag) != Some(false);
        Some(Mirror {
            target: MirrorTarget::Url(self.server_url("mirror-target")?, host),
            share: 1.0,
            with_body,
        })
    }

    pub(super) fn backend_tls(&mut self) -> Option<BackendTls> {
        if self
            .unread
            .get("proxy-ssl-verify")
            .is_some_and(|value| flag(value) == Ok(true))
        {
            self.needs("proxy-ssl-verify", "proxy-ssl-secret");
            self.needs("proxy-ssl-verify", "proxy-ssl-name");
        }
        let (verifies, depth) = (self.is_on("proxy-ssl-verify"), self.depth("proxy-ssl-verify-depth"));
        let (name, sends_name) = (
            self.take("proxy-ssl-name", host_name),
            self.is_on("proxy-ssl-server-name"),
        );
        let policy = self.take("proxy-ssl-protocols", |text| {
            let versions = match ["TLSv1.2", "TLSv1.3"].map(|version| text.contains(version)) {
                [true, true] => Version::Tls12..=Version::Tls13,
                [true, false] => Version::Tls12..=Version::Tls12,
                [false, true] => Version::Tls13..=Version::Tls13,
                [false, false] => return Err("expected TLSv1.2 or TLSv1.3".into()),
            };
            Policy::new(versions, &[])
        });
        let secret = self.secret("proxy-ssl-secret", "a valid ca.crt", |secret| {
            let is_enough = secret.authorities.is_some() || (!verifies && secret.certificate.is_some());
            is_enough.then(|| (secret.authorities.clone(), secret.certificate.clone()))
        });
        if secret.is_none() && policy.is_none() && name.is_none() {
            return None;
        }
        let (_, (authorities, identity)) = secret.unwrap_or_default();
        let check: tls::Check = match authorities.zip(name.clone()).filter(|_| verifies) {
            Some((authorities, name)) => Arc::new(move |chain, _| {
                let mut leaf = authorities.verify(chain, depth, Purpose::SERVER)?;
                // OpenSSL still takes the common name of a certificate that has no other.
                if !leaf.alt_names.iter().any(|name| matches!(name, AltName::Dns(_))) {
                    leaf.alt_names.push(AltName::Dns(leaf.subject.common_name().into()));
                }
                leaf.verify_host(&name)
            }),
            None => tls::trust_anyone(),
        };
        let config = tls::client_config(&policy.unwrap_or_default(), identity.map(IdentitySource::Fixed), check);
        Some(BackendTls {
            id: rand::random(),
            config,
            server_name: name.filter(|_| sends_name),
        })
    }

    pub(super) fn canary(&mut self) -> Option<Canary> {
        let pattern = self.take_with("canary-by-header-pattern", |reader, pattern| {
            reader.regex(line(pattern)?.into())
        });
        let value = self
            .take("canary-by-header-value", line)
            .map(|value| TextMatch::Exact(value.into()));
        let canary = Canary {
            header: self.take("canary-by-header", parse),
            header_value: value.or(pattern.map(TextMatch::Regex)),
            cookie: self.take("canary-by-cookie", line).map(Into::into),
            weight: self.take("canary-weight", parse).unwrap_or(0),
            weight_total: self.take("canary-weight-total", parse).unwrap_or(100),
        };
        self.is_on("canary").then_some(canary)
    }

    pub(super) fn affinity(&mut self) -> Option<Affinity> {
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
        let pins_canary = self.take(
            "affinity-canary-behavior",
            choice(&[("sticky", true), ("legacy", false)]),
        ) != Some(false);
        self.take("affinity", |kind| require(kind, kind == "cookie", "cookie"))?;
        Some(Affinity {
            cookie,
            attributes,
            pins_canary,
        })
    }
}
