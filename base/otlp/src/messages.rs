//! The part of OTLP's messages that is sent.

use keelson_trace::Record;
use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

const STATUS_ERROR: i32 = 2;

/// An ExportTraceServiceRequest.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Request {
    #[prost(message, repeated, tag = 1)]
    pub services: Vec<ResourceSpans>,
}

/// The spans of one service.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ResourceSpans {
    #[prost(message, optional, tag = 1)]
    pub resource: Option<Resource>,
    #[prost(message, repeated, tag = 2)]
    pub scopes: Vec<ScopeSpans>,
}

/// Describes a service.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Resource {
    #[prost(message, repeated, tag = 1)]
    pub attributes: Vec<KeyValue>,
}

/// Spans of an unnamed instrumentation scope.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ScopeSpans {
    #[prost(message, repeated, tag = 2)]
    pub spans: Vec<Span>,
}

/// Times are nanoseconds since the epoch.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Span {
    #[prost(bytes, tag = 1)]
    pub trace: Vec<u8>,
    #[prost(bytes, tag = 2)]
    pub id: Vec<u8>,
    #[prost(bytes, tag = 4)]
    pub parent: Vec<u8>,
    #[prost(string, tag = 5)]
    pub name: String,
    #[prost(int32, tag = 6)]
    pub kind: i32,
    #[prost(fixed64, tag = 7)]
    pub start: u64,
    #[prost(fixed64, tag = 8)]
    pub end: u64,
    #[prost(message, repeated, tag = 9)]
    pub attributes: Vec<KeyValue>,
    #[prost(message, repeated, tag = 13)]
    pub links: Vec<Link>,
    #[prost(message, optional, tag = 15)]
    pub status: Option<Status>,
}

/// A span of another trace.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Link {
    #[prost(bytes, tag = 1)]
    pub trace: Vec<u8>,
    #[prost(bytes, tag = 2)]
    pub span: Vec<u8>,
}

/// Only failures have one.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Status {
    #[prost(string, tag = 2)]
    pub message: String,
    #[prost(int32, tag = 3)]
    pub code: i32,
}

/// An attribute.
#[derive(Clone, PartialEq, prost::Message)]
pub struct KeyValue {
    #[prost(string, tag = 1)]
    pub key: String,
    #[prost(message, optional, tag = 2)]
    pub value: Option<AnyValue>,
}

/// One of the two is set.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AnyValue {
    #[prost(string, optional, tag = 1)]
    pub text: Option<String>,
    #[prost(int64, optional, tag = 3)]
    pub number: Option<i64>,
}

fn attribute((key, text): (&str, String)) -> KeyValue {
    let number = text.parse().ok().filter(|_| key.ends_with("status_code"));
    KeyValue {
        key: key.into(),
        value: Some(AnyValue {
            text: number.is_none().then_some(text),
            number,
        }),
    }
}

impl From<Record> for Span {
    fn from(record: Record) -> Span {
        let nanos = |time: SystemTime| time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64;
        let link = record.link.map(|to| Link {
            trace: to.trace.to_be_bytes().into(),
            span: to.span.to_be_bytes().into(),
        });
        Span {
            trace: record.context.trace.to_be_bytes().into(),
            id: record.context.span.to_be_bytes().into(),
            parent: record.parent.map_or(Vec::new(), |id| id.to_be_bytes().into()),
            name: record.name,
            kind: record.kind as i32,
            start: nanos(record.start),
            end: nanos(record.end),
            attributes: record.attributes.into_iter().map(attribute).collect(),
            links: Vec::from_iter(link),
            status: record.error.map(|message| Status {
                message,
                code: STATUS_ERROR,
            }),
        }
    }
}

impl Request {
    pub(crate) fn new(records: impl Iterator<Item = Record>, attributes: &[(&'static str, String)]) -> Request {
        let mut by_service = BTreeMap::<_, Vec<Span>>::new();
        for record in records {
            by_service.entry(record.service).or_default().push(record.into());
        }
        let services = by_service.into_iter().map(|(service, spans)| {
            let mut all = BTreeMap::from([("service.name", service.to_owned())]);
            all.extend(attributes.iter().filter(|(_, value)| !value.is_empty()).cloned());
            ResourceSpans {
                resource: Some(Resource {
                    attributes: all.into_iter().map(attribute).collect(),
                }),
                scopes: vec![ScopeSpans { spans }],
            }
        });
        Request {
            services: services.collect(),
        }
    }
}
