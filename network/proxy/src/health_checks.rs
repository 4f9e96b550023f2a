//! The ports on which load balancers ask whether this node has endpoints of a Service with `externalTrafficPolicy: Local`.

use crate::Listen;
use crate::http::{self, Pages, Response};
use crate::status::Status;
use k8s_openapi::api::core::v1::ObjectReference;
use keelson_client::EventRecorder;
use keelson_client::informer::split_key;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio_util::task::AbortOnDropHandle;

/// What is answered for one Service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HealthCheck {
    /// `spec.healthCheckNodePort`
    pub port: u16,
    /// Ready endpoints on this node.
    pub endpoints: usize,
}

/// The ports that are served. Dropping it closes them.
pub struct HealthChecks {
    status: Arc<Status>,
    recorder: EventRecorder,
    listen: Listen,
    /// By `namespace/name` of the Service.
    served: BTreeMap<String, (Arc<Answer>, AbortOnDropHandle<Infallible>)>,
}

struct Answer {
    service: String,
    port: u16,
    endpoints: AtomicUsize,
    status: Arc<Status>,
}

impl HealthChecks {
    pub fn new(status: Arc<Status>, recorder: EventRecorder, listen: Listen) -> HealthChecks {
        HealthChecks {
            status,
            recorder,
            listen,
            served: BTreeMap::new(),
        }
    }

    /// Opens, closes or moves the port of a Service (`namespace/name`), or changes its answer.
    pub fn set(&mut self, service: String, check: Option<HealthCheck>) {
        let Some(HealthCheck { port, endpoints }) = check else {
            self.served.remove(&service);
            return;
        };
        if let Some((answer, _)) = self.served.get(&service).filter(|(a, _)| a.port == port) {
            answer.endpoints.store(endpoints, Ordering::Relaxed);
            return;
        }
        let answer = Arc::new(Answer {
            service: service.clone(),
            port,
            endpoints: endpoints.into(),
            status: self.status.clone(),
        });
        let task = tokio::spawn(serve(answer.clone(), self.recorder.clone(), self.listen));
        self.served.insert(service, (answer, AbortOnDropHandle::new(task)));
    }
}

async fn serve(answer: Arc<Answer>, recorder: EventRecorder, listen: Listen) -> Infallible {
    let Answer { service, port, .. } = &*answer;
    let address = (Ipv4Addr::UNSPECIFIED, *port).into();
    let listener = match http::bind(listen, address) {
        Ok(listener) => listener,
        Err(error) => {
            tracing::warn!(%error, service, port, "open the health check port");
            let (namespace, name) = split_key(service);
            let about = ObjectReference {
                kind: Some("Service".into()),
                namespace: Some(namespace.into()),
                name: Some(name.into()),
                ..ObjectReference::default()
            };
            let message = format!("the health check port {port} cannot be opened on this node: {error}");
            recorder.event(&about, "Warning", "FailedToStartServiceHealthcheck", message);
            http::bind_later(listen, address).await
        }
    };
    http::serve(listener, answer).await
}

impl Pages for Answer {
    fn get(&self, _path: &str, _headers: &hyper::HeaderMap) -> Response {
        let endpoints = self.endpoints.load(Ordering::Relaxed);
        let is_healthy = self.status.state.lock().is_healthy();
        let (namespace, name) = split_key(&self.service);
        let body = serde_json::json!({
            "service": {"namespace": namespace, "name": name},
            "localEndpoints": endpoints,
            "serviceProxyHealthy": is_healthy,
        });
        let mut response = http::health(endpoints > 0 && is_healthy, &body);
        response
            .headers_mut()
            .insert("x-load-balancing-endpoint-weight", endpoints.into());
        response
    }

    fn answers_on(&self, ip: IpAddr) -> bool {
        self.status
            .state
            .lock()
            .node_port_ranges
            .iter()
            .any(|r| r.contains(&ip))
    }
}
