//! Relays a backend's WebSocket frames unchanged, and keeps count of where they end. A server that stops can then close
//! the WebSocket between two of them (RFC 6455, section 7).

use std::io::{self, Cursor};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Control, OpCode};
use tokio_util::sync::CancellationToken;

const BUFFER_BYTES: usize = 8 << 10;
/// A Close frame with the code 1001, "going away".
const GOING_AWAY: [u8; 4] = [0x88, 2, 0x03, 0xe9];

/// Copies until the backend ends. After `stop`, it completes the frame under way and adds a Close frame.
pub async fn relay(
    backend: &mut (impl AsyncRead + Unpin),
    client: &mut (impl AsyncWrite + Unpin),
    stop: &CancellationToken,
) -> io::Result<()> {
    let (mut frames, mut buffer, mut is_stopping) = (Frames::default(), vec![0; BUFFER_BYTES], false);
    loop {
        let room = match frames.missing() {
            _ if !is_stopping => BUFFER_BYTES,
            0 if frames.has_closed => return Ok(()),
            0 => return client.write_all(&GOING_AWAY).await,
            missing => missing.min(BUFFER_BYTES as u64) as usize,
        };
        let length = tokio::select! {
            biased;
            () = stop.cancelled(), if !is_stopping => {
                is_stopping = true;
                continue;
            }
            length = backend.read(&mut buffer[..room]) => length?,
        };
        if length == 0 {
            return Ok(());
        }
        frames.advance(&buffer[..length]);
        client.write_all(&buffer[..length]).await?;
        client.flush().await?;
    }
}

/// The position in a stream of frames.
#[derive(Default)]
struct Frames {
    /// The beginning of a frame's header.
    header: Vec<u8>,
    /// Bytes of the payload that are still to come.
    payload: u64,
    has_closed: bool,
}

impl Frames {
    /// How many bytes the frame under way lacks at least.
    fn missing(&self) -> u64 {
        self.payload.max(u64::from(!self.header.is_empty()))
    }

    fn advance(&mut self, mut bytes: &[u8]) {
        loop {
            let skipped = self.payload.min(bytes.len() as u64);
            self.payload -= skipped;
            let Some((next, rest)) = bytes[skipped as usize..].split_first() else {
                return;
            };
            bytes = rest;
            self.header.push(*next);
            self.payload = match FrameHeader::parse(&mut Cursor::new(&self.header)) {
                Ok(None) => continue,
                Ok(Some((header, length))) => {
                    self.has_closed |= header.opcode == OpCode::Control(Control::Close);
                    length
                }
                // The two ends may have agreed on an extension. The rest passes as it is.
                Err(_) => u64::MAX,
            };
            self.header.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_stop_at_any_byte_ends_with_whole_frames_and_one_close_frame() {
        let frames = [
            vec![0x89, 0],
            vec![0x02, 2, 0x88, 0],
            [&[0x80, 126, 0, 126][..], &[0x88; 126]].concat(),
            [&[0x82, 127, 0, 0, 0, 0, 0, 1, 0, 0][..], &[0x88; 1 << 16]].concat(),
            vec![0x88, 2, 0x03, 0xe8],
        ];
        let all = frames.concat();
        for cut in (0..160).chain(all.len() - 8..=all.len()) {
            let ((mut backend, mut from), (mut to, mut client)) =
                (tokio::io::duplex(all.len()), tokio::io::duplex(all.len()));
            let stop = CancellationToken::new();
            let relayed = async {
                relay(&mut from, &mut to, &stop).await.unwrap();
                to.shutdown().await.unwrap();
            };
            let ends = async {
                let mut received = vec![0; cut];
                backend.write_all(&all[..cut]).await.unwrap();
                client.read_exact(&mut received).await.unwrap();
                stop.cancel();
                backend.write_all(&all[cut..]).await.unwrap();
                client.read_to_end(&mut received).await.unwrap();
                received
            };
            let mut prefixes = (0..=frames.len()).map(|count| frames[..count].concat());
            let mut expected = prefixes.find(|whole| whole.len() >= cut).unwrap();
            if expected != all {
                expected.extend(GOING_AWAY);
            }
            assert!(tokio::join!(relayed, ends).1 == expected, "a stop after {cut} bytes");
        }
    }
}
