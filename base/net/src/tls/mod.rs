//! TLS for every server and client, by rustls, with the certificates and the verification of `keelson-pki`.
//!
//! Invariant: no other crate builds a rustls configuration.

mod errors;
mod handshake;
mod identity;
mod p521_exchange;
mod policy;

pub use errors::describe;
pub use identity::{Identity, IdentitySource};
pub use policy::{Policy, Version};
pub use rustls::pki_types::CertificateDer;
pub use rustls::{ClientConfig, ServerConfig};
pub use tokio_rustls::server::TlsStream;

use handshake::Verifier;
use keelson_pki::{Certificate, Purpose, Roots, VerifyError};
use keelson_stdx::Watched;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// How long a handshake may take.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long and how much a refused client may still send.
const LINGER: (Duration, u64) = (Duration::from_millis(500), 64 << 10);

/// Decides whether the other side's chain is good. A client's check also gets the name that it has called.
pub type Check = Arc<dyn Fn(&[CertificateDer<'_>], &str) -> Result<(), VerifyError> + Send + Sync>;

/// What a server does about the certificates of its clients.
pub enum Clients<'a> {
    Ignore,
    /// Asks for one of these authorities, and takes any or none. The server calls [`verify`] for each request.
    Request(&'a [&'a Roots]),
    /// Ends the handshake unless the check passes.
    Require(Check),
}

/// Verifies a chain from a handshake at this moment, and returns its first certificate.
pub fn verify(roots: &Roots, chain: &[CertificateDer<'_>], purpose: Purpose) -> Result<Certificate, VerifyError> {
    roots.verify(
        &Vec::from_iter(chain.iter().map(AsRef::as_ref)),
        purpose,
        jiff::Timestamp::now(),
    )
}

/// A sentence for the log about a client's chain that [`verify`] has refused.
pub fn describe_rejection(chain: &[CertificateDer<'_>], error: &VerifyError) -> String {
    let subject = chain
        .first()
        .and_then(|der| Certificate::from_der(der).ok())
        .map(|leaf| leaf.subject)
        .unwrap_or_default();
    format!(
        "verifying the certificate of {:?} failed: {error}",
        subject.common_name()
    )
}

/// The usual check of a server: its chain leads to `roots`, and it has the name that was called.
pub fn trust(roots: Arc<Roots>) -> Check {
    Arc::new(move |chain, name| verify(&roots, chain, Purpose::SERVER)?.verify_host(name))
}

/// Like [`trust`], with the machine's authorities. They are read at the first handshake.
pub fn trust_system() -> Check {
    Arc::new(|chain, name| trust(Roots::system())(chain, name))
}

/// Like [`trust`], with the roots that a file has at each handshake.
pub fn trust_file(path: &Path) -> Result<Check, String> {
    let roots = watch_roots(path)?;
    Ok(Arc::new(move |chain, name| trust(roots.latest())(chain, name)))
}

/// Follows a file of trusted certificates.
pub fn watch_roots(path: &Path) -> Result<Watched<Roots>, String> {
    let name = path.display().to_string();
    Watched::open(vec![path.into()], move |files| {
        Roots::from_pem(&files[0]).map_err(|error| format!("{name}: {error}"))
    })
}

/// Takes any certificate. Its key must still sign the handshake.
pub fn trust_anyone() -> Check {
    Arc::new(|_, _| Ok(()))
}

/// For a server of HTTP/2 and HTTP/1.1.
pub fn server_config(policy: &Policy, identity: IdentitySource, clients: Clients<'_>) -> Arc<ServerConfig> {
    let (builder, is_required) = (policy.server_builder(), matches!(clients, Clients::Require(_)));
    let builder = match clients {
        Clients::Ignore | Clients::Request([]) => builder.with_no_client_auth(),
        Clients::Request(authorities) => builder.with_client_cert_verifier(Verifier::optional(authorities)),
        Clients::Require(check) => builder.with_client_cert_verifier(Verifier::mandatory(check)),
    };
    let mut config = builder.with_cert_resolver(Arc::new(identity));
    if is_required {
        // A resumed session would skip the check.
        config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Arc::new(config)
}

/// For a client. As in Go it resumes no session, so each connection sees the files as they are.
pub fn client_config(policy: &Policy, identity: Option<IdentitySource>, check: Check) -> Arc<ClientConfig> {
    let builder = policy
        .client_builder()
        .dangerous()
        .with_custom_certificate_verifier(Verifier::mandatory(check));
    let mut config = match identity {
        Some(identity) => builder.with_client_cert_resolver(Arc::new(identity)),
        None => builder.with_no_client_auth(),
    };
    config.resumption = rustls::client::Resumption::disabled();
    Arc::new(config)
}

/// A server's handshake. `choose` gets the name that the client asks for, which may be empty.
pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    choose: impl FnOnce(&str) -> io::Result<Arc<ServerConfig>>,
) -> io::Result<TlsStream<S>> {
    let handshake = async {
        let start = tokio_rustls::LazyConfigAcceptor::new(Default::default(), stream).await?;
        let config = choose(start.client_hello().server_name().unwrap_or_default())?;
        io::Result::Ok(start.into_stream(config).into_fallible().await)
    };
    let outcome = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await;
    match outcome.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "TLS handshake timed out"))?? {
        Ok(stream) => Ok(stream),
        Err((error, stream)) => {
            let _ = tokio::time::timeout(LINGER.0, linger(stream)).await;
            Err(error)
        }
    }
}

/// A client of TLS 1.3 writes before it reads the alert. On a closed socket it would see a broken pipe, not the reason.
async fn linger(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<u64> {
    stream.shutdown().await?;
    tokio::io::copy(&mut stream.take(LINGER.1), &mut tokio::io::sink()).await
}

/// The certificates that a client has shown, its own first.
pub fn client_chain<S>(stream: &TlsStream<S>) -> Vec<CertificateDer<'static>> {
    stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_refused_client_may_write_until_it_has_read_the_alert() {
        let no_certificate = Arc::new(rustls::server::ResolvesServerCertUsingSni::new());
        let server = Policy::default().server_builder().with_no_client_auth();
        let server = Arc::new(server.with_cert_resolver(no_certificate));
        let client = client_config(&Policy::default(), None, trust_anyone());
        let mut client = rustls::ClientConnection::new(client, "a".try_into().unwrap()).unwrap();
        let (mut hello, (mut near, far)) = (Vec::new(), tokio::io::duplex(1 << 16));
        client.write_tls(&mut hello).unwrap();
        let refusing = tokio::spawn(accept(far, |_| Ok(server)));
        near.write_all(&hello).await.unwrap();
        assert!(near.read_to_end(&mut Vec::new()).await.unwrap() > 0);
        near.write_all(b"request").await.unwrap();
        assert!(refusing.await.unwrap().is_err());
    }
}
