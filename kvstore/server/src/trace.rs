//! The spans of a call, under etcd's names.

use http::HeaderMap;
use keelson_trace::{Context, Kind, Span};
use tonic::Code;

const SERVICE: &str = "etcd";
/// The calls for which etcd has a span of its server within that of gRPC.
const OPERATIONS: [(&str, &str); 7] = [
    ("Range", "range"),
    ("Put", "put"),
    ("DeleteRange", "delete_range"),
    ("Txn", "txn"),
    ("Compact", "compact"),
    ("LeaseGrant", "lease_grant"),
    ("LeaseRevoke", "lease_revoke"),
];

/// The spans of a call over gRPC.
#[derive(Default)]
pub struct CallSpans {
    operation: Span,
    call: Span,
}

impl CallSpans {
    pub fn begin(path: &str, headers: &HeaderMap) -> CallSpans {
        if !keelson_trace::is_enabled() {
            return CallSpans::default();
        }
        let name = path.trim_start_matches('/');
        let (service, method) = name.split_once('/').unwrap_or_default();
        let call = Span::new(SERVICE, name, Context::from_header(headers, keelson_trace::HEADER)).kind(Kind::Server);
        let operation = OPERATIONS.iter().find(|(known, _)| *known == method);
        CallSpans {
            operation: operation
                .map(|(_, name)| Span::following(SERVICE, name, call.context()))
                .unwrap_or_default(),
            call: call
                .with("rpc.system", "grpc")
                .with("rpc.service", service)
                .with("rpc.method", method),
        }
    }

    pub fn end(self, code: Code) {
        drop(self.operation);
        self.call
            .with("rpc.grpc.status_code", code as i32)
            .end((code != Code::Ok).then_some(code));
    }
}

/// The span of a call from this process.
pub fn local(operation: &str) -> Span {
    Span::following(SERVICE, operation, Context::current())
}
