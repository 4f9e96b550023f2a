//! The annotations that make or change a response.

use super::Reader;
use crate::routing::rule::{Bandwidth, Cors, Location, Needle, Replacement, ResponseEdits, ResponseHeader};
use crate::routing::template::Template;
use crate::translate::values::{flag, line, list, parse, require, status, unquote, url};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};

const CORS_HEADERS: &str =
    "DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization";

impl Reader<'_, '_, '_> {
    pub(super) fn redirect(&mut self) -> Option<(StatusCode, Location)> {
        let [temporary, permanent] = [
            ("temporal-redirect", "temporal-redirect-code", StatusCode::FOUND),
            (
                "permanent-redirect",
                "permanent-redirect-code",
                StatusCode::MOVED_PERMANENTLY,
            ),
        ]
        .map(|(name, code, usual)| {
            Some((
                self.take(code, status(300..=308)).unwrap_or(usual),
                Location::Url(self.take(name, url)?),
            ))
        });
        // nginx redirects when it is told to rewrite a path to a URL.
        let is_url = |target: &&str| {
            ["http://", "https://", "$scheme"]
                .iter()
                .any(|start| target.starts_with(start))
        };
        let rewritten = self
            .unread
            .get("rewrite-target")
            .is_some_and(is_url)
            .then(|| self.take("rewrite-target", url))
            .flatten();
        temporary
            .or(permanent)
            .or(rewritten.map(|url| (StatusCode::FOUND, Location::Rewritten(url))))
    }

    pub(super) fn response_edits(&mut self, headers: Vec<ResponseHeader>) -> Option<ResponseEdits> {
        let to = self.take("proxy-redirect-to", line).filter(|to| *to != "off");
        let redirect = self.take_with("proxy-redirect-from", |reader, from| match (line(from)?, to) {
            // `default` replaces the name of nginx's own upstream, which no backend learns.
            ("off" | "default", _) | (_, None) => Ok(None),
            (from, Some(to)) => reader.replacement(from, to, Needle::Prefix).map(Some),
        });
        let edits = ResponseEdits {
            headers,
            error_statuses: self
                .take("custom-http-errors", |text| list(text, status(300..=599)))
                .unwrap_or_default(),
            intercepts_backend: !self.is_on("disable-proxy-intercept-errors"),
            redirect: redirect.flatten(),
            cookie_domain: self.cookie_replacement("proxy-cookie-domain", Needle::Domain),
            cookie_path: self.cookie_replacement("proxy-cookie-path", Needle::Prefix),
        };
        let replaces = edits.redirect.is_some() || edits.cookie_domain.is_some() || edits.cookie_path.is_some();
        (replaces || !edits.headers.is_empty() || !edits.error_statuses.is_empty()).then_some(edits)
    }

    fn cookie_replacement(&mut self, name: &'static str, literal: fn(Template) -> Needle) -> Option<Replacement> {
        self.take_with(name, |reader, text| match text.split_once(' ') {
            Some((from, to)) => reader.replacement(from, to, literal).map(Some),
            None => require(text, text == "off", "two words, or off").map(|_| None),
        })?
    }

    fn replacement(&mut self, from: &str, to: &str, literal: fn(Template) -> Needle) -> Result<Replacement, String> {
        let from = unquote(from);
        let from = match (from.strip_prefix("~*"), from.strip_prefix('~')) {
            (Some(pattern), _) => Needle::Pattern(self.regex(format!("(?i){pattern}"))?),
            (_, Some(pattern)) => Needle::Pattern(self.regex(pattern.into())?),
            _ => literal(Template::parse(from)?),
        };
        Ok(Replacement {
            from,
            to: Template::parse(unquote(to))?,
        })
    }

    /// The list of allowed names keeps the author of an Ingress from publishing any ConfigMap of the namespace.
    pub(super) fn custom_headers(&mut self) -> Vec<(HeaderName, HeaderValue)> {
        let allowed = &self.defaults.response_headers;
        self.headers("custom-headers", |name, value| {
            require(
                name.as_str(),
                allowed.contains(name),
                "a header of the setting global-allowed-response-headers",
            )?;
            parse(value)
        })
    }

    pub(super) fn bandwidth(&mut self) -> Option<Bandwidth> {
        let [bytes_per_second, free_bytes] =
            ["limit-rate", "limit-rate-after"].map(|name| u64::from(self.take(name, parse::<u32>).unwrap_or(0)) << 10);
        (bytes_per_second > 0).then_some(Bandwidth {
            bytes_per_second,
            free_bytes,
        })
    }

    pub(super) fn cors(&mut self) -> Option<Cors> {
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
            .take("cors-allow-origin", line)
            .unwrap_or("*")
            .split(',')
            .map(|origin| origin.trim().to_owned())
            .collect();
        self.take("enable-cors", flag)?.then_some(Cors { origins, headers })
    }
}
