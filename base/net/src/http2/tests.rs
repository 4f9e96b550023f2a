//! Honest peers against each set of limits. Time is paused, so a sleep ends when both sides can do nothing more.

use super::*;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::time::Duration;
use tokio::io::{AsyncWriteExt, DuplexStream, duplex};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// The method POST, the scheme http and the path `/`, as indexed fields.
const POST: &[u8] = b"\x83\x86\x84";
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const CONTINUATION: u8 = 9;
const END_STREAM_AND_HEADERS: u8 = 5;
/// An empty gRPC message.
const SHORTEST_MESSAGE: Bytes = Bytes::from_static(&[0; 5]);

const ALL_SERVERS: [ServerLimits; 6] = [
    ServerLimits::INGRESS,
    ServerLimits::TUNNEL,
    ServerLimits::for_requests(1),
    ServerLimits::for_requests(1000),
    ServerLimits::for_datastore(100_000),
    ServerLimits::for_lent_connection(10_000),
];

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

async fn settle() {
    tokio::time::sleep(Duration::from_millis(10)).await;
}

#[tokio::test(start_paused = true)]
async fn a_server_that_has_paused_survives_the_requests_that_timed_out() {
    let mut sent = PREFACE.to_vec();
    for stream in (1..2000).step_by(2) {
        sent.extend(frame(HEADERS, END_STREAM_AND_HEADERS, stream, POST));
        sent.extend(frame(RST_STREAM, 0, stream, &8u32.to_be_bytes()));
    }
    for limits in ALL_SERVERS {
        for builder in ["h2", "hyper", "auto"] {
            let (mut client, server) = duplex(1 << 20);
            client.write_all(&sent).await.unwrap();
            let served = tokio::spawn(async move {
                let respond = |_| async { Ok::<_, Infallible>(Response::new(Empty::<Bytes>::new())) };
                let service = hyper::service::service_fn(respond);
                match builder {
                    "h2" => {
                        let mut connection = limits.h2_builder().handshake::<_, Bytes>(server).await.unwrap();
                        while let Some(Ok(_)) = connection.accept().await {}
                    }
                    "hyper" => {
                        let builder = limits.builder(TokioExecutor::new());
                        drop(builder.serve_connection(TokioIo::new(server), service).await);
                    }
                    _ => {
                        let builder = limits.auto_builder();
                        drop(builder.serve_connection(TokioIo::new(server), service).await);
                    }
                }
            });
            settle().await;
            assert!(!served.is_finished(), "{builder} closed the connection: {limits:?}");
        }
    }
}

fn send_messages(mut stream: h2::SendStream<Bytes>, count: usize) {
    for index in 1..=count {
        stream.send_data(SHORTEST_MESSAGE, index == count).unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_pauses_loses_no_message_and_delays_no_other_response() {
    const MESSAGES: usize = 40_000;
    for read_ahead in [ReadAhead::Consumed, ReadAhead::Relayed] {
        let (client, server) = duplex(1 << 20);
        tokio::spawn(async move {
            let mut connection = h2::server::handshake(server).await.unwrap();
            while let Some(Ok((request, mut respond))) = connection.accept().await {
                let count = request.uri().path()[1..].parse().unwrap();
                send_messages(respond.send_response(Response::new(()), false).unwrap(), count);
            }
        });
        let handshake = client_builder(read_ahead).handshake(TokioIo::new(client));
        let (mut sender, connection) = handshake.await.unwrap();
        tokio::spawn(connection);
        let mut get = |count: usize| {
            let request = Request::get(format!("http://server/{count}"));
            sender.send_request(request.body(Empty::<Bytes>::new()).unwrap())
        };
        let paused = get(MESSAGES).await.unwrap();
        settle().await;
        assert_eq!(length(get(1).await.unwrap().into_body()).await, 5);
        assert_eq!(length(paused.into_body()).await, 5 * MESSAGES);
    }
}

async fn length(body: Incoming) -> usize {
    body.collect().await.unwrap().to_bytes().len()
}

/// Sends a request of many short messages, and returns the response's body.
async fn upload(client: DuplexStream, count: usize) -> Bytes {
    let (mut sender, connection) = h2::client::handshake(client).await.unwrap();
    tokio::spawn(connection);
    let request = Request::post("http://server/").body(()).unwrap();
    let (response, stream) = sender.send_request(request, false).unwrap();
    send_messages(stream, count);
    response.await.unwrap().into_body().data().await.unwrap().unwrap()
}

#[tokio::test(start_paused = true)]
async fn the_ingress_holds_back_a_stream_of_short_messages() {
    let (client, server) = duplex(1 << 20);
    let service = hyper::service::service_fn(|request: Request<Incoming>| async {
        settle().await;
        Ok::<_, Infallible>(Response::new(length(request.into_body()).await.to_string()))
    });
    let builder = ServerLimits::INGRESS.builder(TokioExecutor::new());
    tokio::spawn(builder.serve_connection(TokioIo::new(server), service));
    assert_eq!(upload(client, 60_000).await, "300000");
}

#[tokio::test(start_paused = true)]
async fn the_datastore_holds_back_a_stream_of_short_messages() {
    let (client, server) = duplex(1 << 20);
    tokio::spawn(async move {
        let handshake = ServerLimits::for_datastore(100).h2_builder().handshake(server);
        let mut connection = handshake.await.unwrap();
        let (request, mut respond) = connection.accept().await.unwrap().unwrap();
        tokio::spawn(async move { connection.accept().await.map(drop) });
        settle().await;
        let mut body = request.into_body();
        let mut received = 0;
        while let Some(data) = body.data().await {
            received += data.unwrap().len();
        }
        let mut response = respond.send_response(Response::new(()), false).unwrap();
        response.send_data(Bytes::from(received.to_string()), true).unwrap();
    });
    assert_eq!(upload(client, 60_000).await, "300000");
}

#[tokio::test(start_paused = true)]
async fn every_encoding_of_an_authority_is_ignored() {
    let target = b"127.0.0.1:1,127.0.0.1:2";
    let plain = [&[target.len() as u8], &target[..]].concat();
    let long = [&[0x7f, 73][..], &[b'/'; 200]].concat();
    // The text `/a` and five times `/`, in Huffman's code.
    let short_huffman = b"\x82\x60\x7f";
    let huffman = b"\x84\x61\x86\x18\x63";
    let long_huffman = [&[0x89][..], &[0x61, 0x86, 0x18].repeat(3)].concat();
    let names: [&[u8]; 5] = [
        b"\x41",
        b"\x01",
        b"\x11",
        b"\x40\x0a:authority",
        b"\x00\x88\xb8\x3b\x53\x39\xec\x32\x7d\x7f",
    ];
    let other_field = b"\x00\x0ax-hostname\x03a/b";
    let mut sent = PREFACE.to_vec();
    let mut streams = (1..).step_by(2);
    let mut count = 0;
    for name in names {
        for value in [&plain[..], &long, short_huffman, huffman, &long_huffman] {
            let block = [POST, name, value, other_field].concat();
            sent.extend(frame(HEADERS, END_STREAM_AND_HEADERS, streams.next().unwrap(), &block));
            let padded = [&[2, 0, 0, 0, 0, 16][..], &block[..6], &[0, 0]].concat();
            let stream = streams.next().unwrap();
            sent.extend(frame(HEADERS, 0x29, stream, &padded));
            sent.extend(frame(CONTINUATION, 4, stream, &block[6..]));
            count += 2;
        }
    }
    // The newest entry of the dynamic table is an authority.
    let indexed = [POST, b"\xbe", other_field].concat();
    sent.extend(frame(
        HEADERS,
        END_STREAM_AND_HEADERS,
        streams.next().unwrap(),
        &indexed,
    ));
    for piece_bytes in [1, 7, sent.len()] {
        let (client, server) = duplex(piece_bytes);
        let (mut from_server, mut to_server) = tokio::io::split(client);
        let sent = sent.clone();
        tokio::spawn(async move { to_server.write_all(&sent).await });
        tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut tokio::io::sink()).await });
        let builder = ServerLimits::for_datastore(100).h2_builder();
        let mut connection = builder
            .handshake::<_, Bytes>(IgnoreAuthority::new(server))
            .await
            .unwrap();
        for _ in 0..=count {
            let accepted = tokio::time::timeout(Duration::from_secs(1), connection.accept()).await;
            let (request, _) = accepted.expect("a request was refused").unwrap().unwrap();
            assert_eq!(request.headers()["x-hostname"], "a/b");
        }
    }
}
