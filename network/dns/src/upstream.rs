//! Other name servers: which ones the node has, and one exchange with one of them.

use crate::answer::edns;
use crate::plugins::Request;
use hickory_proto::op::{Message, MessageType, Query, ResponseCode};
use parking_lot::Mutex;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the file is read, when there are questions at all.
const READ_EVERY: Duration = Duration::from_secs(5);
const ANSWER_BYTES_MAX: usize = 65_535;
/// The port of DNS.
pub const PORT: u16 = 53;

/// The node's resolv.conf, which changes with DHCP leases.
pub struct ResolvConf {
    path: PathBuf,
    /// Our own addresses: asking ourselves would loop.
    own: Vec<SocketAddr>,
    read: Mutex<Option<(Instant, Vec<SocketAddr>)>>,
}

fn parse(text: &str, own: &[SocketAddr]) -> Vec<SocketAddr> {
    text.trim_start_matches('\u{feff}')
        .lines()
        .filter_map(|l| l.trim().strip_prefix("nameserver"))
        .filter_map(|l| l.trim().split(['%', ' ', '\t']).next()?.parse::<IpAddr>().ok())
        .map(|ip| SocketAddr::new(ip, PORT))
        .filter(|server| !own.contains(server))
        .collect()
}

impl ResolvConf {
    /// The file is read when it is first needed.
    pub fn new(path: PathBuf, own: Vec<SocketAddr>) -> Self {
        ResolvConf {
            path,
            own,
            read: Mutex::default(),
        }
    }

    /// The servers in the file's order. A machine without the file has none.
    pub fn servers(&self) -> Vec<SocketAddr> {
        let mut read = self.read.lock();
        read.take_if(|(at, _)| at.elapsed() > READ_EVERY);
        let text = || std::fs::read_to_string(&self.path).unwrap_or_default();
        read.get_or_insert_with(|| (Instant::now(), parse(&text(), &self.own)))
            .1
            .clone()
    }
}

/// Asks `server` once. A random id and a port of the kernel's choice make the answer hard to forge.
pub async fn exchange(server: SocketAddr, request: &Request, tcp: bool) -> std::io::Result<Message> {
    let mut question = Query::query(request.name.clone(), request.kind);
    question.set_query_class(request.class);
    let mut query = Message::query();
    query.metadata.recursion_desired = true;
    query.metadata.checking_disabled = request.checking_disabled;
    query.metadata.authentic_data = request.authentic_data;
    query.add_query(question).set_edns(edns(request.dnssec_ok));
    let mut reply = send(server, &query, tcp).await?;
    if reply.metadata.response_code == ResponseCode::FormErr {
        // The server predates EDNS (RFC 6891, 7).
        query.edns = None;
        reply = send(server, &query, tcp).await?;
    }
    let same_question = reply.queries == query.queries || (reply.queries.is_empty() && reply.answers.is_empty());
    if reply.metadata.id != query.metadata.id || reply.metadata.message_type != MessageType::Response || !same_question
    {
        return Err(std::io::Error::other("the reply does not match the query"));
    }
    Ok(reply)
}

async fn send(server: SocketAddr, query: &Message, tcp: bool) -> std::io::Result<Message> {
    let bytes = query.to_vec().map_err(std::io::Error::other)?;
    let attempt = async {
        if tcp {
            over_tcp(server, &bytes).await
        } else {
            over_udp(server, &bytes).await
        }
    };
    let reply = tokio::time::timeout(EXCHANGE_TIMEOUT, attempt).await??;
    let parsed = Message::from_vec(&reply);
    parsed.or_else(|error| {
        as_truncated(&reply)
            .filter(|_| !tcp)
            .ok_or_else(|| std::io::Error::other(error))
    })
}

/// The header alone, marked as truncated. Servers cut a datagram inside a record, and not all of them set TC (RFC 2181, 9).
fn as_truncated(datagram: &[u8]) -> Option<Message> {
    // The id and the flags, and four counts of zero.
    let mut reply = Message::from_vec(&[datagram.get(..4)?, &[0; 8]].concat()).ok()?;
    reply.metadata.truncation = true;
    Some(reply)
}

async fn over_udp(server: SocketAddr, query: &[u8]) -> std::io::Result<Vec<u8>> {
    let any: SocketAddr = if server.is_ipv4() {
        ([0, 0, 0, 0], 0).into()
    } else {
        ([0u16; 8], 0).into()
    };
    let socket = UdpSocket::bind(any).await?;
    // Connected: the kernel drops what comes from elsewhere.
    socket.connect(server).await?;
    socket.send(query).await?;
    let mut buffer = vec![0; ANSWER_BYTES_MAX];
    loop {
        let n = socket.recv(&mut buffer).await?;
        if buffer.get(..2) == query.get(..2) {
            buffer.truncate(n);
            return Ok(buffer);
        }
    }
}

async fn over_tcp(server: SocketAddr, query: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    let length = u16::try_from(query.len()).map_err(std::io::Error::other)?;
    stream
        .write_all(&[length.to_be_bytes().as_slice(), query].concat())
        .await?;
    let length = stream.read_u16().await?;
    let mut buffer = vec![0; length.into()];
    stream.read_exact(&mut buffer).await?;
    Ok(buffer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolv_conf_names_servers_and_never_ourselves() {
        let text = "# a comment\nsearch x\nnameserver 192.0.2.1\n nameserver 10.244.0.2\nnameserver fe80::1%eth0\nnameserver nonsense\n";
        let found = parse(text, &[([10, 244, 0, 2], PORT).into()]);
        assert_eq!(
            found,
            ["192.0.2.1:53".parse(), "[fe80::1]:53".parse()].map(|a| a.unwrap_or_else(|_| panic!("an address")))
        );
    }
}
