//! An HTTPS server on loopback that stands in for an identity provider or a webhook, and configuration files.
use super::harness::{Cluster, User, until, write};
use super::*;
use http_body_util::BodyExt;
use keelson_apiserver::Server;
use keelson_client::config::{Auth, Config, Source};
use keelson_client::net::NetTransport;
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::Arc;

/// From the mock's URL, a path and a body to status and body.
type Handler = dyn Fn(&str, &str, &Value) -> (u16, Value) + Send + Sync;

pub struct Mock {
    pub url: String,
    pub ca: String,
    /// The bodies of all requests.
    pub seen: Arc<Mutex<Vec<Value>>>,
}

impl Mock {
    /// Serves until the test's runtime ends. The status 0 never answers.
    pub async fn start(handler: Arc<Handler>) -> Mock {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let config = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                vec![made.cert.der().clone()],
                made.signing_key.serialize_der().try_into().unwrap(),
            );
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config.unwrap()));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mock = Mock {
            url: format!("https://{}", listener.local_addr().unwrap()),
            ca: made.cert.pem(),
            seen: Arc::default(),
        };
        let shared = (handler, mock.url.clone(), mock.seen.clone());
        let service = hyper::service::service_fn(move |request: http::Request<hyper::body::Incoming>| {
            let (handler, url, seen) = shared.clone();
            async move {
                let (head, body) = request.into_parts();
                let body: Value = serde_json::from_slice(&body.collect().await.unwrap().to_bytes()).unwrap_or_default();
                let (status, answer) = handler(&url, head.uri.path(), &body);
                seen.lock().push(body);
                if status == 0 {
                    std::future::pending::<()>().await;
                }
                http::Response::builder()
                    .status(status)
                    .body(answer.as_str().map_or(answer.to_string(), str::to_owned))
            }
        });
        tokio::spawn(async move {
            while let Ok((tcp, _)) = listener.accept().await {
                if let Ok(tls) = acceptor.accept(tcp).await {
                    let http = hyper::server::conn::http1::Builder::new();
                    tokio::spawn(http.serve_connection(hyper_util::rt::TokioIo::new(tls), service.clone()));
                }
            }
        });
        mock
    }

    pub fn kubeconfig(&self, c: &Cluster) -> PathBuf {
        write(c.dir.path(), "mock.pem", &self.ca);
        let cluster = json!({"server": format!("{}/review", self.url), "certificate-authority": "mock.pem"});
        write(
            c.dir.path(),
            "mock.yaml",
            &json!({"clusters": [{"cluster": cluster}]}).to_string(),
        )
    }
}

/// Replaces the configuration file of a kind at once.
pub fn configure(c: &Cluster, kind: &str, mut fields: Value) -> Option<PathBuf> {
    fields["apiVersion"] = "apiserver.config.k8s.io/v1".into();
    fields["kind"] = format!("{kind}Configuration").into();
    let path = c.dir.path().join(kind);
    std::fs::rename(write(c.dir.path(), "next", &format!("\u{feff}{fields}\r\n")), &path).unwrap();
    Some(path)
}

pub fn admin_of(server: &Server) -> User {
    User(server.transport("admin", &["system:masters"]))
}

/// A client over TLS, with a bearer token or without credentials.
pub fn bearer(c: &Cluster, server: &Server, token: Option<&str>) -> User {
    let mut config = Config::new(format!("https://{}", server.local_addr()));
    config.ca = Some(Source::File(c.dir.path().join("ca.pem")));
    config.auth = token.map_or(Auth::None, |token| Auth::Token(Source::Bytes(token.into())));
    User(Arc::new(NetTransport::new(config).unwrap()))
}

/// Waits for the first reload that ends in `status`.
pub async fn reloaded(admin: &User, status: &str) {
    let series = format!("automatic_reloads_total{{status=\"{status}\"}}");
    until(&series, async || {
        String::from_utf8_lossy(&admin.get("/metrics").await.body).contains(&series)
    })
    .await;
}
