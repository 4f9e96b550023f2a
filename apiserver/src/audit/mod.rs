//! The audit log: who asked for what, and with which result.
//!
//! The handler chain opens a `trail` for each request, handlers add to its `event` through `context`, and the `policy`
//! decides which stages go to each `backend`. A killed server loses the events that are still buffered.

mod backend;
mod context;
mod event;
mod objects;
mod options;
mod policy;
mod trail;

pub use context::carry;
pub(crate) use context::{extend, record_body, record_impersonation, record_request, record_status};
pub use keelson_api_common::audit::{annotate, is_enabled};
pub use options::{Batching, Delivery, LogOptions, Mode, Options, Truncation, WebhookOptions};
pub(crate) use trail::{Ending, Trail};

use backend::{Backend, Sink};
use http::{HeaderName, HeaderValue, Request};
use keelson_api_common::RequestInfo;
use keelson_client::Body;
use keelson_metrics::{Counter, Registry};
use keelson_webhooks::EgressSelector;
use keelson_webhooks::client::WebhookClient;
use parking_lot::Mutex;
use policy::Policy;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The only version of policies and events.
pub const API_VERSION: &str = "audit.k8s.io/v1";
pub(crate) static ID_HEADER: HeaderName = HeaderName::from_static("audit-id");
/// How long a shutdown waits for the last events of streams, and then for the backends.
const STREAMS_END_MAX: Duration = Duration::from_millis(500);
const FLUSH_MAX: Duration = Duration::from_secs(5);

/// The `Audit-Id` of a request. It gets a new one if it has none, which aggregated servers then see too.
pub(crate) fn identify(request: &mut Request<Body>) -> HeaderValue {
    if let Some(id) = request.headers().get(&ID_HEADER).filter(|id| !id.is_empty()) {
        return id.clone();
    }
    // `Uuid::new_v4` would cost a system call.
    let uuid = uuid::Builder::from_random_bytes(rand::random::<u128>().to_le_bytes()).into_uuid();
    let id = HeaderValue::from_str(uuid.hyphenated().encode_lower(&mut uuid::Uuid::encode_buffer()));
    let mut id = id.unwrap_or(HeaderValue::from_static(""));
    // This keeps a value that never repeats out of HTTP/2's table of headers.
    id.set_sensitive(true);
    request.headers_mut().insert(&ID_HEADER, id.clone());
    id
}

/// The policy and the backends of a server.
pub(crate) struct Audit {
    policy: Policy,
    backends: Vec<Backend>,
    trails: TaskTracker,
    writers: TaskTracker,
    closing: CancellationToken,
    events: Arc<Counter>,
    rejected: Arc<Counter>,
    levels: [Arc<Counter>; 4],
}

impl Audit {
    /// Reads the policy and opens the backends. Returns `None` if audit is off.
    pub fn start(options: &Options, egress: &EgressSelector, metrics: &Registry) -> Result<Option<Arc<Audit>>, String> {
        let policy = options.policy.as_deref().map(Policy::read).transpose()?;
        let has_backend = options.log.is_some() || options.webhook.is_some();
        if has_backend != policy.is_some() {
            tracing::warn!(
                "audit is off: it needs --audit-policy-file, and --audit-log-path or --audit-webhook-config-file"
            );
        }
        let Some(policy) = policy.filter(|_| has_backend) else {
            return Ok(None);
        };
        let counter = |name, help| metrics.counters(name, help, &[]).with(&[]);
        let levels = metrics.counters("apiserver_audit_level_total", "Requests by audit level.", &["level"]);
        let lost = metrics.counters(
            "apiserver_audit_error_total",
            "Audit events that were lost.",
            &["plugin"],
        );
        let mut audit = Audit {
            policy,
            backends: Vec::new(),
            trails: TaskTracker::new(),
            writers: TaskTracker::new(),
            closing: CancellationToken::new(),
            events: counter("apiserver_audit_event_total", "Audit events that were generated."),
            rejected: counter(
                "apiserver_audit_requests_rejected_total",
                "Requests that failed because audit did.",
            ),
            levels: ["None", "Metadata", "Request", "RequestResponse"].map(|level| levels.with(&[level])),
        };
        let mut add = |name, sink, delivery, is_legacy| {
            let (backend, writer) = Backend::new(sink, delivery, is_legacy, lost.with(&[name]));
            audit.backends.push(backend);
            audit.writers.spawn(writer.run(audit.closing.clone()));
        };
        if let Some(log) = &options.log {
            let sink = Sink::for_log(log).map_err(|e| format!("open {}: {e}", log.path.display()))?;
            add("log", sink, log.delivery, log.is_legacy);
        }
        if let Some(webhook) = &options.webhook {
            let client = Box::new(WebhookClient::from_kubeconfig(&webhook.kubeconfig, egress)?);
            add(
                "webhook",
                Sink::Webhook(client, webhook.initial_backoff),
                webhook.delivery,
                false,
            );
        }
        Ok(Some(Arc::new(audit)))
    }

    /// Begins the audit of a request from `peer`.
    pub fn open(
        self: &Arc<Self>,
        id: &HeaderValue,
        info: &RequestInfo,
        request: &Request<Body>,
        peer: IpAddr,
    ) -> Arc<Trail> {
        Arc::new(Trail {
            audit: self.clone(),
            event: Mutex::new(event::Event::new(id, info, request, peer)),
            is_open: false.into(),
            _counted: self.trails.token(),
        })
    }

    /// Writes what is buffered, within a bound. Later events are lost.
    pub async fn close(&self) {
        self.trails.close();
        self.writers.close();
        // A client in this process may keep a watch for as long as it likes.
        let _ = tokio::time::timeout(STREAMS_END_MAX, self.trails.wait()).await;
        self.closing.cancel();
        if tokio::time::timeout(FLUSH_MAX, self.writers.wait()).await.is_err() {
            tracing::error!("audit events are lost: a backend did not take them before the shutdown");
        }
    }
}
