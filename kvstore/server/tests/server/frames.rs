//! Calls as frames, which no well-behaved client would send so: in pieces, cut, too large, out of time.

use crate::common::ours;
use crate::common::requests::{create, get, put, range, watcher};
use bytes::{BufMut, Bytes, BytesMut};
use h2::client::SendRequest;
use h2::{RecvStream, SendStream};
use http::{HeaderMap, Request};
use keelson_kvstore::Server;
use keelson_proto::{etcdserverpb as pb, v3lockpb};
use prost::Message;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const BOUND: Duration = Duration::from_secs(30);
const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";
const WATCH: &str = "/etcdserverpb.Watch/Watch";
const KEEPALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
const LOCK: &str = "/v3lockpb.Lock/Lock";

struct Client {
    _dir: tempfile::TempDir,
    server: Server,
    requests: SendRequest<Bytes>,
}

/// What came of a call: its messages, and its status with the words of it.
#[derive(Debug, PartialEq)]
struct Told {
    messages: Vec<Bytes>,
    status: i32,
    words: String,
}

async fn client() -> Client {
    let (directory, server) = ours::start().await;
    connect(directory, server).await
}

async fn connect(_dir: tempfile::TempDir, server: Server) -> Client {
    let socket = TcpStream::connect(server.client_addr().unwrap()).await.unwrap();
    let mut builder = h2::client::Builder::new();
    // With its default window, this client gives up when about 150 small responses are unread.
    builder.data_frame_budget(1 << 20);
    let (requests, connection) = builder.handshake(socket).await.unwrap();
    tokio::spawn(connection);
    Client { _dir, server, requests }
}

fn framed(message: &impl Message) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u8(0);
    out.put_u32(u32::try_from(message.encoded_len()).unwrap());
    message.encode(&mut out).unwrap();
    out.freeze()
}

impl Client {
    async fn open(&mut self, path: &str, timeout: Option<&str>) -> (h2::client::ResponseFuture, SendStream<Bytes>) {
        let uri = format!("http://{}{path}", self.server.client_addr().unwrap());
        let request = Request::post(uri)
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        let request = match timeout {
            Some(timeout) => request.header("grpc-timeout", timeout),
            None => request,
        };
        std::future::poll_fn(|cx| self.requests.poll_ready(cx)).await.unwrap();
        self.requests.send_request(request.body(()).unwrap(), false).unwrap()
    }

    /// One call whose body is sent in these pieces.
    async fn call(&mut self, path: &str, timeout: Option<&str>, pieces: Vec<Bytes>) -> Told {
        let (answer, mut body) = self.open(path, timeout).await;
        for piece in pieces {
            body.send_data(piece, false).unwrap();
            // Each in a segment of its own, or nearly.
            tokio::task::yield_now().await;
        }
        body.send_data(Bytes::new(), true).unwrap();
        told(answer).await
    }
}

fn status_of(headers: &HeaderMap) -> Option<(i32, String)> {
    let status = headers.get("grpc-status")?.to_str().unwrap().parse().unwrap();
    let words = headers.get("grpc-message").map_or("", |m| m.to_str().unwrap());
    Some((status, words.replace("%20", " ")))
}

async fn next(body: &mut RecvStream, unread: &mut BytesMut) -> Option<Bytes> {
    loop {
        if let Some(length) = unread.get(1..5) {
            let whole = 5 + u32::from_be_bytes(length.try_into().unwrap()) as usize;
            if unread.len() >= whole {
                return Some(unread.split_to(whole).freeze().slice(5..));
            }
        }
        let data = tokio::time::timeout(BOUND, body.data()).await.unwrap()?.unwrap();
        body.flow_control().release_capacity(data.len()).unwrap();
        unread.extend_from_slice(&data);
    }
}

async fn told(answer: h2::client::ResponseFuture) -> Told {
    let answer = tokio::time::timeout(BOUND, answer).await.unwrap().unwrap();
    if let Some((status, words)) = status_of(answer.headers()) {
        return refused(status, &words);
    }
    let (mut body, mut unread, mut messages) = (answer.into_body(), BytesMut::new(), Vec::new());
    while let Some(message) = next(&mut body, &mut unread).await {
        messages.push(message);
    }
    let trailers = body.trailers().await.unwrap().unwrap();
    let (status, words) = status_of(&trailers).unwrap();
    Told {
        messages,
        status,
        words,
    }
}

fn refused(status: i32, words: &str) -> Told {
    Told {
        messages: Vec::new(),
        status,
        words: words.to_owned(),
    }
}

#[tokio::test]
async fn a_request_is_one_message_however_it_is_cut() {
    let mut client = client().await;
    let request = framed(&put("key", vec![7; 300]));
    for size in [1, 4, 5, 6, 100, request.len() - 1, request.len()] {
        let pieces = request.chunks(size).map(Bytes::copy_from_slice).collect();
        let told = client.call(PUT, None, pieces).await;
        assert_eq!((told.status, told.messages.len()), (0, 1), "pieces of {size}: {told:?}");
    }
    // A megabyte, which never comes in one frame.
    let large = framed(&put("large", vec![7; 1 << 20]));
    assert_eq!(client.call(PUT, None, vec![large]).await.status, 0);
}

#[tokio::test]
async fn what_is_no_message_is_refused_and_the_connection_goes_on() {
    let mut client = client().await;
    let cut = framed(&put("key", vec![7; 30])).slice(..20);
    let garbage = Bytes::from_static(b"\0\0\0\0\x02\xff\xff");
    let cases = [
        (vec![], 13, "Missing request message."),
        (vec![cut], 13, "Unexpected EOF decoding stream."),
        (
            vec![Bytes::from_static(b"\0\x7f\xff\xff\xff")],
            8,
            "grpc: received message larger than max (2147483647 vs. 2097152)",
        ),
        (
            vec![Bytes::from_static(b"\x01\0\0\0\0")],
            13,
            "protocol error: received message with compressed-flag but no grpc-encoding was specified",
        ),
    ];
    for (pieces, status, words) in cases {
        let told = client.call(PUT, None, pieces.clone()).await;
        assert_eq!(told, refused(status, words), "{pieces:?}");
    }
    assert_eq!(client.call(PUT, None, vec![garbage]).await.status, 13);
    assert_eq!(
        client.call(PUT, None, vec![framed(&put("key", vec![]))]).await.status,
        0
    );
}

#[tokio::test]
async fn a_call_ends_with_its_time() {
    let mut client = client().await;
    let exceeded = refused(4, "context deadline exceeded");
    let watch = create(watcher("k", ""));
    let begun = Instant::now();
    let told = client.call(WATCH, Some("300m"), vec![framed(&watch)]).await;
    assert_eq!(
        (told.messages.len(), told.status, told.words),
        (1, 4, exceeded.words.clone())
    );
    assert!(begun.elapsed() >= Duration::from_millis(300));
    // A body that does not come, and a lock that somebody else has.
    let (answer, body) = client.open(RANGE, Some("50m")).await;
    assert_eq!(self::told(answer).await, exceeded);
    drop(body);
    let lock = v3lockpb::LockRequest {
        name: "l".into(),
        lease: 0,
    };
    assert_eq!(client.call(LOCK, None, vec![framed(&lock)]).await.status, 0);
    assert_eq!(client.call(LOCK, Some("50m"), vec![framed(&lock)]).await, exceeded);
    let told = client.call(RANGE, Some("5x"), vec![]).await;
    assert_eq!(told.status, 13);
    assert!(told.words.starts_with("malformed grpc-timeout"), "{}", told.words);
    // Time enough is no matter.
    let range = get("k");
    assert_eq!(client.call(RANGE, Some("10S"), vec![framed(&range)]).await.status, 0);
}

/// Waits until this many proposals of the member wait for the log.
async fn wait_for_pending_proposals(server: &Server, expected: f64) {
    let url = ours::url(server);
    let pending = async || {
        let page = crate::plain::get(&url, "/metrics").await;
        crate::metrics::value(&page.body, "etcd_server_proposals_pending")
    };
    let mut counts = Vec::new();
    let wait = async {
        while counts.last() != Some(&expected) {
            counts.push(pending().await);
            counts.dedup();
        }
    };
    let outcome = tokio::time::timeout(BOUND, wait).await;
    assert!(
        outcome.is_ok(),
        "{counts:?} proposals were pending, and never {expected}"
    );
}

#[tokio::test]
async fn writes_that_arrive_together_are_timed_and_cancelled_one_by_one() {
    let directory = tempfile::tempdir().unwrap();
    let mut servers = crate::auth_cluster::start(directory.path()).await;
    let mut client = connect(directory, servers.remove(0)).await;
    let request = framed(&put("key", b"value"));
    let first_write = async { while client.call(PUT, None, vec![request.clone()]).await.status != 0 {} };
    tokio::time::timeout(BOUND, first_write).await.unwrap();
    // Until the cluster has its version, a leader proposes one, and that would count as pending too.
    let url = ours::url(&client.server);
    let has_version = async || {
        let page = crate::plain::get(&url, "/version").await;
        page.body.contains(r#""etcdcluster":"3.7"#)
    };
    let version_is_set = async { while !has_version().await {} };
    tokio::time::timeout(BOUND, version_is_set).await.unwrap();
    futures::future::join_all(servers.into_iter().map(Server::shutdown)).await;

    // Without a quorum, a write waits for seven seconds. These four leave in one segment.
    let mut calls = Vec::new();
    for timeout in [None, Some("1H"), Some("50m"), None] {
        let (response, mut body) = client.open(PUT, timeout).await;
        body.send_data(request.clone(), true).unwrap();
        calls.push((response, body));
    }
    let (brief_response, _) = calls.remove(2);
    assert_eq!(told(brief_response).await, refused(4, "context deadline exceeded"));
    wait_for_pending_proposals(&client.server, 3.0).await;
    calls[1].1.send_reset(h2::Reason::CANCEL);
    wait_for_pending_proposals(&client.server, 2.0).await;
}

#[tokio::test]
async fn each_of_many_writes_in_one_segment_gets_its_own_response() {
    let mut client = client().await;
    // Its response is encoded on another thread, while the others are sent.
    let large_value = vec![b'x'; 1_200_000];
    let value_of = |number: usize| match number {
        7 => large_value.clone(),
        _ => number.to_string().into_bytes(),
    };
    for number in 0..300 {
        let request = put(&format!("key-{number}"), value_of(number));
        client.server.kv().put(request).await.unwrap();
    }
    let mut responses = Vec::new();
    for number in 0..300 {
        let request = pb::PutRequest {
            prev_kv: true,
            // No such lease exists, which only apply finds out.
            lease: i64::from(number % 10 == 0),
            ..put(&format!("key-{number}"), b"new")
        };
        let (response, mut body) = client.open(PUT, None).await;
        body.send_data(framed(&request), true).unwrap();
        responses.push(told(response));
    }
    for (number, told) in futures::future::join_all(responses).await.into_iter().enumerate() {
        if number % 10 == 0 {
            assert_eq!(told, refused(5, "etcdserver: requested lease not found"));
        } else {
            let response = pb::PutResponse::decode(told.messages[0].clone()).unwrap();
            assert!(response.prev_kv.unwrap().value == value_of(number), "{number}");
        }
    }
}

#[tokio::test]
async fn a_large_answer_comes_whole_to_a_client_with_a_small_window() {
    let mut client = client().await;
    for n in 0..40 {
        let request = framed(&put(&format!("key{n:02}"), vec![n; 100_000]));
        assert_eq!(client.call(PUT, None, vec![request]).await.status, 0);
    }
    let range = range("key", "kez");
    let told = client.call(RANGE, None, vec![framed(&range)]).await;
    assert_eq!((told.status, told.messages.len()), (0, 1));
    let response = pb::RangeResponse::decode(told.messages[0].clone()).unwrap();
    assert_eq!((response.count, response.kvs.len(), response.more), (40, 40, false));
    for (n, kv) in (0u8..).zip(&response.kvs) {
        assert!(kv.value.len() == 100_000 && kv.value.iter().all(|b| *b == n));
    }
}

#[tokio::test]
async fn streams_take_messages_however_they_are_cut() {
    let mut client = client().await;
    let (answer, mut body) = client.open(KEEPALIVE, None).await;
    let mut both = framed(&pb::LeaseKeepAliveRequest { id: 5 }).to_vec();
    both.extend(framed(&pb::LeaseKeepAliveRequest { id: 6 }));
    for byte in both {
        body.send_data(Bytes::from(vec![byte]), false).unwrap();
    }
    body.send_data(Bytes::new(), true).unwrap();
    let told = told(answer).await;
    let ids = told
        .messages
        .iter()
        .map(|m| pb::LeaseKeepAliveResponse::decode(m.clone()).unwrap());
    let ids: Vec<_> = ids.map(|r| (r.id, r.ttl)).collect();
    assert_eq!((told.status, ids), (0, vec![(5, 0), (6, 0)]));
    // A request that is none ends a stream of keepalives.
    let told = client
        .call(KEEPALIVE, None, vec![Bytes::from_static(b"\x09\0\0\0\0")])
        .await;
    assert_eq!(told.status, 13);
}

fn http2_frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Returns the HEADERS and the DATA frame of a request whose stream stays open, unless `is_complete`.
fn http2_request(stream: u32, path: &str, message: &impl Message, is_complete: bool) -> Vec<u8> {
    const END_HEADERS: u8 = 4;
    // HPACK for POST and http, then for the path and the content type as literals.
    let path_length = u8::try_from(path.len()).unwrap();
    let fields = [
        &[0x83, 0x86, 0x04, path_length],
        path.as_bytes(),
        b"\x0f\x10\x10application/grpc",
    ]
    .concat();
    let headers = http2_frame(1, END_HEADERS, stream, &fields);
    [headers, http2_frame(0, is_complete.into(), stream, &framed(message))].concat()
}

async fn read_until(socket: &mut TcpStream, end: &[u8]) {
    let mut received = Vec::new();
    while !received.ends_with(end) {
        let byte = tokio::time::timeout(BOUND, socket.read_u8()).await.unwrap();
        received.push(byte.unwrap_or_else(|error| panic!("{error} after {}", received.escape_ascii())));
    }
}

#[tokio::test]
async fn a_watch_survives_the_requests_of_its_connection_that_are_cancelled_before_they_are_accepted() {
    const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    const RST_STREAM: u8 = 3;
    const CANCEL: [u8; 4] = 8u32.to_be_bytes();
    let (_directory, server) = ours::start().await;
    let mut socket = TcpStream::connect(server.client_addr().unwrap()).await.unwrap();
    let from_the_start = pb::WatchCreateRequest {
        start_revision: 1,
        ..watcher("key", "")
    };
    let watch = http2_request(1, WATCH, &create(from_the_start), false);
    let first_put = http2_request(3, PUT, &put("key", b"before"), true);
    socket.write_all(&[PREFACE, &watch, &first_put].concat()).await.unwrap();
    read_until(&mut socket, b"before").await;

    // One write delivers what a server finds after a pause: each request together with its cancellation.
    let mut backlog = Vec::new();
    for stream in (5..205).step_by(2) {
        backlog.extend(http2_request(stream, RANGE, &get("other"), true));
        backlog.extend(http2_frame(RST_STREAM, 0, stream, &CANCEL));
    }
    backlog.extend(http2_request(205, PUT, &put("key", b"after"), true));
    socket.write_all(&backlog).await.unwrap();
    read_until(&mut socket, b"after").await;
}
