//! Connections that are relayed as bytes: those routed by their TLS server name, and upgraded ones.

use super::body::Exchange;
use super::upstream::Target;
use super::{BoxError, HEAD_BYTES_MAX, Peer, Stream, forward, tls};
use crate::routing::access::is_in;
use crate::routing::rule::{Rule, Timeouts};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use std::collections::HashSet;
use std::io::Cursor;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio_util::io::InspectReader;

/// How long a connection that is routed by its server name may be silent.
const SILENCE: Duration = Duration::from_secs(3600);

/// The header of a TLS record: its type, its version, and two bytes of length.
const RECORD_HEADER_BYTES: usize = 5;
/// The header of a client's first message, its version, and its 32 random bytes.
const HELLO_START_BYTES: usize = 38;

/// What the proxy reads of the first message of a TLS client.
pub(super) struct Hello {
    pub server_name: String,
    /// It covers the client's random bytes, so it identifies the connection on every hop.
    digest: [u8; 32],
}

/// The digests of the handshakes that this node is relaying.
///
/// The guard refuses the addresses that it knows to be the ingress. A connection can still come back through an outside
/// load balancer or a NAT, and is then recognized here.
#[derive(Default)]
pub(super) struct RelayedHandshakes(Mutex<HashSet<[u8; 32]>>);

/// Keeps one handshake in [`RelayedHandshakes`].
struct Relaying<'a> {
    all: &'a RelayedHandshakes,
    digest: [u8; 32],
}

impl RelayedHandshakes {
    /// Returns `None` if this handshake is being relayed already.
    fn begin(&self, hello: &Hello) -> Option<Relaying<'_>> {
        let is_new = self.0.lock().insert(hello.digest);
        is_new.then(|| Relaying {
            all: self,
            digest: hello.digest,
        })
    }
}

impl Drop for Relaying<'_> {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.digest);
    }
}

/// Returns a digest of the start of the message in `records`. It does not depend on how they are divided, nor on how
/// much has arrived after the message.
fn digest_of_hello(mut records: &[u8]) -> [u8; 32] {
    let mut start = Vec::with_capacity(HELLO_START_BYTES);
    while let Some(([.., high, low], rest)) = records.split_first_chunk::<RECORD_HEADER_BYTES>() {
        let length = usize::from(u16::from_be_bytes([*high, *low]));
        let (payload, later) = rest.split_at(length.min(rest.len()));
        start.extend(payload.iter().take(HELLO_START_BYTES - start.len()));
        records = later;
    }
    Sha256::digest(start).into()
}

/// Reads the start of a TLS handshake. The returned stream begins with the handshake again.
pub(super) async fn read_hello(mut stream: TcpStream) -> Result<(Hello, Box<dyn Stream>), BoxError> {
    let (mut parser, mut bytes, mut parsed) = (rustls::server::Acceptor::default(), Vec::with_capacity(2048), 0);
    loop {
        if parsed == bytes.len() && (parsed > HEAD_BYTES_MAX as usize || stream.read_buf(&mut bytes).await? == 0) {
            return Err("the TLS handshake is incomplete".into());
        }
        parsed += std::num::NonZero::new(parser.read_tls(&mut &bytes[parsed..])?)
            .ok_or("the TLS handshake has ended")?
            .get();
        if let Some(accepted) = parser.accept().map_err(|(error, _)| error)? {
            let hello = Hello {
                server_name: accepted.client_hello().server_name().unwrap_or_default().to_owned(),
                digest: digest_of_hello(&bytes),
            };
            let (reader, writer) = stream.into_split();
            return Ok((
                hello,
                Box::new(tokio::io::join(Cursor::new(bytes).chain(reader), writer)),
            ));
        }
    }
}

/// Relays a connection to a backend of `rule`, after a handshake of its own if the listener `terminates` TLS.
pub(super) async fn relay(
    peer: Peer,
    hello: &Hello,
    mut client: Box<dyn Stream>,
    rule: Arc<Rule>,
    terminates: bool,
) -> Result<(), BoxError> {
    let (peer, access) = (Arc::new(peer), &rule.filters.access);
    let (config, ip) = (peer.proxy.table.load().config.clone(), peer.client.ip);
    // Nothing but the address can be checked here.
    let needs_requests = access.basic_auth.is_some() || access.external_auth.is_some() || rule.host_guard.is_some();
    if access.closed || needs_requests || access.admits(ip) == Some(false) || is_in(&config.blocked, ip) {
        return Err("the route refuses this client".into());
    }
    let _relaying = peer.proxy.relayed.begin(hello).ok_or("the connection has come back")?;
    let refused = |status| format!("the connection is refused: {status}");
    let slot = access
        .limits
        .as_ref()
        .map_or(Ok(None), |limits| peer.proxy.limiter.admit(limits, ip, &config))
        .map_err(refused)?;
    let target = Target::new(forward::by_weight(&rule).map_err(refused)?);
    if terminates {
        client = tls::accept(&peer, client, false).await?.0;
    }
    let timeouts = Timeouts {
        read: SILENCE,
        ..rule.filters.timeouts
    };
    let exchange = Exchange::begin(&peer, &rule, timeouts, slot).map_err(refused)?;
    let backend = target
        .connect(&exchange)
        .await
        .ok_or("no endpoint takes the connection")?;
    backend.set_nodelay(true)?;
    let backend: Box<dyn Stream> = match target.link.tls {
        Some(_) if terminates => tls::connect(backend, target.link).await?,
        _ => Box::new(backend),
    };
    splice(client, backend, &exchange).await
}

/// Copies in both directions until both have ended, or are silent for the read timeout.
pub(super) async fn splice(
    client: Box<dyn Stream>,
    backend: Box<dyn Stream>,
    exchange: &Exchange,
) -> Result<(), BoxError> {
    let progress = |_: &[u8]| exchange.allow(exchange.timeouts.read);
    progress(&[]);
    let (mut client, mut backend) = (
        InspectReader::new(client, progress),
        InspectReader::new(backend, progress),
    );
    exchange
        .in_time(tokio::io::copy_bidirectional(&mut client, &mut backend))
        .await
        .ok_or("timed out")??;
    Ok(())
}
