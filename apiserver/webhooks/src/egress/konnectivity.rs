//! A connection through a Konnectivity server that speaks gRPC on a Unix socket.
use futures::channel::mpsc;
use futures::{SinkExt, StreamExt, stream};
use keelson_net::client::{BoxError, Stream};
use keelson_proto_konnectivity::proxy_service_client::ProxyServiceClient;
use keelson_proto_konnectivity::{Close, Open, Packet, Step, Transfer};
use std::path::PathBuf;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

const PACKET_BYTES_MAX: usize = 32 << 10;
/// How long the server has to confirm that it has closed the connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

fn packet(step: Step) -> Packet {
    Packet {
        step: step.into(),
        ..Packet::default()
    }
}

/// Opens a connection to `address`. A task relays its bytes until either side ends it.
pub(super) async fn open(socket: PathBuf, address: String) -> Result<Stream, BoxError> {
    let request = Packet {
        open: Some(Open {
            network: "tcp".into(),
            address,
            attempt_id: rand::random_range(1..i64::MAX),
        }),
        ..packet(Step::Open)
    };
    let (mut sender, later_packets) = mpsc::channel(0);
    let mut client = ProxyServiceClient::new(keelson_grpc::unix_channel(socket));
    let response = client.proxy(stream::iter([request]).chain(later_packets)).await;
    let mut received = response.map_err(|status| status.message().to_owned())?.into_inner();
    let first = received.message().await.map_err(|status| status.message().to_owned())?;
    let opened = first.and_then(|packet| packet.opened).ok_or("the proxy gave up")?;
    if !opened.error.is_empty() {
        return Err(opened.error.into());
    }

    let (callers_end, relays_end) = tokio::io::duplex(PACKET_BYTES_MAX);
    let (reader, mut writer) = tokio::io::split(relays_end);
    tokio::spawn(async move {
        let receive = async {
            while let Some(packet) = received.message().await?.filter(|packet| packet.step() != Step::Closed) {
                writer.write_all(&packet.transfer.unwrap_or_default().bytes).await?;
            }
            Ok(())
        };
        let outcome = tokio::select! {
            outcome = send(reader, &mut sender, opened.connection_id) => outcome,
            outcome = receive => outcome,
        };
        if let Err(error) = outcome {
            tracing::debug!(%error, "a connection through the egress proxy ended");
        }
    });
    Ok(Box::new(callers_end))
}

async fn send(
    mut reader: impl AsyncRead + Unpin,
    sender: &mut mpsc::Sender<Packet>,
    connection_id: i64,
) -> Result<(), BoxError> {
    let mut buffer = Vec::with_capacity(PACKET_BYTES_MAX);
    while reader.read_buf(&mut buffer).await? > 0 {
        let transfer = Some(Transfer {
            connection_id,
            bytes: buffer.clone(),
        });
        buffer.clear();
        sender
            .send(Packet {
                transfer,
                ..packet(Step::Transfer)
            })
            .await?;
    }
    sender
        .send(Packet {
            close: Some(Close { connection_id }),
            ..packet(Step::Close)
        })
        .await?;
    tokio::time::sleep(CLOSE_TIMEOUT).await;
    Err("the proxy did not confirm the end".into())
}
