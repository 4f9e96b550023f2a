//! A client of an API server: HTTP/2 over TLS with a bearer token, on one connection.

use crate::hpack::{Field, Table};
use keelson_bench_load::h2::{self, Event};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

/// How long an answer may take before the server counts as dead.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The largest frame that every server accepts (RFC 9113, 4.2).
const FRAME_BYTES: usize = 16 << 10;
pub const JSON: &str = "application/json";
pub const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
pub const MERGE_PATCH: &str = "application/merge-patch+json";
pub const STRATEGIC_PATCH: &str = "application/strategic-merge-patch+json";

/// Where an API server is, and how it is asked.
#[derive(Clone)]
pub struct Target {
    pub address: SocketAddr,
    pub tls: Arc<ClientConfig>,
    pub token: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Get,
    Post,
    Put,
    Patch,
    Delete,
}

/// One request. Buffers are kept from one to the next.
#[derive(Debug)]
pub struct Request {
    pub method: Method,
    pub path: String,
    pub accept: &'static str,
    pub content_type: &'static str,
    pub body: Vec<u8>,
}

impl Request {
    /// One in JSON, without a body so far.
    pub fn new(method: Method, path: impl Into<String>) -> Request {
        Request {
            method,
            path: path.into(),
            accept: JSON,
            content_type: JSON,
            body: Vec::new(),
        }
    }

    /// A read.
    pub fn get(path: impl Into<String>) -> Request {
        Request::new(Method::Get, path)
    }

    /// The same with an object as its body.
    pub fn with(mut self, object: &serde_json::Value) -> Request {
        self.body = object.to_string().into_bytes();
        self
    }
}

pub struct Client {
    connection: h2::Connection<StreamOwned<ClientConnection, TcpStream>>,
    table: Table,
    authority: String,
    authorization: String,
    block: Vec<u8>,
}

impl Client {
    pub fn open(target: &Target) -> io::Result<Client> {
        let socket = TcpStream::connect(target.address)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(SILENCE_MAX))?;
        let name = ServerName::IpAddress(target.address.ip().into());
        let tls = ClientConnection::new(target.tls.clone(), name).map_err(io::Error::other)?;
        Ok(Client {
            connection: h2::Connection::open(StreamOwned::new(tls, socket)),
            table: Table::default(),
            authority: target.address.to_string(),
            authorization: format!("Bearer {}", target.token),
            block: Vec::new(),
        })
    }

    /// Queues a request; its stream.
    pub fn request(&mut self, request: &Request) -> u32 {
        self.block.clear();
        // `:method` GET and POST, and `:scheme` https, are in the static table.
        match request.method {
            Method::Get => self.block.push(0x82),
            Method::Post => self.block.push(0x83),
            Method::Put => self.field(2, ":method", "PUT", true),
            Method::Patch => self.field(2, ":method", "PATCH", true),
            Method::Delete => self.field(2, ":method", "DELETE", true),
        }
        self.block.push(0x87);
        self.field(4, ":path", &request.path, false);
        let (authority, authorization) = (self.authority.clone(), self.authorization.clone());
        self.field(1, ":authority", &authority, true);
        self.field(23, "authorization", &authorization, true);
        self.field(19, "accept", request.accept, true);
        self.field(58, "user-agent", "bench/1.0", true);
        if !request.body.is_empty() {
            self.field(31, "content-type", request.content_type, true);
        }
        let stream = self.connection.headers(&self.block, request.body.is_empty());
        let mut frames = request.body.chunks(FRAME_BYTES);
        while let Some(frame) = frames.next() {
            self.connection.data(stream, [frame, &[]], frames.len() == 0);
        }
        stream
    }

    fn field(&mut self, index: usize, name: &str, value: &str, repeats: bool) {
        self.table.put(&Field { index, name, value }, repeats, &mut self.block);
    }

    /// Sends what is queued, waits for something, and hands it on.
    pub fn step(&mut self, on: impl FnMut(Event<'_>)) -> io::Result<()> {
        self.connection.flush()?;
        match self.connection.receive(on)? {
            true => Ok(()),
            false => Err(io::Error::other("the server closed the connection")),
        }
    }

    /// One request and its whole answer.
    ///
    /// # Errors
    /// A refusal, which is a Status.
    pub fn call(&mut self, request: &Request) -> io::Result<Vec<u8>> {
        let asked = self.request(request);
        let (mut body, mut ended) = (Vec::new(), false);
        while !ended {
            self.step(|event| match event {
                Event::Data { stream, bytes, end } if stream == asked => {
                    body.extend_from_slice(bytes);
                    ended |= end;
                }
                Event::End { stream } | Event::Reset { stream } if stream == asked => ended = true,
                _ => {}
            })?;
        }
        if is_refusal(&body) {
            let what = format!("{:?} {}", request.method, request.path);
            let why = String::from_utf8_lossy(&body);
            return Err(io::Error::other(format!("{what}: {}", why.trim())));
        }
        Ok(body)
    }
}

/// Whether an answer is a Status, or nothing. None of what is asked for here is one when it succeeds.
pub fn is_refusal(answer: &[u8]) -> bool {
    let start = answer.get(..32.min(answer.len())).unwrap_or_default();
    answer.is_empty() || start.windows(6).any(|w| w == b"Status")
}
