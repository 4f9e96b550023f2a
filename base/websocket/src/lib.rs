//! How a server ends a WebSocket (RFC 6455, sections 5.5.1 and 7). Framing is tungstenite's, and the opening handshake is
//! the caller's.
//!
//! Invariant: a client that still reads gets exactly one Close frame, and then an orderly end of the connection.

mod relay;

pub use relay::relay;

use futures::{SinkExt, Stream, StreamExt};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
pub use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};

/// How long a client may take for its part of the closing handshake.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a message may take to leave.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);
/// The largest message from a client that only listens.
const MESSAGE_BYTES_MAX: Option<usize> = Some(64 << 10);
/// The size of the buffer for such a client's messages, and of the largest message that is copied to be sent.
const BUFFER_BYTES: usize = 8 << 10;

/// Sends `messages` to a client whose own messages are discarded, and closes. `None` closes with an error.
pub async fn send_all(
    connection: impl AsyncRead + AsyncWrite + Unpin,
    mut messages: futures::stream::BoxStream<'static, Option<Message>>,
) {
    let config = WebSocketConfig::default()
        .read_buffer_size(BUFFER_BYTES)
        .max_frame_size(MESSAGE_BYTES_MAX)
        .max_message_size(MESSAGE_BYTES_MAX);
    let mut socket = WebSocketStream::from_raw_socket(connection, Role::Server, Some(config)).await;
    let code = loop {
        let message = tokio::select! {
            next = messages.next() => match next {
                Some(Some(message)) => message,
                Some(None) => break CloseCode::Error,
                None => break CloseCode::Normal,
            },
            message = receive(&mut socket) => match message {
                Ok(_) => continue,
                Err(code) => break code,
            },
        };
        if !matches!(
            tokio::time::timeout(SEND_TIMEOUT, send_without_copy(&mut socket, message)).await,
            Ok(Ok(()))
        ) {
            return;
        }
    };
    drop(messages);
    close(socket, code).await;
}

/// Sends a message. The library would copy a large one into a buffer that never shrinks, and that nobody is charged for.
async fn send_without_copy<C>(socket: &mut WebSocketStream<C>, message: Message) -> Result<(), Error>
where
    C: AsyncRead + AsyncWrite + Unpin,
{
    let data = match &message {
        Message::Text(text) if text.len() > BUFFER_BYTES => Data::Text,
        Message::Binary(bytes) if bytes.len() > BUFFER_BYTES => Data::Binary,
        _ => return socket.send(message).await,
    };
    // A reply to a ping may be written in part.
    socket.flush().await?;
    let header = FrameHeader {
        opcode: OpCode::Data(data),
        ..FrameHeader::default()
    };
    let payload = message.into_data();
    let mut encoded_header = Vec::new();
    header.format(payload.len() as u64, &mut encoded_header)?;
    let connection = socket.get_mut();
    connection.write_all(&encoded_header).await?;
    connection.write_all(&payload).await?;
    Ok(connection.flush().await?)
}

/// The client's next message. If none will come, the error is the code to pass to [`close`]. It is cancel safe.
pub async fn receive<S>(client: &mut S) -> Result<Message, CloseCode>
where
    S: Stream<Item = Result<Message, Error>> + Unpin,
{
    match client.next().await {
        Some(Ok(Message::Close(_))) | None => Err(CloseCode::Normal),
        Some(Ok(message)) => Ok(message),
        Some(Err(Error::Capacity(_))) => Err(CloseCode::Size),
        Some(Err(Error::Utf8(_))) => Err(CloseCode::Invalid),
        Some(Err(_)) => Err(CloseCode::Protocol),
    }
}

/// Closes with `code`, or with the client's own code if the client closed first.
pub async fn close<C: AsyncRead + AsyncWrite + Unpin>(mut socket: WebSocketStream<C>, code: CloseCode) {
    let handshake = async {
        let reason = Default::default();
        if socket.close(Some(CloseFrame { code, reason })).await.is_ok() {
            while receive(&mut socket).await.is_ok() {}
        } else {
            // The reply to the client's Close frame is queued.
            socket.flush().await?;
        }
        let connection = socket.get_mut();
        connection.shutdown().await?;
        // Unread bytes would make the kernel reset the connection, and discard what the client has not read yet.
        tokio::io::copy(connection, &mut tokio::io::sink()).await?;
        Ok::<_, Error>(())
    };
    match tokio::time::timeout(CLOSE_TIMEOUT, handshake).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(%error, "close a WebSocket"),
        Err(_) => tracing::debug!("a client did not close its WebSocket in time"),
    }
}
