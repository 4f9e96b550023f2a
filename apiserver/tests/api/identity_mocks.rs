//! An HTTPS server on loopback that stands in for an identity provider or a webhook, and configuration files.
use super::harness::{Cluster, User, until, write};
use super::*;
use http_body_util::BodyExt;
use keelson_apiserver::Server;
use keelson_client::config::{Auth, Source};
use keelson_client::transport::full;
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
        let tls = https::acceptor(&made.cert.pem(), &made.signing_key.serialize_pem(), None);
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
                let text = answer.as_str().map_or(answer.to_string(), str::to_owned);
                Ok(http::Response::builder().status(status).body(full(text)).unwrap())
            }
        });
        https::serve(listener, tls, move || service.clone());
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
    let auth = token.map_or(Auth::None, |token| Auth::Token(Source::Bytes(token.into())));
    User::remote(c.dir.path(), server.local_addr(), auth)
}

/// Waits for the first reload that ends in `status`.
pub async fn reloaded(admin: &User, status: &str) {
    let series = format!("automatic_reloads_total{{status=\"{status}\"}}");
    until(&series, async || admin.metrics().await.contains(&series)).await;
}
