//! An API that stores nothing: it generates nodes and pods as they are read, and accepts every write.

use crate::objects;
use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http2;
use hyper::{Method, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use keelson_bench_apiserver::client::Target;
use keelson_bench_apiserver::pki::Keys;
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use serde_json::json;
use std::convert::Infallible;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::UnboundedReceiverStream;

/// What a scheduler watches.
const KINDS: &str = "Node Pod Namespace Service ReplicationController ReplicaSet StatefulSet PodDisruptionBudget \
    PersistentVolume PersistentVolumeClaim StorageClass CSINode CSIDriver CSIStorageCapacity VolumeAttachment \
    DeviceClass DeviceTaintRule ResourceClaim ResourceSlice";
const OBJECTS_PER_CHUNK: u64 = 100;
/// Running pods share their labels in groups of this size, as the pods of a Deployment do.
const REPLICAS: u64 = 100;

type Body = UnsyncBoxBody<Bytes, Infallible>;

/// Serves until it is dropped.
pub struct MemoryApi {
    pub target: Target,
    state: Arc<State>,
    _runtime: tokio::runtime::Runtime,
}

struct State {
    nodes: u64,
    running: u64,
    /// A pod's JSON, with placeholders.
    template: String,
    bound: AtomicU64,
    changes: mpsc::UnboundedSender<String>,
    /// The watch of pods takes this.
    feed: Mutex<Option<mpsc::UnboundedReceiver<String>>>,
}

impl MemoryApi {
    pub fn start(keys: &Keys, nodes: u64, running: u64) -> io::Result<MemoryApi> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0"))?;
        let target = Target {
            address: listener.local_addr()?,
            tls: keys.client.clone(),
            token: "bench".into(),
        };
        let mut pod = objects::pod("NAME", "100m");
        pod["metadata"]["uid"] = "UID".into();
        pod["metadata"]["resourceVersion"] = "VERSION".into();
        pod["metadata"]["labels"]["app"] = "APP".into();
        pod["spec"]["nodeName"] = "NODE".into();
        let (changes, feed) = mpsc::unbounded_channel();
        let state = Arc::new(State {
            nodes,
            running,
            template: pod.to_string(),
            bound: AtomicU64::new(0),
            changes,
            feed: Mutex::new(Some(feed)),
        });
        let (tls, served) = (acceptor(keys).map_err(io::Error::other)?, state.clone());
        runtime.spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let (tls, state) = (tls.clone(), served.clone());
                tokio::spawn(async move {
                    socket.set_nodelay(true)?;
                    let socket = TokioIo::new(tls.accept(socket).await?);
                    let service = hyper::service::service_fn(|request| state.clone().answer(request));
                    let connection = http2::Builder::new(TokioExecutor::new()).serve_connection(socket, service);
                    connection.await.map_err(io::Error::other)
                });
            }
        });
        Ok(MemoryApi {
            target,
            state,
            _runtime: runtime,
        })
    }

    pub fn add_pending(&self, numbers: Range<u64>) {
        numbers.for_each(|n| self.state.tell("ADDED", self.state.running + n, ""));
    }

    pub fn bound(&self) -> u64 {
        self.state.bound.load(Ordering::Relaxed)
    }
}

fn acceptor(keys: &Keys) -> Result<tokio_rustls::TlsAcceptor, Box<dyn std::error::Error + Send + Sync>> {
    let chain = vec![CertificateDer::from_pem_file(keys.file("server.crt"))?];
    let mut config = rustls::ServerConfig::builder_with_provider(keys.client.crypto_provider().clone())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, PrivateKeyDer::from_pem_file(keys.file("server.key"))?)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config).into())
}

fn event(kind: &str, object: &str) -> String {
    format!("{{\"type\":\"{kind}\",\"object\":{object}}}\n")
}

fn plural(kind: &str) -> String {
    let plural = kind.to_lowercase() + "s";
    plural.replace("sss", "sses").replace("tys", "ties")
}

/// The number after the first `prefix`. It finds names in JSON and in protobuf alike.
fn number_after(prefix: &str, text: &str) -> Option<u64> {
    text.split_once(prefix)?
        .1
        .split(|c: char| !c.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}

impl State {
    fn pod(&self, n: u64, node: &str) -> String {
        self.template
            .replace("NAME", &format!("pod-{n}"))
            .replace("UID", &format!("00000000-0000-4000-8000-{n:012}"))
            .replace("VERSION", if node.is_empty() { "2" } else { "3" })
            .replace("APP", &format!("app-{}", n.min(self.running) / REPLICAS))
            .replace("NODE", node)
    }

    fn tell(&self, change: &str, n: u64, node: &str) {
        // The watch is gone only when the scheduler is.
        let _ = self.changes.send(event(change, &self.pod(n, node)));
    }

    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> io::Result<Response<Body>> {
        let (head, body) = request.into_parts();
        let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
        let (path, query) = (head.uri.path(), head.uri.query().unwrap_or_default());
        let whole = |text: &'static str| Full::from(text).boxed_unsync();
        let mut content_type = hyper::header::HeaderValue::from_static("application/json");
        let (code, body) = if path.ends_with("/binding") {
            let names = number_after("pod-", path).zip(number_after("node-", &String::from_utf8_lossy(&body)));
            let (pod, node) = names.ok_or_else(|| io::Error::other("a binding without names"))?;
            self.tell("MODIFIED", pod, &format!("node-{node}"));
            self.bound.fetch_add(1, Ordering::Relaxed);
            (201, whole(r#"{"apiVersion":"v1","kind":"Status","status":"Success"}"#))
        } else if head.method != Method::GET {
            content_type = head.headers.get("content-type").cloned().unwrap_or(content_type);
            (201, Full::new(body).boxed_unsync())
        } else if query.contains("sendInitialEvents=true")
            && let Some(watch) = self.watch(path)
        {
            (200, watch)
        } else {
            (
                404,
                whole(r#"{"apiVersion":"v1","kind":"Status","status":"Failure","code":404}"#),
            )
        };
        let response = Response::builder().status(code).header("content-type", content_type);
        response.body(body).map_err(io::Error::other)
    }

    /// A streaming list, which both schedulers prefer to a plain one.
    fn watch(self: Arc<Self>, path: &str) -> Option<Body> {
        let (version, resource) = path.get(1..)?.split_once('/')?.1.rsplit_once('/')?;
        let kind = KINDS.split(' ').find(|kind| plural(kind) == resource)?;
        let (count, feed) = match kind {
            "Pod" => (self.running, self.feed.lock().take()),
            "Node" => (self.nodes, None),
            _ => (0, None),
        };
        let object = move |n| match kind {
            "Pod" => self.pod(n, &format!("node-{}", n % self.nodes)),
            _ => objects::node(n).to_string(),
        };
        let chunks = (0..count).step_by(OBJECTS_PER_CHUNK as usize).map(move |first| {
            (first..count.min(first + OBJECTS_PER_CHUNK))
                .map(|n| event("ADDED", &object(n)))
                .collect()
        });
        let end = json!({"apiVersion": version, "kind": kind,
            "metadata": {"resourceVersion": "1", "annotations": {"k8s.io/initial-events-end": "true"}}});
        let events = tokio_stream::iter(chunks.chain([event("BOOKMARK", &end.to_string())]))
            .chain(UnboundedReceiverStream::new(
                feed.unwrap_or_else(|| mpsc::unbounded_channel().1),
            ))
            .chain(tokio_stream::pending());
        Some(StreamBody::new(events.map(|text| Ok(Frame::data(Bytes::from(text))))).boxed_unsync())
    }
}
