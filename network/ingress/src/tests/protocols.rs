//! Headers, streams, TLS, and endpoints that fail.

use super::*;
use bytes::Bytes;
use http_body::Frame;
use http_body_util::StreamBody;
use std::sync::atomic::{AtomicUsize, Ordering};

async fn one_route() -> Fixture {
    let f = Fixture::new().await;
    f.apply(&[ingress("h/ Prefix a", &[])]);
    f
}

async fn read_until(stream: &mut TcpStream, end: &str) {
    let mut text = String::new();
    while !text.ends_with(end) {
        text.push(
            stream
                .read_u8()
                .await
                .unwrap_or_else(|error| panic!("{error} after {text}"))
                .into(),
        );
    }
}

/// Sends `text`, and reads up to `end`.
pub async fn exchange(stream: &mut TcpStream, text: &str, end: &str) {
    stream.write_all(text.as_bytes()).await.unwrap();
    read_until(stream, end).await;
}

#[tokio::test]
async fn the_proxy_writes_forwarding_headers_and_drops_hop_by_hop_ones() {
    one_route()
        .await
        .check(&[
            ("GET h/\nConnection: x-forwarded-for", "x-forwarded-for: 127.0.0.1"),
            (
                "GET h/\nX-Forwarded-Host: forged\nX_Real_IP: forged\nForwarded: forged",
                "!forged",
            ),
            ("GET h/\nConnection: private\nPrivate: hop\nKeep-Alive: hop", "!hop"),
            ("GET h/\nCookie: a=1\nCookie: b=2", "cookie: a=1; b=2"),
            (
                "GET h/\nContent-Length: 1\nTransfer-Encoding: chunked\n\n4\nbody\n0\n\n",
                "b\"body\"",
            ),
        ])
        .await;
}

#[tokio::test]
async fn a_connection_to_an_endpoint_outlives_changes() {
    let f = one_route().await;
    let mut client = f.connect(80).await;
    exchange(&mut client, "GET / HTTP/1.1\r\nHost: h\r\n\r\n", "<a />").await;
    f.apply(&[ingress("other/ Prefix a", &[])]);
    // The rest of the first response, and the second. Each ends with the proxy's address.
    let rest = ask_on(client, "GET other/").await;
    let (first, second) = rest.split_once("HTTP/1.1 200").unwrap();
    assert_eq!(first.rsplit(' ').next(), second.rsplit(' ').next());
}

#[tokio::test]
async fn a_connection_is_served_while_the_starting_runtime_is_busy_and_ends_with_the_proxy() {
    use std::io::{Read, Write};
    let (f, request) = (one_route().await, "GET / HTTP/1.1\r\nHost: unknown\r\n\r\n");
    let mut client = f.connect(80).await;
    exchange(&mut client, request, "404 Not Found\n").await;

    // From here on the test blocks its runtime.
    let (mut client, mut status) = (client.into_std().unwrap(), [0; 12]);
    client.set_nonblocking(false).unwrap();
    client.set_read_timeout(Some(WAIT)).unwrap();
    client.write_all(request.as_bytes()).unwrap();
    client.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 404");
    f.proxy.end.token().cancel();
    client.read_to_end(&mut Vec::new()).unwrap();
}

#[tokio::test]
async fn requests_move_to_another_endpoint_only_where_that_is_safe() {
    let f = one_route().await;
    let post = "POST h/\nContent-Length: 4\n\nbody";
    let refusing = tokio::net::TcpSocket::new_v4().unwrap();
    refusing.bind(([127, 0, 0, 1], 0).into()).unwrap();
    f.endpoints("x/a", &[(refusing.local_addr().unwrap().port(), true), (f.a, false)]);
    f.check(&[(post, "b\"body\"")]).await;

    let crashing = TcpListener::bind("127.0.0.1:0").await.unwrap();
    f.endpoints("x/a", &[(crashing.local_addr().unwrap().port(), true), (f.a, false)]);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = crashing.accept().await {
            read_until(&mut stream, "\r\n\r\n").await;
        }
    });
    f.check(&[("GET h/", "<a "), (post, "502 Bad"), ("POST h/", "502 Bad")])
        .await;
    f.endpoints("x/a", &[]);
    f.check(&[("GET h/", "503 Service")]).await;
}

#[tokio::test]
async fn bodies_stream_both_ways_and_finish_after_the_port_closes() {
    let mut f = one_route().await;
    let mut stream = f.connect(80).await;
    let request = "POST /echo HTTP/1.1\r\nHost: h\r\nContent-Length: 9\r\n\r\nfirst";
    exchange(&mut stream, request, "first").await;
    f.ports.clear();
    exchange(&mut stream, "last", "last").await;
    f.proxy.tasks.close();
    f.proxy.tasks.wait().await;
}

#[tokio::test]
async fn a_websocket_is_tunnelled() {
    let f = one_route().await;
    let mut stream = f.connect(80).await;
    let request = "GET /socket HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
    exchange(&mut stream, request, "101 Switching").await;
    exchange(&mut stream, "ping", "\r\n\r\nping").await;
}

#[tokio::test]
async fn a_backend_may_speak_tls() {
    let (outer, inner) = (Fixture::new().await, one_route().await);
    for protocol in ["HTTPS", "GRPCS"] {
        outer.apply(&[ingress("h/ Prefix a", &[("backend-protocol", protocol)])]);
        outer.endpoints("x/a", &[(inner.ports[&443].0.port(), true)]);
        outer.check(&[("GET h/", "x-forwarded-proto: https")]).await;
    }
}

#[tokio::test]
async fn grpc_passes_with_its_trailers_under_the_current_certificate_of_its_host() {
    let f = Fixture::new().await;
    let issue = |host: &str| {
        let made = rcgen::generate_simple_self_signed([host.to_owned()]).unwrap();
        f.secret(
            &format!("x/{host}"),
            &[
                ("tls.crt", &made.cert.pem()),
                ("tls.key", &made.signing_key.serialize_pem()),
            ],
        );
        made.cert.der().clone()
    };
    f.apply(&["one", "two"].map(|host| {
        issue(host);
        let mut ingress = ingress(&format!("{host}/ Prefix a"), &[("backend-protocol", "GRPC")]);
        ingress["spec"]["tls"] = json!([{"hosts": [host], "secretName": host}]);
        ingress
    }));
    f.check(&[("GET one/", "308 Permanent")]).await;
    for host in ["one", "two"] {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(issue(host)).unwrap();
        let mut config = rustls::ClientConfig::builder()
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.alpn_protocols.push(b"h2".into());
        let stream = tokio_rustls::TlsConnector::from(Arc::new(config))
            .connect(host.try_into().unwrap(), f.connect(443).await)
            .await
            .unwrap();
        let (mut sender, connection) =
            hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream))
                .await
                .unwrap();
        tokio::spawn(connection);
        let trailers = http::HeaderMap::from_iter([("grpc-status".parse().unwrap(), 0.into())]);
        let frames =
            [Frame::data(Bytes::from("message")), Frame::trailers(trailers.clone())].map(Ok::<_, hyper::Error>);
        let request =
            http::Request::post(format!("https://{host}/echo")).body(StreamBody::new(futures::stream::iter(frames)));
        let body = sender
            .send_request(request.unwrap())
            .await
            .unwrap()
            .collect()
            .await
            .unwrap();
        assert_eq!(body.trailers(), Some(&trailers));
        assert_eq!(body.to_bytes(), "message");
    }
}

/// Serves one connection of HTTP/2, and no other. `/stream` has `count` frames of 40 bytes, which `sent` counts.
async fn backend_of_short_messages(count: usize, sent: Arc<AtomicUsize>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let service = hyper::service::service_fn(move |request: http::Request<Incoming>| {
        let sent = sent.clone();
        let count = if request.uri().path() == "/stream" { count } else { 0 };
        let frames = futures::stream::iter((0..count).map(move |number| {
            sent.fetch_add(1, Ordering::Relaxed);
            Ok::<_, hyper::Error>(Frame::data(Bytes::from(format!("{number:40}"))))
        }));
        std::future::ready(Ok::<_, hyper::Error>(http::Response::new(StreamBody::new(frames))))
    });
    tokio::spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        drop(listener);
        stream.set_nodelay(true).unwrap();
        let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        builder.serve_connection(TokioIo::new(stream), service).await
    });
    address
}

#[tokio::test]
async fn a_paused_stream_of_short_messages_loses_none_and_breaks_no_other_request() {
    // With the library's default windows, about 13,000 unread messages close the backend's connection.
    const MESSAGES: usize = 20_000;
    let fixture = Fixture::new().await;
    fixture.apply(&[ingress("h/ Prefix a", &[("backend-protocol", "GRPC")])]);
    let sent = Arc::new(AtomicUsize::new(0));
    fixture.point("x/a", backend_of_short_messages(MESSAGES, sent.clone()).await);
    let (mut sender, connection) = hyper::client::conn::http2::Builder::new(TokioExecutor::new())
        .initial_stream_window_size(64 << 10)
        .handshake(TokioIo::new(fixture.connect(80).await))
        .await
        .unwrap();
    tokio::spawn(connection);
    let mut get = async |path: &str| {
        let request = http::Request::get(format!("http://h{path}")).body(String::new());
        let response = timeout(WAIT, sender.send_request(request.unwrap())).await;
        let response = response.unwrap().unwrap();
        assert_eq!(response.status(), 200, "{path}");
        response
    };

    let paused = get("/stream").await;
    // The backend is held back once it sends nothing during a whole other request.
    let mut sent_before = 0;
    while sent.load(Ordering::Relaxed) > sent_before {
        sent_before = sent.load(Ordering::Relaxed);
        get("/other").await;
    }
    assert!((1..MESSAGES).contains(&sent_before), "{sent_before}");
    let received = timeout(WAIT, paused.collect()).await.unwrap().unwrap().to_bytes();
    let expected: String = (0..MESSAGES).map(|number| format!("{number:40}")).collect();
    assert!(received == expected, "{} bytes", received.len());
    get("/other").await;
}

#[tokio::test]
async fn a_refusal_before_a_large_body_announces_the_close() {
    let fixture = one_route().await;
    let mut stream = fixture.connect(80).await;
    let head = "POST / HTTP/1.1\r\nHost: unknown\r\nContent-Length: 1000000\r\n\r\n";
    exchange(&mut stream, head, "connection: close").await;
}
