//! gRPC over one HTTP/2 connection, as far as a load needs it: an answer with a message is a success, one with trailers
//! only is a failure. Header blocks are written by HPACK (RFC 7541).

use crate::socket::{SECURE, Socket};
use keelson_bench_load::h2;
pub use keelson_bench_load::h2::Event;
use std::io;
use std::net::TcpStream;

/// A flag and a length stand before each message.
pub const MESSAGE_HEADER_BYTES: usize = 5;

pub struct Connection {
    frames: h2::Connection<Socket>,
    address: String,
    /// The header block of the first request, which fills the peer's table, and of the later ones, which point into it.
    first: Vec<u8>,
    later: [u8; 6],
}

/// A header field in full; lengths here fit seven bits. `kept` has the peer enter it into its table.
fn literal(out: &mut Vec<u8>, kept: bool, name_index: u8, name: &[u8], value: &[u8]) {
    match (kept, name_index) {
        (true, _) => out.push(0x40 | name_index),
        (false, 0..15) => out.push(name_index),
        (false, _) => out.extend_from_slice(&[15, name_index - 15]),
    }
    if name_index == 0 {
        out.push(name.len() as u8);
        out.extend_from_slice(name);
    }
    out.push(value.len() as u8);
    out.extend_from_slice(value);
}

/// The whole header block of a call.
fn block(address: &str, path: &str, kept: bool) -> Vec<u8> {
    let mut out = vec![0x83, 0x86];
    literal(&mut out, kept, 4, b"", path.as_bytes());
    literal(&mut out, kept, 1, b"", address.as_bytes());
    literal(&mut out, kept, 31, b"", b"application/grpc");
    literal(&mut out, kept, 0, b"te", b"trailers");
    out
}

/// Splits what came of a stream into messages.
pub fn messages(buffer: &mut Vec<u8>, bytes: &[u8], mut on: impl FnMut(&[u8])) {
    buffer.extend_from_slice(bytes);
    let mut at = 0;
    while let Some((header, body)) = buffer.get(at..).and_then(|b| b.split_at_checked(MESSAGE_HEADER_BYTES)) {
        let length = header
            .get(1..)
            .and_then(|l| l.try_into().ok())
            .map_or(0, u32::from_be_bytes) as usize;
        let Some(message) = body.get(..length) else { break };
        on(message);
        at += MESSAGE_HEADER_BYTES + length;
    }
    buffer.drain(..at);
}

impl Connection {
    /// Connects and says hello. Requests go to one gRPC method unless they name another.
    pub fn open(address: &str, path: &str) -> io::Result<Connection> {
        let (socket, address) = (Socket::open(address)?, address.trim_start_matches(SECURE));
        Ok(Connection {
            frames: h2::Connection::open(socket),
            address: address.to_owned(),
            first: block(address, path, true),
            // The newest entry of the table has the lowest index: te, content-type, authority, path.
            later: [0x83, 0x86, 0xC1, 0xC0, 0xBF, 0xBE],
        })
    }

    pub fn socket(&self) -> &TcpStream {
        &self.frames.socket().tcp
    }

    /// Whether the server's window has room for another message of this size.
    pub fn has_room(&self, message_bytes: usize) -> bool {
        self.frames.has_room(message_bytes + MESSAGE_HEADER_BYTES)
    }

    /// Queues a call with one message; its stream. `open` leaves the request's side open for further messages.
    pub fn request(&mut self, message: &[u8], open: bool) -> u32 {
        self.request_to(None, message, open)
    }

    /// The same, to another method than the connection's if one is named.
    pub fn request_to(&mut self, path: Option<&str>, message: &[u8], open: bool) -> u32 {
        let full;
        let headers: &[u8] = match path {
            Some(path) => {
                full = block(&self.address, path, false);
                &full
            }
            None if self.first.is_empty() => &self.later,
            None => {
                full = std::mem::take(&mut self.first);
                &full
            }
        };
        let stream = self.frames.headers(headers, false);
        self.message(stream, message, open);
        stream
    }

    /// Queues one more message of a call.
    pub fn message(&mut self, stream: u32, message: &[u8], open: bool) {
        let [a, b, c, d] = (message.len() as u32).to_be_bytes();
        self.frames.data(stream, [&[0, a, b, c, d], message], !open);
    }

    /// Whether something waits for the socket.
    pub fn is_pending(&self) -> bool {
        self.frames.is_pending() || self.frames.socket().is_pending()
    }

    /// Writes what the socket takes.
    pub fn flush(&mut self) -> io::Result<()> {
        self.frames.flush()
    }

    /// Reads what is there and hands on what it says. False: the server closed the connection.
    pub fn receive(&mut self, on: impl FnMut(Event<'_>)) -> io::Result<bool> {
        self.frames.receive(on)
    }
}
