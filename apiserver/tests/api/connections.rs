//! What holds for each request of a connection: its certificate is judged anew, its head may be large, and a
//! refusal reaches it.
use super::costs::metric;
use super::harness::{Cluster, Store, authority, until, write};
use super::tls::{client, connect};
use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, Empty};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rcgen::{CertificateParams, DnType, Issuer, KeyPair};
use std::time::{Duration, SystemTime};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Mutex;

const PROTOCOLS: [&str; 2] = ["h2", "http/1.1"];
const PATH: &str = "/api/v1/namespaces";

/// One connection, which is never opened again.
enum Connection {
    Http1(Mutex<http1::SendRequest<Empty<Bytes>>>),
    Http2(http2::SendRequest<Empty<Bytes>>),
}

impl Connection {
    async fn open(c: &Cluster, name: &str, protocol: &str) -> Connection {
        let io = TokioIo::new(connect(c, name, protocol).await);
        if protocol == "h2" {
            let (sender, connection) = http2::handshake(TokioExecutor::new(), io).await.unwrap();
            tokio::spawn(connection);
            return Connection::Http2(sender);
        }
        let (sender, connection) = http1::handshake(io).await.unwrap();
        tokio::spawn(connection);
        Connection::Http1(sender.into())
    }

    async fn get(&self, path: &str, headers: &[(&str, String)]) -> u16 {
        let mut request = Request::get(format!("https://localhost{path}"));
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        let request = request.body(Empty::new()).unwrap();
        let response = match self {
            Connection::Http2(sender) => sender.clone().send_request(request).await,
            Connection::Http1(sender) => {
                let mut sender = sender.lock().await;
                sender.ready().await.unwrap();
                sender.send_request(request).await
            }
        };
        let (head, body) = response.unwrap().into_parts();
        body.collect().await.unwrap();
        head.status.as_u16()
    }
}

#[tokio::test]
async fn a_certificate_ends_with_its_time_or_its_authority() {
    let dir = tempfile::tempdir().unwrap();
    let tokens = write(dir.path(), "tokens.csv", "secret,joe,1,system:masters\n");
    let c = Cluster::start_with(dir, Store::Embedded, |o| o.token_file = Some(tokens)).await;
    let (dir, token) = (c.dir.path(), [("authorization", "Bearer secret".to_owned())]);
    let read = |name: &str| std::fs::read_to_string(dir.join(name)).unwrap();
    let (first, second) = (read("ca.pem"), authority(dir, "second"));
    client(dir, &second, "distrusted", "system:masters");
    write(dir, "ca.pem", &(first.clone() + &read("second.pem")));

    let ca = Issuer::from_ca_cert_pem(&first, KeyPair::from_pem(&read("ca.key")).unwrap()).unwrap();
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    params
        .distinguished_name
        .push(DnType::OrganizationName, "system:masters");
    params.not_after = (SystemTime::now() + Duration::from_secs(8)).into();
    write(dir, "expiring.pem", &params.signed_by(&key, &ca).unwrap().pem());
    write(dir, "expiring.key", &key.serialize_pem());

    let mut open = Vec::new();
    for name in ["expiring", "distrusted", "admin"] {
        for protocol in PROTOCOLS {
            let connection = Connection::open(&c, name, protocol).await;
            assert_eq!(connection.get(PATH, &[]).await, 200, "{name} {protocol}");
            open.push((name, connection));
        }
    }
    write(dir, "ca.pem", &first);
    for (name, connection) in &open {
        let expected = if *name == "admin" { 200 } else { 401 };
        until(name, async || connection.get(PATH, &[]).await == expected).await;
        // Not even what is open to anonymous users. A token counts as before.
        assert_eq!(connection.get("/version", &[]).await, expected, "{name}");
        assert_eq!(connection.get(PATH, &token).await, 200, "{name}");
    }
}

#[tokio::test]
async fn large_heads_are_served() {
    let c = Cluster::start().await;
    let values: Vec<String> = (0..8000).map(|n| format!("v{n}")).collect();
    let selected = format!("{PATH}?labelSelector=a+in+({})", values.join(","));
    let mut groups: Vec<_> = values
        .iter()
        .map(|group| ("impersonate-group", group.clone()))
        .collect();
    groups.extend([
        ("impersonate-user", "jane".into()),
        ("impersonate-group", "system:masters".into()),
    ]);
    for protocol in PROTOCOLS {
        let connection = Connection::open(&c, "admin", protocol).await;
        assert_eq!(connection.get(&selected, &[]).await, 200, "{protocol}");
        assert_eq!(connection.get(PATH, &groups).await, 200, "{protocol}");
        let padded = [("padding", "x".repeat((1 << 20) - 100))];
        assert_eq!(connection.get(PATH, &padded).await, 200, "{protocol}");
    }
}

#[tokio::test]
async fn announced_bodies_count_at_once_and_a_sender_gets_its_refusal() {
    const BYTES: usize = 3 << 20;
    /// So many such bodies are all that a tenant may hold.
    const HELD: usize = 16;
    let c = Cluster::start().await;
    let begin = async |user: &str, sent: usize, then: &str| {
        let request = format!(
            "POST /apis/authentication.k8s.io/v1/selfsubjectreviews HTTP/1.1\r\nhost: localhost\r\n\
             impersonate-user: {user}\r\ncontent-type: application/json\r\ncontent-length: {BYTES}\r\n\r\n{{}}{}{then}",
            " ".repeat(sent - 2)
        );
        let mut stream = connect(&c, "admin", "http/1.1").await;
        stream.write_all(request.as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
        stream
    };
    let code = async |user: &str| {
        let next = "GET /version HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
        let mut responses = String::new();
        let mut stream = begin(user, BYTES, next).await;
        stream.read_to_string(&mut responses).await.unwrap();
        assert!(responses.contains("gitVersion"), "the connection ended: {responses}");
        responses.split(' ').nth(1).unwrap().to_owned()
    };
    let heavy = async || metric(&c, "keelson_apiserver_heavy_requests_total").await;
    let (before, mut stalled) = (heavy().await, Vec::new());
    for _ in 0..HELD {
        stalled.push(begin("noisy", 100 << 10, "").await);
    }
    until("all have begun", async || heavy().await >= before + HELD).await;
    assert_eq!(code("noisy").await, "429");
    assert_eq!(code("quiet").await, "201");
    stalled.clear();
    until("the tenant is served", async || code("noisy").await == "201").await;
}
