//! TLS with clients and with backends.

use super::client_auth::Presented;
use super::pool::Link;
use super::{BoxError, Peer, Proxy, Stream};
use keelson_net::client::{Alpn, Route};
use keelson_net::tls::{self, Clients, Identity, IdentitySource, Policy, ServerConfig};
use keelson_pki::KeyPair;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use tokio::net::TcpStream;

/// If the names of the authorities take more of a handshake, a client is told none.
const AUTHORITY_NAMES_BYTES: usize = 16 << 10;

/// What handshakes share.
pub struct Acceptor {
    pub policy: Policy,
    /// A self-signed certificate and its configuration. They are created at the first handshake.
    pub fallback: OnceLock<Result<(Identity, Arc<ServerConfig>), String>>,
}

/// Shakes hands with a client, with the certificate for the name that it asks for.
pub(super) async fn accept(
    peer: &Peer,
    stream: Box<dyn Stream>,
    is_http: bool,
) -> Result<(Box<dyn Stream>, Option<Box<Presented>>), BoxError> {
    let (proxy, mut asked_for) = (&peer.proxy, None);
    let configure = |identity: &Identity, clients: Clients| {
        tls::server_config(&proxy.tls.policy, IdentitySource::Fixed(identity.clone()), clients)
    };
    let create = || {
        let identity = Identity::from(KeyPair::self_signed(&["ingress.local"])?);
        Ok((identity.clone(), configure(&identity, Clients::Ignore)))
    };
    let choose = |name: &str| {
        let (fallback, shared) = proxy
            .tls
            .fallback
            .get_or_init(create)
            .clone()
            .map_err(io::Error::other)?;
        let table = proxy.table.load();
        let authorities = table.site(peer.local).map(|site| site.client_authorities_for(name));
        let mut config = Arc::unwrap_or_clone(match authorities.filter(|all| is_http && !all.is_empty()) {
            // It has no sessions to resume, which could have begun without a certificate.
            Some(all) => {
                asked_for = Some(name.to_owned());
                let roots = Vec::from_iter(all.iter().map(|authorities| &authorities.roots));
                let names = roots.iter().flat_map(|roots| roots.certificates());
                if names.map(|root| root.subject_der.len() + 2).sum::<usize>() > AUTHORITY_NAMES_BYTES {
                    configure(&fallback, Clients::Request(&[&Default::default()]))
                } else {
                    configure(&fallback, Clients::Request(&roots))
                }
            }
            // The copy shares the cache of sessions.
            None => shared,
        });
        if is_http {
            config.alpn_protocols.push(b"http/1.0".to_vec());
        } else {
            config.alpn_protocols.clear();
        }
        if let Some(identity) = certificate(proxy, peer.local, name) {
            config.cert_resolver = Arc::new(IdentitySource::Fixed(identity));
        }
        Ok(Arc::new(config))
    };
    let stream = tls::accept(stream, choose).await?;
    let presented = asked_for.map(|server_name| {
        Box::new(Presented {
            server_name,
            chain: tls::client_chain(&stream),
            checked: Default::default(),
        })
    });
    Ok((Box::new(stream), presented))
}

/// Among the certificates configured for `name`, the first that is issued for it, else the first.
fn certificate(proxy: &Proxy, local: SocketAddr, name: &str) -> Option<Identity> {
    let table = proxy.table.load();
    let keys = table
        .site(local)?
        .certificates_for(name)
        .filter_map(|(_, certificate)| certificate.secret.as_ref());
    let mut candidates = keys.filter_map(|key| proxy.secrets.certificate(key)).peekable();
    let first = candidates.peek().cloned();
    candidates
        .find(|identity| identity.certificate().verify_host(name).is_ok())
        .or(first)
}

/// Shakes hands with a backend. As in ingress-nginx, its certificate is verified only if the route asks for that.
pub(super) async fn connect(stream: TcpStream, link: Link<'_>) -> Result<Box<dyn Stream>, BoxError> {
    let address = stream.peer_addr()?;
    let config = link.tls.map_or_else(
        || tls::client_config(&Policy::default(), None, tls::trust_anyone()),
        |tls| tls.config.clone(),
    );
    let name = link.tls.and_then(|tls| tls.server_name.as_deref()).or(link.name);
    let name = name.map_or_else(
        || address.ip().to_string(),
        |name| name.trim_matches(['[', ']', '.']).into(),
    );
    let alpn = if link.protocol.http2 { Alpn::Http2 } else { Alpn::Http1 };
    let (stream, _) = Route::new(&name, address.port(), Some(config))
        .secure(Box::new(stream), alpn)
        .await?;
    Ok(Box::new(stream))
}
