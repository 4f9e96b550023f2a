//! The values of nginx's variables for one request.

use super::headers;
use super::request::Routed;
use crate::limits::EXPANDED_BYTES_MAX;
use crate::routing::PathMatch;
use crate::routing::pattern::Groups;
use crate::routing::rule::{Backend, Rewrite, ServerUrl};
use crate::routing::template::{Piece, Template};
use http::request::Parts;
use http::{HeaderValue, StatusCode, Uri, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::borrow::Cow;
use std::sync::atomic::Ordering;

/// What is escaped in a component of a URL.
pub const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

impl Routed<'_> {
    /// Fails if the templates have exceeded [`EXPANDED_BYTES_MAX`]. Their results are incomplete then, and must not be used.
    pub fn check_expansions(&self) -> Result<(), StatusCode> {
        if self.expanded.load(Ordering::Relaxed) > EXPANDED_BYTES_MAX {
            return Err(StatusCode::INTERNAL_SERVER_ERROR);
        }
        Ok(())
    }

    /// Counts `bytes` against that limit.
    pub fn charge(&self, bytes: usize) {
        self.expanded.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Fills in a template. Its groups are those of the route's path.
    pub fn expand(&self, template: &Template, head: &Parts) -> Vec<u8> {
        let groups = match &self.route.when.path {
            PathMatch::Regex(pattern, _) if template.0.iter().any(|piece| matches!(piece, Piece::Group(_))) => {
                pattern.groups(self.path)
            }
            _ => None,
        };
        self.expand_with(template, head, self.path, groups.unwrap_or_default())
    }

    /// Fills in a template, with the `groups` of a match in `matched`.
    pub fn expand_with(&self, template: &Template, head: &Parts, matched: &str, groups: Groups) -> Vec<u8> {
        let (origin, query) = (&self.route.rule.origin, self.uri.query().unwrap_or_default());
        let mut bytes = Vec::new();
        for piece in &template.0 {
            if self.expanded.load(Ordering::Relaxed) + bytes.len() > EXPANDED_BYTES_MAX {
                break;
            }
            let text: Cow<str> = match piece {
                Piece::Group(number) => {
                    bytes.extend(groups.get(matched, *number));
                    continue;
                }
                Piece::Header(name) => {
                    let separator: &[u8] = if name == header::COOKIE { b"; " } else { b", " };
                    bytes.extend(
                        Vec::from_iter(head.headers.get_all(name).iter().map(HeaderValue::as_bytes)).join(separator),
                    );
                    continue;
                }
                Piece::Text(text) => text.into(),
                Piece::Cookie(name) => value_of(name, headers::items(&head.headers, header::COOKIE, b';')).into(),
                Piece::Argument(name) => value_of(name, query.split('&')).into(),
                Piece::Scheme => self.client.scheme().into(),
                Piece::Host => self.host.into(),
                Piece::Authority => self.authority.as_str().into(),
                Piece::Port => self.client.port.to_string().into(),
                Piece::Method => head.method.as_str().into(),
                Piece::Target => self.target().into(),
                Piece::EscapedTarget => utf8_percent_encode(&self.target(), RESERVED).to_string().into(),
                Piece::Path => self.path.into(),
                Piece::Query => query.into(),
                Piece::QuestionMark => if query.is_empty() { "" } else { "?" }.into(),
                Piece::Address => self.client.ip.to_string().into(),
                Piece::User => headers::user(&head.headers).unwrap_or_default().into(),
                Piece::Namespace => (&origin.namespace).into(),
                Piece::Ingress => (&origin.name).into(),
                Piece::Service => (&origin.service).into(),
                Piece::ServicePort => (&origin.port).into(),
                Piece::RulePath => (&origin.path).into(),
            };
            bytes.extend(text.as_bytes());
        }
        self.charge(bytes.len());
        bytes
    }

    /// Fills in a template for a URL.
    pub fn text(&self, template: &Template, head: &Parts) -> String {
        String::from_utf8_lossy(&self.expand(template, head)).into_owned()
    }

    /// Fills in a template for a header. As in nginx, an empty one is not sent.
    pub fn header(&self, template: &Template, head: &Parts) -> Option<HeaderValue> {
        HeaderValue::try_from(self.expand(template, head))
            .ok()
            .filter(|value| !value.is_empty())
    }

    /// The result of nginx's `rewrite`: the template, followed by the request's query.
    pub fn rewritten(&self, template: &Template, head: &Parts) -> String {
        let mut text = self.text(template, head);
        if !template.drops_query() {
            return self.with_query(&text);
        }
        text.pop();
        text
    }

    /// The path and query after a rewrite.
    pub fn rewrite(&self, rewrite: &Rewrite, head: &Parts) -> String {
        absolute(match (rewrite, &self.route.when.path) {
            (Rewrite::Prefix(to), PathMatch::Prefix(from)) => self.with_query(
                &[
                    to.trim_end_matches('/'),
                    self.path.strip_prefix(from).unwrap_or_default(),
                ]
                .concat(),
            ),
            (Rewrite::Prefix(_), _) => self.with_query(self.path),
            (Rewrite::Full(to), _) => self.with_query(to),
            (Rewrite::Template(template), _) => self.rewritten(template, head),
        })
    }

    /// The server of a URL, its `Host` header, and the target on it.
    pub fn locate(&self, server: &ServerUrl, head: &Parts) -> Result<(Backend, HeaderValue, Uri), StatusCode> {
        let url = &server.url;
        let (host, tls) = (self.text(&url.host, head), url.tls.unwrap_or(self.client.https));
        let header = host.parse().map_err(|_| StatusCode::BAD_REQUEST)?;
        let target = absolute(self.text(&url.target, head))
            .try_into()
            .map_err(|_| StatusCode::BAD_REQUEST)?;
        Ok((server.backend(host, tls), header, target))
    }
}

/// The value of the first `name=value`. nginx ignores the case of the name.
fn value_of<'a>(name: &str, pairs: impl Iterator<Item = &'a str>) -> &'a str {
    pairs
        .filter_map(|pair| pair.split_once('='))
        .find(|(own, _)| own.eq_ignore_ascii_case(name))
        .unwrap_or_default()
        .1
}

fn absolute(mut target: String) -> String {
    if !target.starts_with('/') {
        target.insert(0, '/');
    }
    target
}
