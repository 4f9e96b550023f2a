//! TLS with clients and with backends.

use super::{BoxError, Proxy, Stream};
use keelson_net::client::{Alpn, Route};
use keelson_net::tls::{self, Clients, Identity, IdentitySource, Policy, ServerConfig};
use keelson_pki::KeyPair;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use tokio::net::TcpStream;

/// What handshakes share.
pub struct Acceptor {
    pub policy: Policy,
    /// With a self-signed certificate. It is created at the first handshake.
    pub fallback: OnceLock<Result<Arc<ServerConfig>, String>>,
}

/// Shakes hands with a client, with the certificate for the name that it asks for.
pub(super) async fn accept(proxy: &Proxy, local: SocketAddr, stream: TcpStream) -> Result<Box<dyn Stream>, BoxError> {
    let create = || {
        Ok(tls::server_config(
            &proxy.tls.policy,
            KeyPair::self_signed(&["ingress.local"])?.into(),
            Clients::Ignore,
        ))
    };
    let choose = |name: &str| {
        // The copy shares the cache of sessions.
        let mut config = Arc::unwrap_or_clone(
            proxy
                .tls
                .fallback
                .get_or_init(create)
                .clone()
                .map_err(io::Error::other)?,
        );
        config.alpn_protocols.push(b"http/1.0".to_vec());
        if let Some(identity) = certificate(proxy, local, name) {
            config.cert_resolver = Arc::new(IdentitySource::Fixed(identity));
        }
        Ok(Arc::new(config))
    };
    Ok(Box::new(tls::accept(stream, choose).await?))
}

/// Among the certificates configured for `name`, the first that is issued for it, else the first.
fn certificate(proxy: &Proxy, local: SocketAddr, name: &str) -> Option<Identity> {
    let table = proxy.table.load();
    let keys = table
        .site(local)?
        .certificates
        .matching(name)
        .flat_map(|(_, keys)| keys);
    let mut candidates = keys.filter_map(|key| proxy.secrets.certificate(key)).peekable();
    let first = candidates.peek().cloned();
    candidates
        .find(|identity| identity.certificate().verify_host(name).is_ok())
        .or(first)
}

/// Shakes hands with a backend. As in ingress-nginx, its certificate is not verified: no route names an authority.
pub(super) async fn connect(stream: TcpStream, http2: bool) -> Result<Box<dyn Stream>, BoxError> {
    let (address, config) = (
        stream.peer_addr()?,
        tls::client_config(&Policy::default(), None, tls::trust_anyone()),
    );
    let route = Route::new(&address.ip().to_string(), address.port(), Some(config));
    let (stream, _) = route
        .secure(Box::new(stream), if http2 { Alpn::Http2 } else { Alpn::Http1 })
        .await?;
    Ok(Box::new(stream))
}
