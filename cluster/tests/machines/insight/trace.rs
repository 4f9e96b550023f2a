//! A collector of spans, and the trace of a Deployment.

use crate::harness::{Machine, WAIT, eventually};
use http_body_util::BodyExt;
use keelson_otlp::messages::{Request, Span};
use parking_lot::Mutex;
use prost::Message;
use serde_json::json;
use std::collections::HashMap;
use std::sync::Arc;

/// Each span with its service, by its id.
type Spans = Arc<Mutex<HashMap<Vec<u8>, (String, Span)>>>;

pub struct Collector {
    spans: Spans,
    _runtime: tokio::runtime::Runtime,
}

async fn take(
    spans: Spans,
    request: http::Request<hyper::body::Incoming>,
) -> Result<http::Response<String>, hyper::Error> {
    for service in Request::decode(&request.into_body().collect().await?.to_bytes()[5..])
        .unwrap()
        .services
    {
        let name = service
            .resource
            .unwrap()
            .attributes
            .into_iter()
            .find(|attribute| attribute.key == "service.name");
        let name = name.unwrap().value.unwrap().text.unwrap();
        spans.lock().extend(
            service
                .scopes
                .into_iter()
                .flat_map(|scope| scope.spans)
                .map(|span| (span.id.clone(), (name.clone(), span))),
        );
    }
    Ok(http::Response::builder()
        .header("grpc-status", 0)
        .body("\0".repeat(5))
        .unwrap())
}

impl Collector {
    /// Writes `/etc/tracing` on both machines. Nothing is sampled unless a caller asks.
    pub fn start(master: &Machine, worker: &Machine) -> Collector {
        let endpoint = format!("{}:4317", master.ips()[0]);
        for (machine, config) in [
            (
                master,
                json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "TracingConfiguration", "endpoint": endpoint}),
            ),
            (
                worker,
                json!({"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "tracing": {"endpoint": endpoint}}),
            ),
        ] {
            std::fs::write(machine.path("/etc/tracing"), config.to_string()).unwrap();
        }
        let (listener, spans) = (
            master.in_network(|| std::net::TcpListener::bind(endpoint).unwrap()),
            Spans::default(),
        );
        listener.set_nonblocking(true).unwrap();
        let (runtime, shared) = (tokio::runtime::Runtime::new().unwrap(), spans.clone());
        runtime.spawn(async move {
            let (listener, service) = (
                tokio::net::TcpListener::from_std(listener).unwrap(),
                hyper::service::service_fn(move |request| take(shared.clone(), request)),
            );
            while let Ok((stream, _)) = listener.accept().await {
                let server = hyper::server::conn::http2::Builder::new(hyper_util::rt::TokioExecutor::new());
                tokio::spawn(server.serve_connection(hyper_util::rt::TokioIo::new(stream), service.clone()));
            }
        });
        Collector {
            spans,
            _runtime: runtime,
        }
    }

    pub fn follows_a_deployment_to_its_container(&self, master: &Machine) {
        let deployment = super::web(
            "default",
            json!({}),
            json!({"nodeSelector": {"kubernetes.io/hostname": "worker"}}),
        );
        let curl = |trace: u8| format!("curl -sSk --noproxy '*' -H 'traceparent: 00-{trace:032x}-0000000000000001-01'");
        master.sh(&format!(
            "kubectl wait --for=condition=Ready node/worker; {} https://127.0.0.1:6443/version
            for part in certificate key; do kubectl config view --raw -o jsonpath={{..client-$part-data}} | base64 -d; done >/etc/admin.pem
            {} -f --cert /etc/admin.pem --json '{deployment}' https://127.0.0.1:6443/apis/apps/v1/namespaces/default/deployments",
            curl(9), curl(7)
        ));
        let chain = eventually("the trace", 2 * WAIT, || {
            let (spans, mut chain) = (self.spans.lock(), Vec::new());
            let mut at = spans
                .values()
                .find(|(_, span)| span.name == "runtime.v1.RuntimeService/StartContainer");
            while let Some((service, span)) = at {
                chain.insert(0, format!("{service} {}", span.name));
                at = spans.get(&span.parent);
            }
            let is_whole = chain
                .first()
                .is_some_and(|root| root == "apiserver POST /apis/apps/v1/namespaces/{:namespace}/deployments");
            if is_whole {
                Ok(chain)
            } else {
                Err(format!("{chain:#?} of {} spans", spans.len()))
            }
        });
        let mut steps = chain.iter();
        for step in [
            "apiserver Create",
            "kube-controller-manager sync deployment",
            "kube-controller-manager sync replicaset",
            "kube-scheduler schedulePod",
            "kubelet syncPod",
        ] {
            assert!(steps.any(|name| name == step), "{step} in {chain:#?}");
        }
        let spans = self.spans.lock();
        assert!(
            spans
                .values()
                .any(|(service, span)| service == "etcd" && span.name == "txn")
        );
        assert!(
            spans.values().all(|(_, span)| span.trace == 7_u128.to_be_bytes()),
            "a stranger cannot choose to be sampled"
        );
    }
}
