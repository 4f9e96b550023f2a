//! An API server of the test's own, on loopback: what stands behind an APIService.
use super::*;
use bytes::Bytes;
use http::{HeaderMap, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::TokioIo;
use keelson_client::Body;
use keelson_client::transport::{empty, full};
use rcgen::{CertificateParams, Issuer, KeyPair};
use std::sync::{Arc, Mutex};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

pub const GROUP: &str = "flowers.example.com";

/// What was asked: method, address and headers.
type Asked = (String, HeaderMap);

/// Serves `roses` and the cluster-wide `gardens` to whom shows a certificate of the proxies' authority.
pub struct Extension {
    pub port: u16,
    asked: Arc<Mutex<Vec<Asked>>>,
    /// Lines that go into every watch under way.
    watches: Arc<Mutex<Vec<mpsc::Sender<String>>>>,
    task: tokio::task::JoinHandle<()>,
}

impl Drop for Extension {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Extension {
    /// `ca` signs its certificate, which is for the Service's name; `proxies` is the PEM of who may call.
    pub async fn start(ca: &Issuer<'_, KeyPair>, host: &str, proxies: &str) -> Self {
        let key = KeyPair::generate().unwrap();
        let cert = CertificateParams::new(vec![host.to_owned()]).unwrap();
        let cert = cert.signed_by(&key, ca).unwrap();
        let tls = https::acceptor(&cert.pem(), &key.serialize_pem(), Some(proxies));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let (asked, watches) = (Arc::<Mutex<Vec<Asked>>>::default(), Arc::<Mutex<Vec<_>>>::default());
        let (log, streams) = (asked.clone(), watches.clone());
        let service = hyper::service::service_fn(move |r: Request<Incoming>| {
            let what = format!("{} {}", r.method(), r.uri());
            log.lock().unwrap().push((what, r.headers().clone()));
            std::future::ready(Ok(answer(r, &streams)))
        });
        let task = https::serve(listener, tls, move || service.clone());
        Extension {
            port,
            asked,
            watches,
            task,
        }
    }

    /// The headers of the last request of this method and address.
    pub fn asked(&self, what: &str) -> Option<HeaderMap> {
        let all = self.asked.lock().unwrap();
        all.iter()
            .rev()
            .find(|(asked, _)| asked == what)
            .map(|(_, h)| h.clone())
    }

    /// Sends an event to everyone who watches.
    pub async fn tell(&self, name: &str) {
        let event = json!({"type": "ADDED", "object": {"metadata": {"name": name}}});
        let all: Vec<_> = self.watches.lock().unwrap().clone();
        for watch in all {
            watch.send(format!("{event}\n")).await.unwrap();
        }
    }
}

fn answer(mut request: Request<Incoming>, watches: &Mutex<Vec<mpsc::Sender<String>>>) -> Response<Body> {
    let path = request.uri().path().to_owned();
    let with = |kind: &str, body: Value| {
        let answer = Response::builder().header(header::CONTENT_TYPE, kind);
        answer.body(full(body.to_string())).unwrap()
    };
    if request.headers().contains_key(header::UPGRADE) {
        let upgrade = hyper::upgrade::on(&mut request);
        tokio::spawn(async move {
            let (mut read, mut write) = tokio::io::split(TokioIo::new(upgrade.await.unwrap()));
            let _ = tokio::io::copy(&mut read, &mut write).await;
        });
        let answer = Response::builder().status(StatusCode::SWITCHING_PROTOCOLS);
        let answer = answer
            .header(header::CONNECTION, "Upgrade")
            .header(header::UPGRADE, "echo");
        return answer.body(empty()).unwrap();
    }
    if request.uri().query() == Some("watch=true") {
        let (tx, mut rx) = mpsc::channel::<String>(8);
        watches.lock().unwrap().push(tx);
        let lines = futures::stream::poll_fn(move |cx| rx.poll_recv(cx));
        let frames = futures::StreamExt::map(lines, |line| Ok(Frame::data(Bytes::from(line))));
        return Response::new(BodyExt::boxed(StreamBody::new(frames)));
    }
    let version = format!("/apis/{GROUP}/v1");
    let place = version.trim_start_matches('/').to_owned();
    match path.as_str() {
        "/apis" => {
            let kind = json!({"group": GROUP, "version": "v1", "kind": "Rose"});
            let rose = json!({"resource": "roses", "responseKind": kind, "scope": "Namespaced", "verbs": ["get"]});
            let kind = json!({"group": GROUP, "version": "v1", "kind": "Garden"});
            let garden = json!({"resource": "gardens", "responseKind": kind, "scope": "Cluster", "verbs": ["get"]});
            let versions = json!([{"version": "v1", "resources": [rose, garden], "freshness": "Current"}]);
            let list = json!({"kind": "APIGroupDiscoveryList", "apiVersion": "apidiscovery.k8s.io/v2",
                "items": [{"metadata": {"name": GROUP}, "versions": versions}]});
            with(
                "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList",
                list,
            )
        }
        "/openapi/v3" => {
            let url = json!({"serverRelativeURL": format!("/openapi/v3/{place}?hash=1")});
            with("application/json", json!({"paths": {place: url, "version": {}}}))
        }
        "/openapi/v2" => {
            let roses = format!("{version}/roses");
            with(
                "application/json",
                json!({"swagger": "2.0", "paths": {roses: {"get": {}}, "/version": {}}}),
            )
        }
        path if path.contains("/namespaces/") && path.contains("/gardens") => {
            let answer = Response::builder().status(StatusCode::NOT_FOUND);
            answer.body(empty()).unwrap()
        }
        path => with("application/json", json!({"kind": "Answer", "path": path})),
    }
}
