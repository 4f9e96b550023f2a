//! The server's port as clients see it: certificates that are renewed, proxies that speak for users, modes of access.
use super::harness::{Cluster, Store, authority, certificate, in_time, write};
use super::*;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Empty};
use hyper_util::rt::{TokioExecutor, TokioIo};
use keelson_apiserver::Options;
use keelson_auth::front_proxy::FrontProxy;
use keelson_auth::modes::Mode;
use rcgen::{Issuer, KeyPair};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use std::path::Path;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

/// Connects as the certificate in `NAME.pem` and `NAME.key`, or as nobody.
pub async fn connect(c: &Cluster, name: &str, protocol: &str) -> TlsStream<TcpStream> {
    let at = |file: String| c.dir.path().join(file);
    let mut roots = RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_file(at("ca.pem".into())).unwrap())
        .unwrap();
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    let mut config = match name {
        "" => builder.with_no_client_auth(),
        name => {
            let chain = vec![CertificateDer::from_pem_file(at(format!("{name}.pem"))).unwrap()];
            let key = PrivateKeyDer::from_pem_file(at(format!("{name}.key"))).unwrap();
            builder.with_client_auth_cert(chain, key).unwrap()
        }
    };
    config.alpn_protocols = vec![protocol.into()];
    let tcp = TcpStream::connect(c.server.local_addr()).await.unwrap();
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
    let name = ServerName::try_from("localhost").unwrap();
    in_time(connector.connect(name, tcp)).await.unwrap()
}

/// What the server shows.
async fn shown(c: &Cluster) -> CertificateDer<'static> {
    let stream = connect(c, "", "http/1.1").await;
    stream.get_ref().1.peer_certificates().unwrap()[0].clone().into_owned()
}

/// Status and body of a GET over a connection of its own.
async fn get(c: &Cluster, name: &str, path: &str, headers: &[(&str, &str)]) -> (StatusCode, Value) {
    let io = TokioIo::new(connect(c, name, "h2").await);
    let (mut sender, connection) = hyper::client::conn::http2::handshake(TokioExecutor::new(), io)
        .await
        .unwrap();
    let task = tokio::spawn(connection);
    let mut request = Request::get(format!("https://localhost{path}"));
    for (k, v) in headers {
        request = request.header(*k, *v);
    }
    let answer = sender
        .send_request(request.body(Empty::<bytes::Bytes>::new()).unwrap())
        .await
        .unwrap();
    let status = answer.status();
    let body = answer.into_body().collect().await.unwrap().to_bytes();
    drop(sender);
    task.await.unwrap().unwrap();
    (status, serde_json::from_slice(&body).unwrap_or_default())
}

pub fn client(dir: &Path, ca: &Issuer<'_, KeyPair>, name: &str, group: &str) {
    let (cert, key) = certificate(ca, name, group);
    write(dir, &format!("{name}.pem"), &cert);
    write(dir, &format!("{name}.key"), &key);
}

#[tokio::test]
async fn renewed_files_are_in_force_at_the_next_connection() {
    let c = Cluster::start().await;
    let dir = c.dir.path();
    let before = shown(&c).await;
    let key = KeyPair::from_pem(&std::fs::read_to_string(dir.join("ca.key")).unwrap()).unwrap();
    let ca = Issuer::from_ca_cert_pem(&std::fs::read_to_string(dir.join("ca.pem")).unwrap(), key).unwrap();
    let (cert, key) = certificate(&ca, "kube-apiserver", "x");
    write(dir, "server.pem", &cert);
    assert_eq!(shown(&c).await, before, "a certificate without its key is not taken");
    write(dir, "server.key", &key);
    assert_eq!(
        shown(&c).await,
        CertificateDer::from_pem_slice(cert.as_bytes()).unwrap()
    );

    // Another authority of clients, beside the one that there is.
    let other = authority(dir, "other");
    client(dir, &other, "jane", "system:masters");
    let both = ["ca.pem", "other.pem"].map(|f| std::fs::read_to_string(dir.join(f)).unwrap());
    write(dir, "ca.pem", &both.concat());
    assert_eq!(get(&c, "jane", "/api/v1/namespaces", &[]).await.0, 200);
}

#[tokio::test]
async fn a_front_proxy_speaks_for_users_and_nobody_else_does() {
    let dir = tempfile::tempdir().unwrap();
    let front = authority(dir.path(), "front");
    client(dir.path(), &front, "proxy", "x");
    client(dir.path(), &front, "stranger", "x");
    let ca = dir.path().join("front.pem");
    let list = |s: &str| vec![s.to_owned()];
    let change = |o: &mut Options| {
        o.access.front_proxy = Some(FrontProxy {
            ca,
            allowed_names: list("proxy"),
            username_headers: list("X-Remote-User"),
            group_headers: list("X-Remote-Group"),
            ..FrontProxy::default()
        });
    };
    let c = Cluster::start_with(dir, Store::Embedded, change).await;
    let named = [("x-remote-user", "jane"), ("x-remote-group", "system:masters")];
    let secrets = "/api/v1/secrets";
    assert_eq!(get(&c, "proxy", secrets, &named).await.0, 200);
    for (name, headers) in [("proxy", &[][..]), ("stranger", &named), ("", &named)] {
        let (status, body) = get(&c, name, secrets, headers).await;
        assert_eq!(status, 403, "{name:?}: {body}");
        assert!(
            body["message"].as_str().unwrap().contains("User \"system:anonymous\""),
            "{body}"
        );
    }
    // A user's own certificate is good as before.
    assert_eq!(get(&c, "admin", secrets, &[]).await.0, 200);
}

#[tokio::test]
async fn modes_of_authorization_and_anonymous_requests() {
    let dir = tempfile::tempdir().unwrap();
    let change = |o: &mut Options| {
        o.access.authorization = vec![Mode::Rbac, Mode::AlwaysAllow];
        o.access.anonymous = false;
    };
    let c = Cluster::start_with(dir, Store::Embedded, change).await;
    let jane = c.user("jane", &["system:authenticated"]);
    assert_eq!(jane.get("/api/v1/secrets").await.code, 200);
    let review = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectRulesReview",
        "spec": {"namespace": "default"}});
    let rules = jane
        .create("/apis/authorization.k8s.io/v1/selfsubjectrulesreviews", review)
        .await;
    let all = json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]});
    assert!(
        rules["status"]["resourceRules"].as_array().unwrap().contains(&all),
        "{rules}"
    );
    assert_eq!(get(&c, "", "/readyz", &[]).await.0, 401);
}
