//! The ingress: its annotations, its patterns and the PROXY protocol. A proxy and its backend run on loopback.

pub mod objects;
pub mod patterns;
pub mod proxy_header;

use crate::RUNTIME;
use keelson_ingress::isolated::IsolatedProxy;
use serde_json::{Value, json};
use std::net::Ipv4Addr;
use std::sync::LazyLock;
use std::sync::atomic::AtomicBool;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const ANNOTATION_PREFIX: &str = "nginx.ingress.kubernetes.io/";
/// The backend's only response. No annotation makes the proxy send this status by itself.
const BACKEND_RESPONSE: &str = "HTTP/1.1 299 Backend\r\nContent-Length: 0\r\nLocation: http://backend:8080/a/b\r\n\
    Set-Cookie: a=b; Domain=backend; Path=/a/b\r\n\r\n";

/// Whether the proxy has the routes of the target `proxy_protocol`, which are the same for every input.
static EXPECTS_PROXY_HEADER: AtomicBool = AtomicBool::new(false);
static DIRECTORY: LazyLock<tempfile::TempDir> = LazyLock::new(|| tempfile::tempdir().unwrap());
static PROXY: LazyLock<IsolatedProxy> = LazyLock::new(|| {
    RUNTIME.block_on(async {
        let backend = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let port = backend.local_addr().unwrap().port();
        tokio::spawn(async move {
            loop {
                tokio::spawn(respond(backend.accept().await.unwrap().0));
            }
        });
        let proxy = IsolatedProxy::start(port, DIRECTORY.path().join("access.log")).unwrap();
        // The user `a` has the password `b`: `a:{PLAIN}b`.
        let users = json!({"data": {"auth": "YTp7UExBSU59Yg=="}});
        proxy.put_secret("x/users", users).unwrap();
        proxy
    })
});

/// Responds to whatever arrives, so that a proxy that speaks TLS or HTTP/2 fails at once.
async fn respond(mut stream: TcpStream) {
    stream.set_zero_linger().unwrap();
    let mut request = vec![0; 1 << 19];
    while let Ok(1..) = stream.read(&mut request).await {
        let _ = stream.write_all(BACKEND_RESPONSE.as_bytes()).await;
    }
}

/// Returns an Ingress for the host `NAMESPACE.test`.
fn ingress(namespace: &str, annotations: Value, paths: &[(&str, &str)]) -> Value {
    let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
    let to_json = |(kind, path): &(&str, &str)| json!({"pathType": kind, "path": path, "backend": backend});
    let paths: Vec<Value> = paths.iter().map(to_json).collect();
    json!({"kind": "Ingress", "metadata": {"namespace": namespace, "name": "web", "annotations": annotations},
        "spec": {"rules": [{"host": format!("{namespace}.test"), "http": {"paths": paths}}]}})
}

/// Returns the ConfigMap with the settings for all routes.
fn settings(data: Value) -> Value {
    json!({"metadata": {"namespace": "kube-system", "name": "keelson-ingress"}, "data": data})
}

/// Sends the pieces on a new connection. Returns the head of the response, or nothing if the proxy sends none.
fn exchange(pieces: &[&[u8]]) -> String {
    let address = PROXY.address;
    RUNTIME.block_on(async {
        let mut stream = TcpStream::connect(address).await.unwrap();
        // A reset leaves no socket waiting, of which there would be more than ports.
        stream.set_zero_linger().unwrap();
        stream.set_nodelay(true).unwrap();
        for piece in pieces {
            // The proxy may have refused the connection already.
            let _ = stream.write_all(piece).await;
            tokio::task::yield_now().await;
        }
        let mut response = Vec::with_capacity(4096);
        while let Ok(1..) = stream.read_buf(&mut response).await {
            if let Some((head, _)) = String::from_utf8_lossy(&response).split_once("\r\n\r\n") {
                return format!("{head}\r\n");
            }
        }
        String::new()
    })
}
