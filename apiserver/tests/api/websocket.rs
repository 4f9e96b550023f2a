//! A watch as a browser opens it.
use super::harness::{Cluster, in_time};
use super::tls::connect;
use super::*;
use futures::StreamExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_tungstenite::client_async;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;

#[tokio::test]
async fn a_watch_goes_over_a_websocket() {
    let c = Cluster::start().await;
    let stream = connect(&c, "admin", "http/1.1").await;
    let url = format!("wss://localhost{CONFIG_MAPS}?watch=true&fieldSelector=metadata.name=a");
    let mut request = url.into_client_request().unwrap();
    // A browser sends its token so; what is left of the list is the protocol that is spoken.
    let offered = "base64url.bearer.authorization.k8s.io.eA, plain";
    request
        .headers_mut()
        .insert("sec-websocket-protocol", offered.parse().unwrap());
    let (mut socket, answer) = in_time(client_async(request, stream)).await.unwrap();
    assert_eq!(answer.headers()["sec-websocket-protocol"], "plain");
    c.admin().create(CONFIG_MAPS, config_map("a", json!({"k": "1"}))).await;
    let message = in_time(socket.next()).await;
    let event: Value = serde_json::from_str(message.unwrap().unwrap().to_text().unwrap()).unwrap();
    assert_eq!(event["type"], "ADDED");
    assert_eq!(event["object"]["data"]["k"], "1");
    // A large message goes past the library's buffer.
    let large = json!({"data": {"k": "é".repeat(100_000)}});
    c.admin().merge(&format!("{CONFIG_MAPS}/a"), large.clone()).await;
    let message = in_time(socket.next()).await.unwrap().unwrap();
    assert!(message.is_text());
    let event: Value = serde_json::from_slice(&message.into_data()).unwrap();
    assert_eq!(event["object"]["data"], large["data"]);
    // The server's end is told as one.
    c.server.shutdown().await;
    let last = in_time(socket.next()).await;
    assert!(last.is_none_or(|m| m.is_err() || m.unwrap().is_close()));
}

#[tokio::test]
async fn a_log_goes_over_a_websocket() {
    let c = resource_metrics::start().await;
    // This kubelet answers every path with its metrics.
    let port = resource_metrics::kubelet(Default::default()).await;
    let status = json!({"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": port}}});
    c.admin()
        .create("/api/v1/nodes", json!({"metadata": {"name": "n"}, "status": status}))
        .await;
    let mut pod = pod("a", json!({}));
    pod["spec"]["nodeName"] = "n".into();
    c.admin().create(PODS, pod).await;
    for (offered, is_binary, start) in [
        ("binary.k8s.io", true, "node_c"),
        ("x,base64.binary.k8s.io", false, "bm9kZV9j"),
    ] {
        let mut request = format!("wss://localhost{PODS}/a/log").into_client_request().unwrap();
        request
            .headers_mut()
            .insert("sec-websocket-protocol", offered.parse().unwrap());
        let (socket, _) = client_async(request, connect(&c, "admin", "http/1.1").await)
            .await
            .unwrap();
        let messages = socket.filter_map(async |message| message.ok()).collect::<Vec<_>>();
        let messages = in_time(messages).await;
        assert!(messages[0].is_binary() == is_binary && messages[0].to_text().unwrap().starts_with(start));
        assert!(matches!(messages.last(), Some(Message::Close(Some(frame))) if u16::from(frame.code) == 1000));
    }
}

#[tokio::test]
async fn a_watch_ends_with_a_close_frame_and_then_with_tls() {
    let c = Cluster::start().await;
    let cases: [(&[u8], u16); 4] = [
        (b"\x88\x82\0\0\0\0\x0f\xa0", 4000),
        (b"\x82\x01a", 1002),
        (b"\x81\x81\0\0\0\0\xff", 1007),
        (b"\x82\xff\0\0\0\0\0\x10\0\0\0\0\0\0", 1009),
    ];
    for (sent, code) in cases {
        let url = format!("wss://localhost{PODS}?watch=true");
        let (mut socket, _) = client_async(url, connect(&c, "admin", "http/1.1").await).await.unwrap();
        let (stream, mut received) = (socket.get_mut(), Vec::new());
        stream.write_all(sent).await.unwrap();
        stream.flush().await.unwrap();
        in_time(stream.read_to_end(&mut received)).await.unwrap();
        assert_eq!(received, [[0x88, 2], code.to_be_bytes()].concat());
    }
}
