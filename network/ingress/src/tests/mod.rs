//! Objects go in, and requests go over loopback through the real proxy to real backends.

mod annotations;
mod certificates;
mod config;
mod external;
mod gateways;
mod ingresses;
mod isolation;
mod limits;
mod nginx;
mod pcre;
mod peers;
mod protocols;
mod traefik;

use crate::Options;
use crate::json::Fields;
use crate::serve::{Listen, Proxy};
use crate::translate::{Cache, Input, Object, Objects, Plan, translate};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use k8s_openapi::api::core::v1::Service;
use parking_lot::Mutex;
use serde_json::{Value, from_value, json};
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_util::sync::DropGuard;

const WAIT: Duration = Duration::from_secs(60);

/// A proxy whose ports 80 and 443 are free ports of loopback, and the Services `a` and `b` in every namespace.
struct Fixture {
    proxy: Arc<Proxy>,
    ports: HashMap<u16, (SocketAddr, DropGuard)>,
    a: u16,
    b: u16,
    options: Options,
    cache: Mutex<Cache>,
    /// By their JSON. As in an informer, an object that has not changed keeps its address.
    objects: Mutex<HashMap<String, Object>>,
    services: Mutex<HashMap<String, Arc<Service>>>,
    _directory: tempfile::TempDir,
}

impl Fixture {
    async fn new() -> Fixture {
        Fixture::reaching(|address| address.is_loopback()).await
    }

    /// With a guard for external addresses. The tests' own servers are on loopback, which the real one refuses.
    async fn reaching(may_reach: fn(IpAddr) -> bool) -> Fixture {
        Fixture::with_options(may_reach, Options::default()).await
    }

    async fn with_options(may_reach: fn(IpAddr) -> bool, options: Options) -> Fixture {
        let directory = tempfile::tempdir().unwrap();
        let options = Options {
            reserved_ports: vec![6443],
            name_servers: vec![peers::name_server().await],
            cluster_domain: "cluster.local".into(),
            access_log: directory.path().join("access.log"),
            ..options
        };
        let proxy = Proxy::new(Arc::default(), &options, may_reach);
        let ports = [80, 443].map(|port| {
            let (address, listen) = listener();
            (port, (address, proxy.open(port, &listen).unwrap()))
        });
        Fixture {
            cache: Mutex::default(),
            objects: Mutex::default(),
            services: Mutex::default(),
            _directory: directory,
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
                .filter(|o| o.text("kind").ends_with(kind))
                .map(|o| shared(&self.objects, o))
                .collect()
        };
        let key_of = |o: &Value| format!("{}/{}", o["metadata"].text("namespace"), o["metadata"].text("name"));
        let find = |kind: &str, key: &str| all.iter().find(|o| o["kind"] == kind && key_of(o) == key);
        let mut cache = self.cache.lock();
        let service = json!({"spec": {"ports": [{"name": "web", "port": 80}]}, "status": {"loadBalancer": {"ingress": [{"ip": "127.0.0.1"}]}}});
        let mut plan = translate(&Input {
            options: &self.options,
            objects: &Objects {
                ingress_classes: of("IngressClass"),
                ingresses: of("Ingress"),
                gateway_classes: of("GatewayClass"),
                gateways: of("Gateway"),
                routes: of("Route"),
                backend_policies: of("BackendTLSPolicy"),
                grants: of("ReferenceGrant"),
            },
            service: &|key| {
                (!key.ends_with("missing")).then(|| shared(&self.services, find("Service", key).unwrap_or(&service)))
            },
            config_map: &|key| Some(shared(&self.objects, find("ConfigMap", key)?)),
            namespace: &|_| None,
            secrets: &self.proxy.secrets,
            node_addresses: &[[192, 0, 2, 1].into()],
            cache: &cache,
            now: &jiff::Timestamp::now().to_string(),
        });
        *cache = std::mem::take(&mut plan.cache);
        self.proxy.backends.add(&plan.services, &|_| Vec::new());
        for service in plan.services.keys() {
            self.endpoints(service, &[(if service.ends_with('a') { self.a } else { self.b }, true)]);
        }
        self.proxy.set_table(std::mem::take(&mut plan.table));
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

    /// Gives a Service one endpoint at any address, as a hand-made EndpointSlice does.
    fn point(&self, service: &str, address: SocketAddr) {
        let slice =
            json!({"ports": [{"name": "web", "port": address.port()}], "endpoints": [{"addresses": [address.ip()]}]});
        self.proxy
            .backends
            .refresh(service, &|_| vec![from_value(slice.clone()).unwrap()]);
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
        ask_on(self.connect(80).await, request).await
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
    backend_at("127.0.0.1", name).await
}

async fn backend_at(ip: &str, name: &'static str) -> u16 {
    let listener = TcpListener::bind((ip, 0)).await.unwrap();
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

fn config_map(name: &str, data: &[(&str, &str)]) -> Value {
    let mut map = object("ConfigMap", name, Value::Null);
    map["data"] = data.iter().copied().collect();
    map
}

/// The ConfigMap with the settings for all routes.
fn settings(data: &[(&str, &str)]) -> Value {
    let mut map = config_map("keelson-ingress", data);
    map["metadata"]["namespace"] = "kube-system".into();
    map
}

/// The warnings, one on each line.
fn messages(plan: &Plan) -> String {
    plan.warnings
        .iter()
        .flat_map(|(_, problem)| [problem.0, " ", &problem.1, "\n"])
        .collect()
}

fn shared<T: k8s_openapi::serde::de::DeserializeOwned>(
    known: &Mutex<HashMap<String, Arc<T>>>,
    object: &Value,
) -> Arc<T> {
    known
        .lock()
        .entry(object.to_string())
        .or_insert_with(|| from_value(object.clone()).unwrap())
        .clone()
}

fn listener() -> (SocketAddr, Listen) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, listener) = (listener.local_addr().unwrap(), Mutex::new(Some(listener)));
    (address, Arc::new(move |_| Ok(listener.lock().take().unwrap())))
}

/// Like [`Fixture::ask`], on any connection. An error of the connection follows what was read.
async fn ask_on(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> String {
    let (head, body) = request.split_once("\n\n").unwrap_or((request, ""));
    let (method, rest) = head.split_once(' ').unwrap();
    let (host, rest) = rest.split_at(rest.find('/').unwrap());
    let (path, headers) = rest.split_at(rest.find('\n').unwrap_or(rest.len()));
    let text = format!("{method} {path} HTTP/1.1\nHost: {host}{headers}\nConnection: close\n\n{body}");
    let mut response = Vec::new();
    let exchange = async {
        stream.write_all(text.replace('\n', "\r\n").as_bytes()).await?;
        stream.read_to_end(&mut response).await
    };
    let error = timeout(WAIT, exchange).await.unwrap().err();
    String::from_utf8(response).unwrap() + &error.map(|error| error.to_string()).unwrap_or_default()
}

async fn until(mut is_done: impl FnMut() -> bool) {
    let poll = async {
        while !is_done() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(WAIT, poll).await.unwrap();
}
