//! Objects go in, and requests go over loopback through the real proxy to real backends.

mod gateways;
mod ingresses;
mod limits;
mod protocols;

use crate::Options;
use crate::serve::{Listen, Proxy};
use crate::translate::{Input, Objects, Plan, translate};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use serde_json::{Value, from_value, json};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::DropGuard;

/// A proxy whose ports 80 and 443 are free ports of loopback, and the Services `a` and `b` in every namespace.
struct Fixture {
    proxy: Arc<Proxy>,
    ports: HashMap<u16, (SocketAddr, DropGuard)>,
    a: u16,
    b: u16,
    options: Options,
}

impl Fixture {
    async fn new() -> Fixture {
        let proxy = Proxy::new(Arc::default(), Default::default());
        let ports = [80, 443].map(|port| {
            let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            let address = listener.local_addr().unwrap();
            let listener = Mutex::new(Some(listener));
            let listen: Listen = Arc::new(move |_| Ok(listener.lock().take().unwrap()));
            (port, (address, proxy.open(port, &listen).unwrap()))
        });
        let options = Options {
            tls: Default::default(),
            reserved_ports: vec![6443],
            ..Options::default()
        };
        Fixture {
            proxy,
            ports: ports.into(),
            a: backend("a").await,
            b: backend("b").await,
            options,
        }
    }

    /// Replaces all objects.
    fn apply(&self, all: &[Value]) -> Plan {
        let of = |kind: &str| {
            all.iter()
                .filter(|o| o["kind"] == kind)
                .map(|o| from_value(o.clone()).unwrap())
                .collect()
        };
        let service = json!({"spec": {"ports": [{"name": "web", "port": 80}]}, "status": {"loadBalancer": {"ingress": [{"ip": "127.0.0.1"}]}}});
        let mut plan = translate(&Input {
            options: &self.options,
            objects: &Objects {
                ingress_classes: of("IngressClass"),
                ingresses: of("Ingress"),
                gateway_classes: of("GatewayClass"),
                gateways: of("Gateway"),
                http_routes: of("HTTPRoute"),
                grants: of("ReferenceGrant"),
            },
            service: &|key| (!key.ends_with("missing")).then(|| from_value(service.clone()).unwrap()),
            namespace: &|_| None,
            secrets: &self.proxy.secrets,
            node_addresses: &[[192, 0, 2, 1].into()],
            regexes: &HashMap::new(),
            now: &jiff::Timestamp::now().to_string(),
        });
        self.proxy.backends.add(&plan.services, &|_| Vec::new());
        for service in plan.services.keys() {
            self.endpoints(service, &[(if service.ends_with('a') { self.a } else { self.b }, true)]);
        }
        self.proxy.table.store(Arc::new(std::mem::take(&mut plan.table)));
        plan
    }

    /// Sets the endpoints of a Service: ports of loopback that are ready, or else terminating.
    fn endpoints(&self, service: &str, endpoints: &[(u16, bool)]) {
        let slice = |&(port, ready): &(u16, bool)| {
            let endpoint = json!({"addresses": ["127.0.0.1"], "conditions": {"ready": ready, "serving": true, "terminating": !ready}});
            from_value(json!({"ports": [{"name": "web", "port": port}], "endpoints": [endpoint]})).unwrap()
        };
        self.proxy
            .backends
            .refresh(service, &|_| endpoints.iter().map(slice).collect());
    }

    fn secret(&self, key: &str, files: &[(&str, &str)]) {
        let data = files
            .iter()
            .map(|&(name, text)| (name.into(), k8s_openapi::ByteString(text.into())));
        self.proxy.secrets.put(
            key,
            &k8s_openapi::api::core::v1::Secret {
                data: Some(data.collect()),
                ..Default::default()
            },
        );
    }

    async fn connect(&self, port: u16) -> TcpStream {
        TcpStream::connect(self.ports[&port].0).await.unwrap()
    }

    /// Sends `METHOD host/path`, followed by headers and a body, one on each line. Returns the whole response.
    async fn ask(&self, request: &str) -> String {
        let (head, body) = request.split_once("\n\n").unwrap_or((request, ""));
        let (method, rest) = head.split_once(' ').unwrap();
        let (host, rest) = rest.split_at(rest.find('/').unwrap());
        let (path, headers) = rest.split_at(rest.find('\n').unwrap_or(rest.len()));
        let text = format!("{method} {path} HTTP/1.1\nHost: {host}{headers}\nConnection: close\n\n{body}");
        let mut stream = self.connect(80).await;
        stream.write_all(text.replace('\n', "\r\n").as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }

    /// Each response must contain its text, or lack it if the text begins with `!`.
    async fn check(&self, cases: &[(&str, &str)]) {
        for (request, expected) in cases {
            let response = self.ask(request).await;
            let found = response.contains(expected.trim_start_matches('!'));
            assert_ne!(
                found,
                expected.starts_with('!'),
                "{request}\nexpected {expected}:\n{response}"
            );
        }
    }
}

/// Answers with `<name target>`, the headers, the body and the peer. `/echo` streams the body back, `/socket` echoes
/// after an upgrade, and `/hang` never answers.
async fn backend(name: &'static str) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, peer)) = listener.accept().await {
            let service = hyper::service::service_fn(move |request: http::Request<Incoming>| async move {
                let (status, text) = match request.uri().path() {
                    "/echo" => return Ok::<_, hyper::Error>(http::Response::new(request.into_body().boxed())),
                    "/hang" => std::future::pending().await,
                    "/socket" => {
                        tokio::spawn(async {
                            let (mut from, mut to) =
                                tokio::io::split(TokioIo::new(hyper::upgrade::on(request).await.unwrap()));
                            tokio::io::copy(&mut from, &mut to).await
                        });
                        (101, String::new())
                    }
                    _ => {
                        let (head, body) = request.into_parts();
                        let (headers, body) = (
                            format!("{:?}", head.headers).replace('"', ""),
                            body.collect().await?.to_bytes(),
                        );
                        (200, format!("<{name} {}> {headers} {body:?} {peer}", head.uri))
                    }
                };
                Ok(http::Response::builder()
                    .status(status)
                    .body(Full::from(text).map_err(|never| match never {}).boxed())
                    .unwrap())
            });
            tokio::spawn(async move {
                let builder = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new());
                builder
                    .serve_connection_with_upgrades(TokioIo::new(stream), service)
                    .await
            });
        }
    });
    port
}

fn object(kind: &str, name: &str, spec: Value) -> Value {
    json!({"kind": kind, "metadata": {"namespace": "x", "name": name, "uid": name, "generation": 1}, "spec": spec})
}

/// An Ingress with one path, given as `host/path pathType service`.
fn ingress(rule: &str, annotations: &[(&str, &str)]) -> Value {
    let words: Vec<_> = rule.split(' ').collect();
    let (host, path) = words[0].split_at(words[0].find('/').unwrap());
    let path = json!({"path": path, "pathType": words[1], "backend": {"service": {"name": words[2], "port": {"name": "web"}}}});
    let mut ingress = object(
        "Ingress",
        host,
        json!({"rules": [{"host": host, "http": {"paths": [path]}}]}),
    );
    for (name, value) in annotations {
        ingress["metadata"]["annotations"][format!("nginx.ingress.kubernetes.io/{name}")] = json!(value);
    }
    ingress
}
