//! The least of HTTP/2 (RFC 9113) that a load needs: one connection, requests written as bytes, answers told apart by
//! stream. Header blocks of answers are not decoded.

use std::io::{self, ErrorKind, Read, Write};

pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
pub const FRAME_HEADER_BYTES: usize = 9;
/// What a peer may send before it hears from us: the largest window there is.
const WINDOW_BYTES: u32 = (1 << 31) - 1;
/// The connection's window is opened again after so many bytes.
const WINDOW_REFILL_BYTES: u64 = 1 << 30;
/// Most that is read at once.
const READ_BYTES: usize = 256 << 10;
/// Largest frame we accept, as announced.
const FRAME_BYTES_MAX: u32 = 1 << 20;
/// Room for the largest frame, with what came before its end was known; only touched where something arrives.
const INPUT_BYTES: usize = FRAME_BYTES_MAX as usize + FRAME_HEADER_BYTES + READ_BYTES;
/// Unsent bytes that may wait for the socket.
const UNSENT_BYTES_MAX: usize = 64 << 20;

pub mod kind {
    pub const DATA: u8 = 0;
    pub const HEADERS: u8 = 1;
    pub const RST_STREAM: u8 = 3;
    pub const SETTINGS: u8 = 4;
    pub const PING: u8 = 6;
    pub const GOAWAY: u8 = 7;
    pub const WINDOW_UPDATE: u8 = 8;
}
pub const END_STREAM: u8 = 1;
const ACK: u8 = 1;
pub const END_HEADERS: u8 = 4;

/// What came from the server.
#[derive(Debug, PartialEq, Eq)]
pub enum Event<'a> {
    /// Bytes of an answer's body.
    Data {
        stream: u32,
        bytes: &'a [u8],
        end: bool,
    },
    /// Headers that end the stream: trailers, or a refusal without a message.
    End {
        stream: u32,
    },
    Reset {
        stream: u32,
    },
}

impl<'a> Event<'a> {
    /// The stream, what came of its body, and whether it has ended. After a whole answer a server may reset what it no
    /// longer reads.
    pub fn into_parts(self) -> (u32, &'a [u8], bool) {
        match self {
            Event::Data { stream, bytes, end } => (stream, bytes, end),
            Event::End { stream } | Event::Reset { stream } => (stream, &[], true),
        }
    }
}

/// A frame that was received.
pub struct Frame<'a> {
    pub kind: u8,
    pub flags: u8,
    pub stream: u32,
    pub payload: &'a [u8],
}

impl Frame<'_> {
    /// Returns the frame with which the bytes begin, if all of it is there.
    pub fn parse(bytes: &[u8]) -> Option<Frame<'_>> {
        let (&[high, middle, low, kind, flags, ref stream @ ..], body) =
            bytes.split_first_chunk::<FRAME_HEADER_BYTES>()?;
        Some(Frame {
            kind,
            flags,
            stream: u32::from_be_bytes(*stream) & 0x7fff_ffff,
            payload: body.get(..u32::from_be_bytes([0, high, middle, low]) as usize)?,
        })
    }
}

/// A connection over a socket of any kind, which may block or not.
pub struct Connection<S> {
    socket: S,
    next_stream: u32,
    out: Vec<u8>,
    sent: usize,
    input: Vec<u8>,
    /// How much of `input` is filled: the beginning of a frame.
    kept: usize,
    received_since_refill: u64,
    /// What the server still takes of bodies.
    send_window: i64,
}

fn frame_header(out: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, length: usize) {
    let [_, high, middle, low] = (length as u32).to_be_bytes();
    let [a, b, c, d] = stream.to_be_bytes();
    out.extend_from_slice(&[high, middle, low, kind, flags, a, b, c, d]);
}

/// Appends one frame.
pub fn frame(out: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    frame_header(out, kind, flags, stream, payload.len());
    out.extend_from_slice(payload);
}

impl<S: Read + Write> Connection<S> {
    /// Says hello, with the first request.
    pub fn open(socket: S) -> Connection<S> {
        let mut out = PREFACE.to_vec();
        let mut settings = Vec::new();
        for (id, value) in [(2u16, 0u32), (4, WINDOW_BYTES), (5, FRAME_BYTES_MAX)] {
            settings.extend_from_slice(&id.to_be_bytes());
            settings.extend_from_slice(&value.to_be_bytes());
        }
        frame(&mut out, kind::SETTINGS, 0, 0, &settings);
        let increment = (WINDOW_BYTES - 65_535).to_be_bytes();
        frame(&mut out, kind::WINDOW_UPDATE, 0, 0, &increment);
        Connection {
            socket,
            next_stream: 1,
            out,
            sent: 0,
            input: vec![0; INPUT_BYTES],
            kept: 0,
            received_since_refill: 0,
            send_window: 65_535,
        }
    }

    pub fn socket(&self) -> &S {
        &self.socket
    }

    /// Whether the server's window has room for so many bytes more.
    pub fn has_room(&self, bytes: usize) -> bool {
        self.send_window >= bytes as i64 && self.out.len() < UNSENT_BYTES_MAX
    }

    /// Queues a request's header block; its stream. `end`: it has no body.
    pub fn headers(&mut self, block: &[u8], end: bool) -> u32 {
        let stream = self.next_stream;
        self.next_stream += 2;
        let flags = END_HEADERS | if end { END_STREAM } else { 0 };
        frame(&mut self.out, kind::HEADERS, flags, stream, block);
        stream
    }

    /// Queues bytes of a request's body, in one frame. `end`: they are the last.
    pub fn data(&mut self, stream: u32, parts: [&[u8]; 2], end: bool) {
        let length = parts[0].len() + parts[1].len();
        self.send_window -= length as i64;
        frame_header(&mut self.out, kind::DATA, u8::from(end) * END_STREAM, stream, length);
        parts.iter().for_each(|part| self.out.extend_from_slice(part));
    }

    /// Whether something waits for the socket.
    pub fn is_pending(&self) -> bool {
        self.sent < self.out.len()
    }

    /// Writes what the socket takes.
    pub fn flush(&mut self) -> io::Result<()> {
        while let Some(rest) = self.out.get(self.sent..).filter(|r| !r.is_empty()) {
            match self.socket.write(rest) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(n) => self.sent += n,
                Err(e) if e.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        self.out.clear();
        self.sent = 0;
        self.socket.flush()
    }

    /// Reads what is there and hands on what it says. False: the server closed the connection.
    pub fn receive(&mut self, mut on: impl FnMut(Event<'_>)) -> io::Result<bool> {
        let room = self.kept..(self.kept + READ_BYTES).min(INPUT_BYTES);
        let read = match self.socket.read(self.input.get_mut(room).unwrap_or_default()) {
            Ok(n) => n,
            Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => return Ok(true),
            Err(e) => return Err(e),
        };
        let input = std::mem::take(&mut self.input);
        let filled = self.kept + read;
        let mut rest = input.get(..filled).unwrap_or_default();
        while let Some(frame) = Frame::parse(rest) {
            self.handle(frame.kind, frame.flags, frame.stream, frame.payload, &mut on)?;
            rest = rest.get(FRAME_HEADER_BYTES + frame.payload.len()..).unwrap_or_default();
        }
        if rest.len() >= FRAME_HEADER_BYTES + FRAME_BYTES_MAX as usize {
            return Err(io::Error::other("a frame larger than announced"));
        }
        self.kept = rest.len();
        self.input = input;
        self.input.copy_within(filled - self.kept..filled, 0);
        Ok(read > 0)
    }

    fn handle(
        &mut self,
        kind: u8,
        flags: u8,
        stream: u32,
        payload: &[u8],
        on: &mut impl FnMut(Event<'_>),
    ) -> io::Result<()> {
        let end = flags & END_STREAM != 0;
        match kind {
            kind::DATA => {
                self.received_since_refill += payload.len() as u64;
                if self.received_since_refill >= WINDOW_REFILL_BYTES {
                    let increment = (self.received_since_refill as u32).to_be_bytes();
                    frame(&mut self.out, kind::WINDOW_UPDATE, 0, 0, &increment);
                    // Only a snapshot fills the window of a stream, and it has a connection of its own.
                    let is_only_stream = self.next_stream == 3;
                    if is_only_stream && !end {
                        frame(&mut self.out, kind::WINDOW_UPDATE, 0, stream, &increment);
                    }
                    self.received_since_refill = 0;
                }
                on(Event::Data {
                    stream,
                    bytes: payload,
                    end,
                });
            }
            kind::HEADERS if end => on(Event::End { stream }),
            kind::RST_STREAM => on(Event::Reset { stream }),
            kind::SETTINGS if flags & ACK == 0 => frame(&mut self.out, kind::SETTINGS, ACK, 0, &[]),
            kind::PING if flags & ACK == 0 => frame(&mut self.out, kind::PING, ACK, 0, payload),
            kind::WINDOW_UPDATE if stream == 0 => {
                let increment = payload.try_into().map(u32::from_be_bytes).unwrap_or(0);
                self.send_window += i64::from(increment);
            }
            kind::GOAWAY => return Err(io::Error::other("the server says goodbye")),
            _ => {}
        }
        Ok(())
    }
}
