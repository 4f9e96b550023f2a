//! One client's HTTP/2 connection, with a certificate of its own. It costs the load less than a full client.

use crate::Result;
use bytes::Bytes;
use h2::RecvStream;
use h2::client::SendRequest;
use http::{Method, Request, Response, header};
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, Issuer, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use rustls::{ClientConfig, RootCertStore};
use serde_json::Value;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio_util::task::AbortOnDropHandle;

pub use keelson_bench_apiserver::client::{JSON, MERGE_PATCH, PROTOBUF, STRATEGIC_PATCH};

const WINDOW_BYTES: u32 = 4 << 20;

/// An API server, and the authority that it trusts.
pub struct Server {
    address: SocketAddr,
    roots: Arc<RootCertStore>,
    issuer: Issuer<'static, KeyPair>,
    /// All clients have the same key.
    key: KeyPair,
}

impl Server {
    /// `keys` is a directory with `ca.crt` and `ca.key`.
    pub fn new(address: SocketAddr, keys: &Path) -> Result<Server> {
        let (authority, mut roots) = (
            CertificateDer::from_pem_file(keys.join("ca.crt"))?,
            RootCertStore::empty(),
        );
        let issuer = Issuer::from_ca_cert_der(
            &authority,
            KeyPair::from_pem(&std::fs::read_to_string(keys.join("ca.key"))?)?,
        )?;
        roots.add(authority)?;
        Ok(Server {
            address,
            roots: roots.into(),
            issuer,
            key: KeyPair::generate()?,
        })
    }

    /// It connects with its first request, and again after a failure.
    pub fn client(&self, user: &str, group: &str) -> Result<Connection> {
        let mut subject = CertificateParams::default();
        subject.distinguished_name.push(DnType::CommonName, user);
        subject.distinguished_name.push(DnType::OrganizationName, group);
        subject.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let chain = vec![subject.signed_by(&self.key, &self.issuer)?.der().clone()];
        let mut tls = ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(self.roots.clone())
            .with_client_auth_cert(chain, PrivatePkcs8KeyDer::from(self.key.serialize_der()).into())?;
        tls.alpn_protocols = vec![b"h2".to_vec()];
        tls.resumption = rustls::client::Resumption::disabled();
        Ok(Connection {
            address: self.address,
            tls: tls.into(),
            open: Arc::default(),
            node: None,
            openings: Default::default(),
            runtime: None,
        })
    }
}

type Open = (
    SendRequest<Bytes>,
    AbortOnDropHandle<std::result::Result<(), h2::Error>>,
);

#[derive(Clone)]
pub struct Connection {
    address: SocketAddr,
    tls: Arc<ClientConfig>,
    open: Arc<Mutex<Option<Open>>>,
    /// The node that requests impersonate, on a shared connection.
    node: Option<String>,
    pub openings: Arc<keelson_client::openings::Openings>,
    /// The runtime that serves its socket, if that is not the caller's.
    runtime: Option<Handle>,
}

/// A request with a body.
pub struct Write {
    method: Method,
    path: String,
    content_type: &'static str,
    body: Bytes,
}

impl Write {
    fn new(method: Method, path: impl Into<String>, content_type: &'static str, body: &Value) -> Write {
        Write {
            method,
            path: path.into(),
            content_type,
            body: body.to_string().into(),
        }
    }

    pub fn create(collection: impl Into<String>, object: &Value) -> Write {
        Write::new(Method::POST, collection, JSON, object)
    }

    pub fn patch(path: String, kind: &'static str, patch: &Value) -> Write {
        Write::new(Method::PATCH, path, kind, patch)
    }

    pub fn delete(path: String, options: &Value) -> Write {
        Write::new(Method::DELETE, path, JSON, options)
    }
}

impl Connection {
    /// The same connection, for the node that is `user`.
    pub fn lend_to(&self, user: String) -> Connection {
        Connection {
            node: Some(user),
            ..self.clone()
        }
    }

    /// Returns a client whose socket is served by `runtime`, and so does not wait for the tasks of the caller's runtime.
    pub fn served_by(self, runtime: Handle) -> Connection {
        Connection {
            runtime: Some(runtime),
            ..self
        }
    }

    async fn connect(&self) -> Result<Open> {
        let Some(runtime) = &self.runtime else {
            return self.connect_on_current_runtime().await;
        };
        let client = self.clone();
        AbortOnDropHandle::new(runtime.spawn(async move { client.connect_on_current_runtime().await })).await?
    }

    async fn connect_on_current_runtime(&self) -> Result<Open> {
        let socket = tokio::net::TcpStream::connect(self.address).await?;
        socket.set_nodelay(true)?;
        let stream = tokio_rustls::TlsConnector::from(self.tls.clone())
            .connect(self.address.ip().into(), socket)
            .await?;
        let mut builder = h2::client::Builder::new();
        builder
            .initial_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES);
        let (sender, connection) = builder.handshake(stream).await?;
        Ok((sender, AbortOnDropHandle::new(tokio::spawn(connection))))
    }

    /// Returns a sender on the open connection, or on a new one if that takes no more requests.
    async fn ready_sender(&self) -> Result<SendRequest<Bytes>> {
        let mut open = self.open.lock().await;
        if let Some((sender, task)) = &*open
            && !task.is_finished()
            && let Ok(sender) = sender.clone().ready().await
        {
            return Ok(sender);
        }
        // After a GOAWAY, a stock kubelet too keeps its watches on the old connection until they end.
        if let Some((_, task)) = open.take() {
            task.detach();
        }
        let (sender, _) = open.insert(Box::pin(self.connect()).await?);
        Ok(sender.clone().ready().await?)
    }

    async fn send(&self, mut head: http::request::Builder, path: &str, body: Bytes) -> Result<Response<RecvStream>> {
        if let Some(node) = &self.node
            && head
                .headers_ref()
                .is_some_and(|headers| !headers.contains_key("impersonate-user"))
        {
            head = head
                .header("impersonate-user", node)
                .header("impersonate-group", "system:nodes");
        }
        let mut sender = self.ready_sender().await?;
        let request = head
            .uri(["https://kubernetes", path].concat())
            .header(header::USER_AGENT, "kubelet")
            .body(())?;
        let (response, mut upload) = sender.send_request(request, body.is_empty())?;
        if !body.is_empty() {
            upload.send_data(body, true)?;
        }
        Ok(response.await?)
    }

    /// Begins a read, as `user` unless that is empty. A refusal is an error.
    pub async fn get(&self, path: &str, accept: &str, user: &str) -> Result<Response<RecvStream>> {
        let mut head = Request::builder().header(header::ACCEPT, accept);
        if !user.is_empty() {
            head = head.header("impersonate-user", user);
        }
        match self.send(head, path, Bytes::new()).await? {
            response if response.status().is_success() => Ok(response),
            refusal => Err(format!("GET {path}: {}", text(refusal).await?).into()),
        }
    }

    /// A whole response in JSON, or in plain text.
    pub async fn read(&self, path: &str) -> Result<String> {
        text(self.get(path, "*/*", "").await?).await
    }

    /// Sends a request in protobuf, and returns the response. A refusal is an error.
    pub async fn send_protobuf(&self, method: Method, path: &str, body: Vec<u8>) -> Result<Vec<u8>> {
        let head = Request::builder()
            .method(&method)
            .header(header::ACCEPT, PROTOBUF)
            .header(header::CONTENT_TYPE, PROTOBUF);
        let response = self.send(head, path, body.into()).await?;
        if !response.status().is_success() {
            return Err(format!("{method} {path}: {}", response.status()).into());
        }
        whole_body(response).await
    }

    /// Returns the response, or `None` if the object is gone or exists already.
    pub async fn write(&self, write: &Write) -> Result<Option<String>> {
        let head = Request::builder()
            .method(&write.method)
            .header(header::CONTENT_TYPE, write.content_type);
        let response = self.send(head, &write.path, write.body.clone()).await?;
        match (
            response.status().as_u16(),
            write.method == Method::POST,
            text(response).await?,
        ) {
            (200..300, _, text) => Ok(Some(text)),
            (404, false, _) | (409, true, _) => Ok(None),
            (.., refusal) => Err(format!("{} {}: {refusal}", write.method, write.path).into()),
        }
    }
}

/// The next piece of a body.
pub async fn chunk(body: &mut RecvStream) -> Result<Option<Bytes>> {
    let chunk = body.data().await.transpose()?;
    body.flow_control()
        .release_capacity(chunk.as_ref().map_or(0, Bytes::len))?;
    Ok(chunk)
}

async fn whole_body(mut response: Response<RecvStream>) -> Result<Vec<u8>> {
    let mut all = Vec::new();
    while let Some(chunk) = chunk(response.body_mut()).await? {
        all.extend_from_slice(&chunk);
    }
    Ok(all)
}

async fn text(response: Response<RecvStream>) -> Result<String> {
    let all = whole_body(response).await?;
    Ok(String::from_utf8(all).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use rcgen::{BasicConstraints, IsCa};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    /// Writes a CA into `directory`, and returns the TLS of a server that it has signed.
    fn acceptor(directory: &Path) -> TlsAcceptor {
        let key = KeyPair::generate().unwrap();
        let mut authority = CertificateParams::default();
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        std::fs::write(directory.join("ca.crt"), authority.self_signed(&key).unwrap().pem()).unwrap();
        std::fs::write(directory.join("ca.key"), key.serialize_pem()).unwrap();
        let subject = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        let certificate = subject.signed_by(&key, &Issuer::from_params(&authority, &key)).unwrap();
        let private_key = PrivatePkcs8KeyDer::from(key.serialize_der());
        let config = rustls::ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate.der().clone()], private_key.into())
            .unwrap();
        Arc::new(config).into()
    }

    #[tokio::test]
    async fn after_a_goaway_requests_take_a_new_connection_and_watches_go_on() {
        let directory = tempfile::tempdir().unwrap();
        let acceptor = acceptor(directory.path());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = Server::new(listener.local_addr().unwrap(), directory.path()).unwrap();
        let client = server.client("node", "nodes").unwrap();
        // Each connection sends its GOAWAY before the head of its first response.
        let respond_once = async || {
            let stream = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
            let mut connection = h2::server::handshake(stream).await.unwrap();
            let (_, mut responder) = connection.accept().await.unwrap().unwrap();
            connection.graceful_shutdown();
            let body = responder.send_response(Response::new(()), false).unwrap();
            tokio::spawn(async move { while connection.accept().await.is_some() {} });
            body
        };
        let exchanges = async {
            let (mut events, watch) = tokio::join!(respond_once(), client.get("/watch", JSON, ""));
            let (_body, second) = tokio::join!(respond_once(), client.get("/second", JSON, ""));
            second.unwrap();
            events.send_data("event".into(), true).unwrap();
            assert_eq!(text(watch.unwrap()).await.unwrap(), "event");
        };
        let wait_max = std::time::Duration::from_secs(30);
        tokio::time::timeout(wait_max, exchanges).await.unwrap();
    }
}
