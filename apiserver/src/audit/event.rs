//! An event of `audit.k8s.io/v1`, and its two formats.

use super::policy::{Level, Stage, Verdict};
use http::{HeaderValue, Request};
use jiff::Timestamp;
use keelson_api_common::{RequestInfo, UserInfo};
use keelson_client::Body;
use keelson_machinery::{go_text, time, tree};
use serde_json::{Map, Value, json};
use std::net::IpAddr;

/// The longest text that is taken from a header or from unvalidated metadata.
const TEXT_BYTES_MAX: usize = 1024;
const FORWARDED_ADDRESSES_MAX: usize = 64;

/// What is known about a request so far.
#[derive(Default)]
pub struct Event {
    pub rule: Verdict,
    id: String,
    uri: String,
    verb: String,
    pub user: UserInfo,
    pub impersonated: Option<UserInfo>,
    /// The constrained mode that allowed the impersonation.
    pub impersonation_mode: Option<&'static str>,
    sources: Vec<IpAddr>,
    agent: String,
    object: Map<String, Value>,
    /// A Status, or only its code. Null until there is a response.
    pub status: Value,
    /// Compact JSON.
    pub request: Option<Vec<u8>>,
    pub response: Option<Vec<u8>>,
    pub received: Timestamp,
    annotations: Map<String, Value>,
}

fn bounded(text: &[u8]) -> String {
    match text.split_at_checked(TEXT_BYTES_MAX) {
        Some((start, [_, ..])) => format!("{}...TRUNCATED", String::from_utf8_lossy(start)),
        _ => String::from_utf8_lossy(text).into_owned(),
    }
}

/// The addresses that headers claim, and last the one of the connection.
fn sources(request: &Request<Body>, peer: IpAddr) -> Vec<IpAddr> {
    let header = |name: &str| {
        request
            .headers()
            .get(name)
            .and_then(|v| v.to_str().ok())
            .unwrap_or_default()
    };
    let forwarded = header("x-forwarded-for").split(',').take(FORWARDED_ADDRESSES_MAX);
    let mut all: Vec<IpAddr> = forwarded.filter_map(|address| address.trim().parse().ok()).collect();
    all.extend(
        header("x-real-ip")
            .parse::<IpAddr>()
            .ok()
            .filter(|real| !all.contains(real)),
    );
    if all.last() != Some(&peer) {
        all.push(peer);
    }
    all
}

fn user_json(user: &UserInfo) -> Value {
    let fields = [
        ("username", json!(user.name)),
        ("uid", json!(user.uid)),
        ("groups", json!(user.groups)),
        ("extra", json!(user.extra)),
    ];
    fields
        .into_iter()
        .filter(|(_, value)| value != "" && !tree::is_empty(value))
        .collect()
}

impl Event {
    pub fn new(id: &HeaderValue, info: &RequestInfo, request: &Request<Body>, peer: IpAddr) -> Event {
        let mut event = Event {
            // Authenticators annotate before the policy can be asked.
            rule: Verdict {
                level: Level::Metadata,
                ..Verdict::default()
            },
            id: bounded(id.as_bytes()),
            uri: request
                .uri()
                .path_and_query()
                .map(ToString::to_string)
                .unwrap_or_default(),
            verb: info.verb.clone(),
            sources: sources(request, peer),
            agent: bounded(
                request
                    .headers()
                    .get(http::header::USER_AGENT)
                    .map_or(&[], HeaderValue::as_bytes),
            ),
            received: Timestamp::now(),
            ..Event::default()
        };
        event.refer("resource", &info.resource);
        event.refer("namespace", &info.namespace);
        event.refer("name", &info.name);
        event.refer("apiGroup", &info.group);
        event.refer("apiVersion", &info.version);
        event.refer("subresource", &info.subresource);
        event
    }

    /// Sets a field of `objectRef`, unless it is set.
    pub fn refer(&mut self, field: &str, value: &str) {
        if !value.is_empty() {
            self.object
                .entry(field)
                .or_insert_with(|| bounded(value.as_bytes()).into());
        }
    }

    pub fn annotate(&mut self, key: String, value: String) {
        self.annotations.entry(key).or_insert(value.into());
    }

    fn response_status(&self) -> Value {
        let fields = ["status", "message", "reason", "details", "code"].into_iter();
        let mut status: Value = fields
            .filter_map(|field| Some((field, self.status.get(field)?.clone())))
            .collect();
        status["metadata"] = json!({});
        status
    }

    /// The event as JSON, in upstream's order of fields. A truncated event has no bodies.
    pub fn json(&self, stage: Stage, is_truncated: bool) -> Vec<u8> {
        let at = if stage == Stage::RequestReceived {
            self.received
        } else {
            Timestamp::now()
        };
        let mut annotations = self.annotations.clone();
        if is_truncated {
            annotations.insert("audit.k8s.io/truncated".into(), "true".into());
        }
        let text = |value: Value| Some(value.to_string().into_bytes());
        let optional = |value: Value| {
            if value == "" || tree::is_empty(&value) {
                None
            } else {
                text(value)
            }
        };
        let fields = [
            ("apiVersion", &text(super::API_VERSION.into())),
            ("level", &text(format!("{:?}", self.rule.level).into())),
            ("auditID", &text(json!(self.id))),
            ("stage", &text(format!("{stage:?}").into())),
            ("requestURI", &text(json!(self.uri))),
            ("verb", &text(json!(self.verb))),
            ("user", &text(user_json(&self.user))),
            (
                "impersonatedUser",
                &self.impersonated.as_ref().map(user_json).and_then(text),
            ),
            (
                "authenticationMetadata",
                &self
                    .impersonation_mode
                    .and_then(|mode| text(json!({"impersonationConstraint": format!("impersonate:{mode}")}))),
            ),
            ("sourceIPs", &text(json!(self.sources))),
            ("userAgent", &optional(json!(self.agent))),
            ("objectRef", &optional(self.object.clone().into())),
            (
                "responseStatus",
                &self.status.is_object().then(|| self.response_status()).and_then(text),
            ),
            ("requestObject", if is_truncated { &None } else { &self.request }),
            ("responseObject", if is_truncated { &None } else { &self.response }),
            (
                "requestReceivedTimestamp",
                &text(time::format_micro(self.received).into()),
            ),
            ("stageTimestamp", &text(time::format_micro(at).into())),
            ("annotations", &optional(annotations.into())),
        ];
        let mut out = br#"{"kind":"Event""#.to_vec();
        for (name, value) in fields {
            let Some(value) = value else { continue };
            for part in [&b",\""[..], name.as_bytes(), b"\":", value] {
                out.extend_from_slice(part);
            }
        }
        out.push(b'}');
        out
    }

    /// The event as a line of the format `legacy`.
    pub fn legacy(&self, stage: Stage) -> Vec<u8> {
        let groups = |user: &UserInfo| {
            user.groups
                .iter()
                .map(|g| go_text::quote(g))
                .collect::<Vec<_>>()
                .join(",")
        };
        let other = self.impersonated.as_ref();
        let fields = [
            ("id", Some(self.id.clone()), ""),
            ("stage", Some(format!("{stage:?}")), ""),
            ("ip", self.sources.first().map(ToString::to_string), "<unknown>"),
            ("method", Some(self.verb.clone()), ""),
            ("user", Some(self.user.name.clone()), "<none>"),
            ("groups", Some(groups(&self.user)), "<none>"),
            ("as", other.map(|user| user.name.clone()), "<self>"),
            ("asgroups", other.map(groups), "<lookup>"),
            ("user-agent", Some(self.agent.clone()), ""),
            (
                "namespace",
                self.object.get("namespace").map(|name| tree::text(name).to_owned()),
                "<none>",
            ),
            ("uri", Some(self.uri.clone()), ""),
            ("response", self.status.get("code").map(Value::to_string), "<deferred>"),
        ];
        let fields = fields.map(|(name, value, absent)| {
            let value = value.as_deref().filter(|value| !value.is_empty()).unwrap_or(absent);
            format!("{name}={}", go_text::quote(value))
        });
        format!("{} AUDIT: {}", self.received, fields.join(" ")).into_bytes()
    }
}
