//! The clock is paused, and the streams are in memory.
#![allow(clippy::unwrap_used)]

use super::*;
use crate::Connections;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::time::{Instant, sleep};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const SLOW: Duration = Duration::from_secs(1000);

/// A client of a server that responds with the number of headers, at once or at `/slow` after a long time.
fn connect() -> DuplexStream {
    let (client, server) = tokio::io::duplex(4 << 20);
    let connection = Connections::new(1).admit(([127, 0, 0, 1], 1).into());
    let handle = |request: Request<RequestBody>| async move {
        if request.uri() == "/slow" {
            sleep(SLOW).await;
        }
        Response::new(format!("<{}>", request.headers().len()))
    };
    tokio::spawn(async move { serve(&builder(100), server, connection, handle, std::future::pending()).await });
    client
}

/// What the server sends until it closes, and after how many seconds it does.
async fn rest(mut client: DuplexStream) -> (String, u64) {
    let (began, mut bytes) = (Instant::now(), Vec::new());
    client.read_to_end(&mut bytes).await.unwrap();
    (String::from_utf8_lossy(&bytes).into(), began.elapsed().as_secs())
}

#[tokio::test(start_paused = true)]
async fn every_kind_of_silence_ends() {
    let (head, idle, closing) = (
        HEAD_TIMEOUT.as_secs(),
        IDLE_TIMEOUT.as_secs(),
        CLOSING_IDLE_MAX.as_secs(),
    );
    for (sent, seconds) in [
        (&b""[..], head),
        (b"PRI * ", head),
        (b"GET / HTTP/1.1\r\nHost:", head),
        (PREFACE, head),
        (b"GET / HTTP/1.1\r\n\r\n", idle),
        (b"GET /slow HTTP/1.1\r\n\r\n", SLOW.as_secs() + idle),
    ] {
        let mut client = connect();
        client.write_all(sent).await.unwrap();
        let (_, closed_after) = rest(client).await;
        let sent = String::from_utf8_lossy(sent);
        assert!(
            (seconds..=seconds + closing).contains(&closed_after),
            "{sent:?}: {closed_after}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_later_head_has_its_own_time_however_slowly_it_comes() {
    let mut client = connect();
    client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    sleep(Duration::from_secs(5)).await;
    for part in ["GET / ", "HTTP/1.1\r\n", "a: b\r\n"] {
        client.write_all(part.as_bytes()).await.unwrap();
        sleep(Duration::from_secs(10)).await;
    }
    let (_, closed_after) = rest(client).await;
    assert!(
        (2..=2 + CLOSING_IDLE_MAX.as_secs()).contains(&closed_after),
        "{closed_after}"
    );
}

#[tokio::test(start_paused = true)]
async fn heads_are_served_up_to_their_limits() {
    let long = |bytes: usize| format!("a: {}\r\n", "x".repeat(bytes));
    let many = |count: usize| (0..count).map(|n| format!("h{n}: x\r\n")).collect::<String>();
    for (headers, expected) in [
        (long(1 << 20), "<1>".to_owned()),
        (many(HEADERS_MAX), format!("<{HEADERS_MAX}>")),
        (long(3 << 20), " 431 ".to_owned()),
        (many(HEADERS_MAX + 1), " 431 ".to_owned()),
    ] {
        let mut client = connect();
        let head = format!("GET / HTTP/1.1\r\n{headers}\r\n");
        client.write_all(head.as_bytes()).await.unwrap();
        let (response, _) = rest(client).await;
        assert!(response.contains(&expected), "{expected}: {response}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_body_arrives_in_small_pieces() {
    const BYTES: usize = 3 << 20;
    let (mut client, server) = tokio::io::duplex(4 << 20);
    let connection = Connections::new(1).admit(([127, 0, 0, 1], 1).into());
    let handle = |request: Request<RequestBody>| async move {
        let (mut body, mut lengths) = (pin!(request.into_body()), Vec::new());
        while let Some(frame) = std::future::poll_fn(|cx| body.as_mut().poll_frame(cx)).await {
            lengths.push(frame.unwrap().into_data().unwrap().len());
        }
        let (sum, largest): (usize, _) = (lengths.iter().sum(), lengths.iter().max().unwrap());
        Response::new(format!("<{sum} {largest}>"))
    };
    tokio::spawn(async move { serve(&builder(100), server, connection, handle, std::future::pending()).await });
    let request = format!("PUT / HTTP/1.1\r\ncontent-length: {BYTES}\r\n\r\n{}", "x".repeat(BYTES));
    client.write_all(request.as_bytes()).await.unwrap();
    let (response, _) = rest(client).await;
    let expected = format!("<{BYTES} {}>", metered::READ_BYTES_MAX);
    assert!(response.ends_with(&expected), "{response}");
}

#[tokio::test(start_paused = true)]
async fn a_query_may_have_any_visible_character() {
    let mut client = connect();
    for character in '!'..='~' {
        let head = format!("GET /?labelSelector=a{character}1 HTTP/1.1\r\n\r\n");
        client.write_all(head.as_bytes()).await.unwrap();
        let mut response = Vec::new();
        while !response.ends_with(b"<0>") {
            assert_ne!(client.read_buf(&mut response).await.unwrap(), 0, "{head}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_to_head_has_no_body_in_either_version() {
    // A HEADERS frame that ends stream 1, with the method as a literal, the scheme http and the path /.
    let http2 = |method: &[u8; 4]| [PREFACE, b"\0\0\x08\x01\x05\0\0\0\x01\x02\x04", method, b"\x86\x84"].concat();
    for (request, has_body) in [
        (http2(b"POST"), true),
        (http2(b"HEAD"), false),
        (b"HEAD / HTTP/1.1\r\n\r\n".to_vec(), false),
    ] {
        let mut client = connect();
        client.write_all(&request).await.unwrap();
        let (response, _) = rest(client).await;
        assert_eq!(response.contains("<0>"), has_body, "{response:?}");
    }
}

/// Sends a POST in parts, a moment apart, and then a GET. The server reads no body. Returns all that it sends.
async fn post_and_get(header: &str, body_parts: &[&str]) -> String {
    let mut client = connect();
    let head = format!("POST / HTTP/1.1\r\n{header}\r\n\r\n");
    for part in [head.as_str()].iter().chain(body_parts) {
        // It fails once the server has closed.
        let _ = client.write_all(part.as_bytes()).await;
        sleep(Duration::from_millis(10)).await;
    }
    sleep(Duration::from_secs(2)).await;
    let _ = client.write_all(b"GET / HTTP/1.1\r\n\r\n").await;
    rest(client).await.0
}

#[tokio::test(start_paused = true)]
async fn a_connection_outlives_a_small_unread_body() {
    for (header, body_parts) in [
        ("content-length: 4", &["abcd"][..]),
        ("content-length: 4", &["ab", "cd"]),
        ("transfer-encoding: chunked", &["2\r\nab\r\n", "0\r\n\r\n"]),
    ] {
        let responses = post_and_get(header, body_parts).await;
        assert_eq!(responses.matches("200 OK").count(), 2, "{responses}");
        assert!(!responses.contains("connection: close"), "{responses}");
    }
}

#[tokio::test(start_paused = true)]
async fn any_other_unread_body_makes_the_response_announce_the_close() {
    let large_chunk = format!("50000\r\n{}\r\n", "a".repeat(0x50000));
    for (header, body_parts) in [
        ("content-length: 1000000", &["ab"][..]),
        ("transfer-encoding: chunked", &[&large_chunk, "0\r\n\r\n"]),
        // The rest never comes.
        ("content-length: 100", &["ab"]),
        ("content-length: 4\r\nexpect: 100-continue", &[]),
    ] {
        let responses = post_and_get(header, body_parts).await;
        assert_eq!(responses.matches("HTTP/1.1").count(), 1, "{header}: {responses}");
        assert!(responses.contains("connection: close"), "{header}: {responses}");
    }
}
