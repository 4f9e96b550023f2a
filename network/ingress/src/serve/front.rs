//! Who the client is when a proxy stands in front: the PROXY protocol, and forwarding headers.

use super::{BoxError, Peer, headers};
use crate::routing::access::is_in;
use crate::routing::config::Config;
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue};
use std::net::{IpAddr, SocketAddr};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

const VERSION_2: &[u8; 12] = b"\r\n\r\n\0\r\nQUIT\n";
/// The longest line of version 1, by the protocol's specification.
const LINE_BYTES: usize = 107;
const MALFORMED: &str = "the connection does not begin with a valid PROXY header";

/// Reads a PROXY header of version 1 or 2, and nothing after it. Returns the client's address and the port that it
/// called, unless the proxy speaks for itself.
pub(super) async fn read_proxy_header(stream: &mut TcpStream) -> Result<Option<(IpAddr, u16)>, BoxError> {
    let mut line = vec![0; VERSION_2.len()];
    stream.read_exact(&mut line).await?;
    if line == VERSION_2 {
        let [command, family, high, low] = stream.read_u32().await?.to_be_bytes();
        let mut rest = vec![0; u16::from_be_bytes([high, low]).into()];
        stream.read_exact(&mut rest).await?;
        return match (command, family) {
            (0x21, 0x11) => Ok(Some(binary_addresses::<4>(&rest).ok_or(MALFORMED)?)),
            (0x21, 0x21) => Ok(Some(binary_addresses::<16>(&rest).ok_or(MALFORMED)?)),
            (0x20 | 0x21, _) => Ok(None),
            _ => Err(MALFORMED.into()),
        };
    }
    while line.starts_with(b"PROXY ") && !line.ends_with(b"\n") {
        let mut buffer = [0; LINE_BYTES];
        let available = stream.peek(&mut buffer[..LINE_BYTES - line.len()]).await?;
        let part = buffer[..available]
            .split_inclusive_mut(|byte| *byte == b'\n')
            .next()
            .ok_or(MALFORMED)?;
        stream.read_exact(part).await?;
        line.extend_from_slice(part);
    }
    match Vec::from_iter(str::from_utf8(&line)?.strip_suffix("\r\n").ok_or(MALFORMED)?.split(' '))[..] {
        ["PROXY", "UNKNOWN", ..] => Ok(None),
        ["PROXY", "TCP4" | "TCP6", source, _, _, port] => Ok(Some((source.parse()?, port.parse()?))),
        _ => Err(MALFORMED.into()),
    }
}

fn binary_addresses<const N: usize>(bytes: &[u8]) -> Option<(IpAddr, u16)>
where
    IpAddr: From<[u8; N]>,
{
    let port = u16::from_be_bytes(*bytes.get(2 * N + 2..)?.first_chunk()?);
    Some(((*bytes.first_chunk::<N>()?).into(), port))
}

/// The client, and how it has reached the first proxy.
#[derive(Clone)]
pub(super) struct Client {
    pub ip: IpAddr,
    pub https: bool,
    pub port: u16,
    /// The host that a front proxy was asked for.
    pub authority: Option<Authority>,
    /// The values of `X-Real-IP`, `X-Forwarded-For` and `X-Forwarded-Port`, which a connection formats once.
    pub ip_header: HeaderValue,
    pub chain_header: Option<HeaderValue>,
    pub port_header: HeaderValue,
}

impl Client {
    pub fn new(ip: IpAddr, https: bool, port: u16) -> Client {
        let ip = ip.to_canonical();
        let ip_header = ip.to_string().try_into().unwrap_or(HeaderValue::from_static(""));
        Client {
            ip,
            https,
            port,
            authority: None,
            ip_header,
            chain_header: None,
            port_header: port.into(),
        }
    }

    pub fn scheme(&self) -> &'static str {
        if self.https { "https" } else { "http" }
    }

    /// The client that a trusted proxy states in the headers of a request.
    pub fn forwarded(peer: &Peer, config: &Config, request: &HeaderMap) -> Option<Box<Client>> {
        let direct = &peer.client;
        let name = config
            .client_header
            .as_ref()
            .filter(|_| is_in(&config.trusted, direct.ip))?;
        let values = Vec::from_iter(request.get_all(name).iter().map(HeaderValue::as_bytes)).join(&b", "[..]);
        let chain = String::from_utf8_lossy(&values);
        let mut ip = direct.ip;
        // Each proxy appends its own client, so an entry counts only if a trusted one has written it.
        for entry in chain.rsplit(',').map(str::trim).filter(|_| !peer.has_proxy_header) {
            match entry
                .parse()
                .or_else(|_| entry.parse::<SocketAddr>().map(|address| address.ip()))
            {
                Ok(earlier) if is_in(&config.trusted, ip) => ip = earlier.to_canonical(),
                _ => break,
            }
        }
        let stated = |name| {
            headers::items(request, HeaderName::from_static(name), b',')
                .next()
                .filter(|_| config.forwarded_headers)
        };
        let https = stated("x-forwarded-proto").map_or(direct.https, |scheme| {
            scheme.eq_ignore_ascii_case("https") || scheme == "wss"
        });
        let port = stated("x-forwarded-port").and_then(|port| port.parse().ok());
        let mut client = Client::new(ip, https, port.unwrap_or(direct.port));
        client.authority = stated("x-forwarded-host")
            .and_then(|host| host.parse().ok())
            .filter(headers::is_host);
        if config.full_forwarded_for && !chain.is_empty() {
            client.chain_header = format!("{chain}, {}", direct.ip).try_into().ok();
        }
        Some(Box::new(client))
    }
}
