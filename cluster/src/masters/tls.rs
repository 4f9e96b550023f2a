//! Mutual TLS of the datastore, for clients and between members.
//!
//! Only masters hold certificates of the datastore's CA, and members name each other by id in every message. A
//! member's certificate is therefore not tied to its address, which may change.

use crate::fail::{Context, Failure, Result};
use crate::pki::Pki;
use keelson_stdx::Watched;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, WebPkiServerVerifier};
use rustls::crypto::ring::default_provider;
use rustls::server::{ClientHello, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, ServerConfig, SignatureScheme};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use std::sync::Arc;

/// The name in every member's certificate.
pub const PEER_NAME: &str = "localhost";

/// A certificate that is read again when it was renewed.
#[derive(Debug)]
struct Renewed(Watched<Arc<CertifiedKey>>);

impl ResolvesServerCert for Renewed {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.latest()))
    }
}

impl ResolvesClientCert for Renewed {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.latest()))
    }
    fn has_certs(&self) -> bool {
        true
    }
}

/// Verifies as usual, but for [`PEER_NAME`].
#[derive(Debug)]
struct AnyMember(Arc<WebPkiServerVerifier>, ServerName<'static>);

impl ServerCertVerifier for AnyMember {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.0.verify_server_cert(leaf, chain, &self.1, ocsp, now)
    }
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, cert, signed)
    }
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, cert, signed)
    }
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

fn roots(keys: &Pki) -> Result<Arc<RootCertStore>> {
    let (ca, mut roots) = (keys.etcd_ca(), RootCertStore::empty());
    for c in CertificateDer::pem_file_iter(&ca).context(|| format!("read {}", ca.display()))? {
        let c = c.context(|| format!("parse {}", ca.display()))?;
        roots.add(c).context(|| format!("trust {}", ca.display()))?;
    }
    Ok(Arc::new(roots))
}

fn certificate(keys: &Pki) -> Result<Arc<Renewed>> {
    let pair = keys.pair("etcd-server");
    let name = pair.cert.display().to_string();
    let parse = move |contents: &[Vec<u8>]| {
        let failed = |e: &dyn std::fmt::Display| format!("use {name}: {e}");
        let [cert, key] = contents else {
            return Err(failed(&"a certificate and a key are needed"));
        };
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(cert).collect();
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|e| failed(&e))?;
        let made = CertifiedKey::from_der(chain.map_err(|e| failed(&e))?, key, &default_provider());
        made.map(Arc::new).map_err(|e| failed(&e))
    };
    let watched = Watched::open(vec![pair.cert, pair.key], parse);
    Ok(Arc::new(Renewed(watched.map_err(Failure::new)?)))
}

/// For the client port and the peer port.
pub fn server(keys: &Pki) -> Result<Arc<ServerConfig>> {
    let provider = Arc::new(default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(roots(keys)?, provider.clone()).build();
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .context(|| "choose TLS versions")?
        .with_client_cert_verifier(verifier.context(|| "set up client certificates")?)
        .with_cert_resolver(certificate(keys)?);
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

/// For calling other members.
pub fn client(keys: &Pki) -> Result<Arc<ClientConfig>> {
    let (provider, doing) = (Arc::new(default_provider()), || "set up TLS between masters");
    let verifier = WebPkiServerVerifier::builder_with_provider(roots(keys)?, provider.clone()).build();
    let verifier = AnyMember(
        verifier.context(doing)?,
        ServerName::try_from(PEER_NAME).context(doing)?,
    );
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .context(doing)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_cert_resolver(certificate(keys)?);
    Ok(Arc::new(config))
}
