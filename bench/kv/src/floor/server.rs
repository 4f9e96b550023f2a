//! The floor's server: one thread that answers every HTTP/2 request with the same bytes.
//!
//! It suits only this benchmark's client, which always reads, and whose windows are never full.

use super::quorum::Leader;
use keelson_bench_load::h2::{self, END_HEADERS, END_STREAM, FRAME_HEADER_BYTES, kind};
use rustix::event::{PollFd, PollFlags, poll};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ServerConfig, ServerConnection};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

const READ_BYTES: usize = 256 << 10;
/// The size of a frame of a long response. Each is written to the socket at once.
const FRAME_BYTES: usize = 256 << 10;
/// A header block of two fields from the client's table. The client does not decode it.
const HEADERS: [u8; 2] = [0x88, 0xBE];
const INITIAL_WINDOW_BYTES: u32 = 1 << 30;

/// What a floor's server is told.
pub struct Settings {
    /// The number of connections that the client opens.
    pub connections: usize,
    pub tls: Option<Arc<ServerConfig>>,
    pub response_bytes: usize,
}

/// Returns a TLS configuration with a new self-signed certificate.
pub fn tls_config() -> io::Result<Arc<ServerConfig>> {
    let pair = rcgen::generate_simple_self_signed(["localhost".to_owned()]).map_err(io::Error::other)?;
    let key = PrivatePkcs8KeyDer::from(pair.signing_key.serialize_der());
    let config = ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
        .with_safe_default_protocol_versions()
        .and_then(|builder| {
            builder
                .with_no_client_auth()
                .with_single_cert(vec![pair.cert.der().clone()], key.into())
        })
        .map_err(io::Error::other)?;
    Ok(config.into())
}

/// Completes a TLS handshake, and reads no byte beyond it: a request that had left the socket would wake nobody.
fn shake_hands(session: &mut ServerConnection, socket: &mut TcpStream) -> io::Result<()> {
    while session.is_handshaking() {
        if session.wants_write() {
            session.write_tls(socket)?;
        } else if session.read_tls(&mut socket.take(1))? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        session.process_new_packets().map_err(io::Error::other)?;
    }
    Ok(())
}

struct Client {
    socket: TcpStream,
    tls: Option<ServerConnection>,
    /// Received bytes that are no whole frame yet.
    input: Vec<u8>,
    /// The bytes of the preface that have not come yet.
    preface_bytes_left: usize,
    /// The bytes of requests that the client has not been given a window for again.
    unreturned_bytes: u32,
    waiting_streams: Vec<u32>,
}

/// Serves until the client closes a connection.
pub fn serve(listener: TcpListener, settings: &Settings, mut leader: Leader) -> io::Result<()> {
    let mut clients = (0..settings.connections)
        .map(|_| Client::accept(&listener, settings))
        .collect::<io::Result<Vec<_>>>()?;
    let body = vec![0x55; settings.response_bytes.min(FRAME_BYTES)];
    let mut buffer = vec![0; READ_BYTES];
    let mut requests = Vec::new();
    let mut output = Vec::new();
    loop {
        let mut sockets: Vec<_> = clients
            .iter()
            .map(|client| PollFd::new(&client.socket, PollFlags::IN))
            .collect();
        poll(&mut sockets, None)?;
        let ready: Vec<bool> = sockets.iter().map(|socket| !socket.revents().is_empty()).collect();
        requests.clear();
        for (client, is_ready) in clients.iter_mut().zip(ready) {
            if is_ready && !client.receive(&mut buffer, &mut requests)? {
                return Ok(());
            }
        }
        if !requests.is_empty() {
            leader.commit(&requests)?;
        }
        for client in &mut clients {
            client.respond(settings.response_bytes, &body, &mut output)?;
        }
    }
}

impl Client {
    fn accept(listener: &TcpListener, settings: &Settings) -> io::Result<Client> {
        let (mut socket, _) = listener.accept()?;
        socket.set_nodelay(true)?;
        let mut tls = settings
            .tls
            .clone()
            .map(ServerConnection::new)
            .transpose()
            .map_err(io::Error::other)?;
        if let Some(session) = &mut tls {
            session.set_buffer_limit(None);
            shake_hands(session, &mut socket)?;
        }
        let mut client = Client {
            socket,
            tls,
            input: Vec::new(),
            preface_bytes_left: h2::PREFACE.len(),
            unreturned_bytes: 0,
            waiting_streams: Vec::new(),
        };
        let mut greeting = Vec::new();
        h2::frame(
            &mut greeting,
            kind::WINDOW_UPDATE,
            0,
            0,
            &INITIAL_WINDOW_BYTES.to_be_bytes(),
        );
        client.send(&mut greeting)?;
        Ok(client)
    }

    /// Reads once, and appends the messages of whole requests to `requests`. It returns false if the client has gone.
    fn receive(&mut self, buffer: &mut [u8], requests: &mut Vec<u8>) -> io::Result<bool> {
        let mut received = match self.socket.read(buffer) {
            Ok(0) => return Ok(false),
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => return Ok(false),
            count => buffer.get(..count?).unwrap_or_default(),
        };
        match &mut self.tls {
            None => self.input.extend_from_slice(received),
            Some(session) => {
                while !received.is_empty() && session.read_tls(&mut received)? > 0 {
                    let state = session.process_new_packets().map_err(io::Error::other)?;
                    session
                        .reader()
                        .take(state.plaintext_bytes_to_read() as u64)
                        .read_to_end(&mut self.input)?;
                }
            }
        }
        let mut consumed = self.preface_bytes_left.min(self.input.len());
        self.preface_bytes_left -= consumed;
        while let Some(frame) = self.input.get(consumed..).and_then(h2::Frame::parse) {
            consumed += FRAME_HEADER_BYTES + frame.payload.len();
            if frame.kind == kind::DATA && frame.flags & END_STREAM != 0 {
                requests.extend_from_slice(frame.payload);
                self.unreturned_bytes += frame.payload.len() as u32;
                self.waiting_streams.push(frame.stream);
            }
        }
        self.input.drain(..consumed);
        Ok(true)
    }

    fn respond(&mut self, response_bytes: usize, body: &[u8], output: &mut Vec<u8>) -> io::Result<()> {
        if self.unreturned_bytes > INITIAL_WINDOW_BYTES / 2 {
            let increment = std::mem::take(&mut self.unreturned_bytes);
            h2::frame(output, kind::WINDOW_UPDATE, 0, 0, &increment.to_be_bytes());
        }
        for stream in std::mem::take(&mut self.waiting_streams) {
            h2::frame(output, kind::HEADERS, END_HEADERS, stream, &HEADERS);
            for offset in (0..response_bytes).step_by(FRAME_BYTES) {
                if output.len() >= FRAME_BYTES {
                    self.send(output)?;
                }
                h2::frame(
                    output,
                    kind::DATA,
                    0,
                    stream,
                    body.get(..response_bytes - offset).unwrap_or(body),
                );
            }
            h2::frame(output, kind::HEADERS, END_HEADERS | END_STREAM, stream, &HEADERS);
        }
        self.send(output)
    }

    /// Writes all of `output`, and empties it.
    fn send(&mut self, output: &mut Vec<u8>) -> io::Result<()> {
        match &mut self.tls {
            None => self.socket.write_all(output)?,
            Some(session) => {
                session.writer().write_all(output)?;
                while session.wants_write() {
                    session.write_tls(&mut self.socket)?;
                }
            }
        }
        output.clear();
        Ok(())
    }
}
