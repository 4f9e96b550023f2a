//! TLS with clients and with backends.

use super::{BoxError, Proxy, Stream};
use crate::secrets::key_pair;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{self, WebPkiSupportedAlgorithms, ring};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, DigitallySignedStruct, Error, ServerConfig, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use tokio::net::TcpStream;

/// What handshakes share. It is created at the first one.
#[derive(Default)]
pub struct Acceptor {
    config: OnceLock<Result<ServerConfig, Error>>,
    self_signed: OnceLock<Option<Arc<CertifiedKey>>>,
}

#[derive(Debug)]
struct Chosen(Option<Arc<CertifiedKey>>);

impl ResolvesServerCert for Chosen {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.clone()
    }
}

/// Shakes hands with a client, with the certificate for the name that it asks for.
pub(super) async fn accept(proxy: &Proxy, local: SocketAddr, stream: TcpStream) -> Result<Box<dyn Stream>, BoxError> {
    let handshake = tokio_rustls::LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream).await?;
    let certificate = certificate(proxy, local, handshake.client_hello().server_name().unwrap_or_default());
    let mut config = proxy.tls.config.get_or_init(server_config).clone()?;
    config.cert_resolver = Arc::new(Chosen(
        certificate.or_else(|| proxy.tls.self_signed.get_or_init(self_signed).clone()),
    ));
    Ok(Box::new(handshake.into_stream(Arc::new(config)).await?))
}

/// Among the certificates configured for `name`, the first that is issued for it, else the first.
fn certificate(proxy: &Proxy, local: SocketAddr, name: &str) -> Option<Arc<CertifiedKey>> {
    let table = proxy.table.load();
    let keys = table
        .site(local)?
        .certificates
        .matching(name)
        .flat_map(|(_, keys)| keys);
    let mut candidates = keys.filter_map(|key| proxy.secrets.certificate(key)).peekable();
    let first = candidates.peek().cloned();
    let Ok(name) = ServerName::try_from(name) else {
        return first;
    };
    let verify = |pair: &CertifiedKey| rustls::client::verify_server_name(&pair.end_entity_cert()?.try_into()?, &name);
    candidates.find(|pair| verify(pair).is_ok()).or(first)
}

fn server_config() -> Result<ServerConfig, Error> {
    let mut config = ServerConfig::builder_with_provider(ring::default_provider().into())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(Chosen(None)));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), b"http/1.0".to_vec()];
    Ok(config)
}

fn self_signed() -> Option<Arc<CertifiedKey>> {
    let made = rcgen::generate_simple_self_signed(["ingress.local".to_owned()])
        .inspect_err(|error| tracing::warn!(%error, "cannot create the default certificate of the ingress"))
        .ok()?;
    key_pair(made.cert.pem().as_bytes(), made.signing_key.serialize_pem().as_bytes())
}

/// Shakes hands with a backend. As in ingress-nginx, its certificate is not verified: no route names an authority.
pub(super) async fn connect(stream: TcpStream, http2: bool) -> Result<Box<dyn Stream>, BoxError> {
    let provider = ring::default_provider();
    let verifier = AnyCertificate(provider.signature_verification_algorithms);
    let mut config = ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    config.resumption = rustls::client::Resumption::disabled();
    config.alpn_protocols.extend(http2.then(|| b"h2".to_vec()));
    let name = ServerName::from(stream.peer_addr()?.ip());
    Ok(Box::new(
        tokio_rustls::TlsConnector::from(Arc::new(config))
            .connect(name, stream)
            .await?,
    ))
}

#[derive(Debug)]
struct AnyCertificate(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer,
        _: &[CertificateDer],
        _: &ServerName,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.0)
    }
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.0)
    }
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
