//! A kubelet that sends what a test chooses, whatever it is asked for.

use super::*;
use bytes::Bytes;
use futures::StreamExt;
use http::Response;
use http_body_util::{BodyExt, StreamBody};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio_util::task::AbortOnDropHandle;

#[derive(Default)]
struct Reports {
    records: String,
    usage: Value,
    /// Whether responses for logs stay open without the record that ends the past lines.
    never_catches_up: bool,
}

pub struct Kubelet {
    reports: Arc<Mutex<Reports>>,
    /// Each response that is still open holds a clone.
    responses: Arc<()>,
    _server: AbortOnDropHandle<()>,
}

impl Kubelet {
    /// Starts it, and creates its Node.
    pub async fn start(admin: &User, node: &str) -> Kubelet {
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = rcgen::CertificateParams::default().self_signed(&key).unwrap();
        let tls = https::acceptor(&certificate.pem(), &key.serialize_pem(), None);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let status = json!({
            "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": listener.local_addr().unwrap().port()}},
        });
        let reports = Arc::new(Mutex::new(Reports::default()));
        let responses = Arc::new(());
        let shared = (reports.clone(), Arc::downgrade(&responses));
        let server = https::serve(listener, tls, move || {
            let (reports, responses) = shared.clone();
            hyper::service::service_fn(move |request: http::Request<_>| {
                let response = respond(&reports.lock(), &request.uri().to_string(), responses.upgrade());
                std::future::ready(Ok(response))
            })
        });
        let object = json!({"metadata": {"name": node}, "status": status});
        admin.create("/api/v1/nodes", object).await;
        Kubelet {
            reports,
            responses,
            _server: AbortOnDropHandle::new(server),
        }
    }

    /// Adds a record to every later response for logs.
    pub fn add_record(&self, record: Value) {
        self.reports.lock().records += &format!("{record}\n");
    }

    /// Makes every later response for logs hang after its records.
    pub fn never_catch_up(&self) {
        self.reports.lock().never_catches_up = true;
    }

    /// Adds a line of a pod. Its time is ahead, as that of a node with a fast clock is.
    pub fn add_line(&self, pod: &Value, message: &str) {
        let time = jiff::Timestamp::now() + std::time::Duration::from_secs(60);
        let metadata = &pod["metadata"];
        self.add_record(json!({
            "time": time, "pod": metadata["name"], "uid": metadata["uid"], "container": "c", "stream": "stdout",
            "message": message,
        }));
    }

    /// Reports one sample for a pod.
    pub fn add_usage(&self, pod: &Value, memory_bytes: u64) {
        let metadata = &pod["metadata"];
        let key = format!("{}/{}", text(&metadata["namespace"]), text(&metadata["name"]));
        let sample = json!([[jiff::Timestamp::now().as_second() + 60, 1, memory_bytes]]);
        let usage = &mut self.reports.lock().usage;
        usage["node"] = json!([]);
        usage["pods"][&key] = sample;
        usage["uids"][&key] = metadata["uid"].clone();
    }

    /// Returns the number of its responses that the API server still holds open.
    pub fn open_responses(&self) -> usize {
        Arc::strong_count(&self.responses) - 1
    }
}

fn respond(reports: &Reports, uri: &str, open: Option<Arc<()>>) -> Response<keelson_client::Body> {
    let text = if reports.never_catches_up {
        reports.records.clone()
    } else if uri.starts_with("/podLogs") {
        format!("{}{}\n", reports.records, json!({"caughtUp": true}))
    } else {
        reports.usage.to_string()
    };
    let stays_open = reports.never_catches_up || uri.contains("follow=true");
    let rest = futures::stream::pending().take(usize::from(stays_open));
    let frames = futures::stream::iter([Bytes::from(text)])
        .chain(rest)
        .map(move |bytes| {
            let _ = &open;
            Ok(hyper::body::Frame::data(bytes))
        });
    Response::new(BodyExt::boxed(StreamBody::new(frames)))
}

/// Creates a pod of the Deployment `web` on a node, and returns it.
pub async fn run_pod(admin: &User, namespace: &str, name: &str, node: &str) -> Value {
    place(admin, namespace, name, node, ready()).await;
    admin.get(&format!("{NAMESPACES}/{namespace}/pods/{name}")).await.ok()
}
