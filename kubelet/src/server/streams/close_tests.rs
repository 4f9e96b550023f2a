//! Each way to end each WebSocket of ours, as bytes on the wire (RFC 6455, section 7).
#![allow(clippy::unwrap_used)]
use super::*;
use crate::server::spdy::FakeServer;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::Role;
use tokio_util::sync::CancellationToken;

/// What the server sends after `sent`, until the connection ends. If nothing is sent, the kubelet stops.
async fn last_bytes(is_tunnel: bool, sent: &[u8]) -> Vec<u8> {
    let ((near, mut client), (runtime, far)) = (tokio::io::duplex(4096), tokio::io::duplex(4096));
    let socket = WebSocketStream::from_raw_socket(near, Role::Server, Some(upgrade::config())).await;
    let (stop, mut far) = (CancellationToken::new(), FakeServer::new(far));
    let idle = Idle::new(IDLE_TIMEOUT, stop.clone());
    if is_tunnel {
        tokio::spawn(relay::tunnel(socket, runtime, idle));
    } else {
        tokio::spawn(remote::serve(socket, runtime, Streams::default(), idle));
        far.accept(1).await;
        client.read_exact(&mut [0; 3]).await.unwrap();
    }
    client.write_all(sent).await.unwrap();
    let mut received = Vec::new();
    if sent.is_empty() {
        stop.cancel();
        received.push(client.read_u8().await.unwrap());
        client.shutdown().await.unwrap();
    }
    client.read_to_end(&mut received).await.unwrap();
    received
}

#[tokio::test]
async fn every_end_has_one_close_frame() {
    let cases: [(&str, &[u8], Option<u16>); 8] = [
        ("Close", b"\x88\x82\0\0\0\0\x03\xe8", Some(1000)),
        ("Close with a private code", b"\x88\x82\0\0\0\0\x0f\xa0", Some(4000)),
        ("Close without a code", b"\x88\x80\0\0\0\0", None),
        ("no mask", b"\x82\x01a", Some(1002)),
        ("an unknown opcode", b"\x83\x80\0\0\0\0", Some(1002)),
        ("text that is not UTF-8", b"\x81\x81\0\0\0\0\xff", Some(1007)),
        ("4 GiB", b"\x82\xff\0\0\0\x01\0\0\0\0\0\0\0\0", Some(1009)),
        ("a stop", b"", Some(1001)),
    ];
    for (name, sent, code) in cases {
        let expected = code.map_or(vec![0x88, 0], |code| [[0x88, 2], code.to_be_bytes()].concat());
        for is_tunnel in [false, true] {
            let received = tokio::time::timeout(keelson_testing::PATIENCE, last_bytes(is_tunnel, sent));
            assert_eq!(received.await.unwrap(), expected, "{name}, tunnel: {is_tunnel}");
        }
    }
}
