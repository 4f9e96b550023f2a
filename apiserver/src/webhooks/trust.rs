//! Verifies a webhook's certificate against its `caBundle`.
use crate::streaming::tls::{self, SYSTEM_ROOTS};
use base64::Engine;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::server::ParsedCertificate;
use rustls::{DigitallySignedStruct, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::path::Path;
use std::sync::Arc;

/// The usual verification, which also accepts a certificate that is itself in the bundle, as Go does.
/// Many webhooks serve the self-signed authority that `openssl req -x509` creates.
#[derive(Debug)]
pub(super) struct Trust {
    bundle: Vec<CertificateDer<'static>>,
    chains: Arc<WebPkiServerVerifier>,
}

impl Trust {
    /// `bundle` is PEM in base64. An empty one stands for the system's authorities.
    pub fn new(bundle: &str) -> Result<Arc<Self>, String> {
        let failed = |e: &dyn std::fmt::Display| format!("unable to load root certificates: {e}");
        let (pem, path) = match bundle {
            "" => (std::fs::read(SYSTEM_ROOTS).map_err(|e| failed(&e))?, SYSTEM_ROOTS),
            _ => (
                base64::engine::general_purpose::STANDARD
                    .decode(bundle)
                    .map_err(|e| failed(&e))?,
                "caBundle",
            ),
        };
        let roots = tls::roots(&pem, Path::new(path)).map_err(|e| failed(&e))?;
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        Ok(Arc::new(Trust {
            bundle: tls::certificates(&pem, Path::new(path)).map_err(|e| failed(&e))?,
            chains: WebPkiServerVerifier::builder_with_provider(roots.into(), provider)
                .build()
                .map_err(|e| failed(&e))?,
        }))
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let is_current = || x509_parser::parse_x509_certificate(leaf).is_ok_and(|(_, c)| c.validity().is_valid());
        if self.bundle.iter().any(|trusted| trusted == leaf) && is_current() {
            verify_server_name(&ParsedCertificate::try_from(leaf)?, name)?;
            return Ok(ServerCertVerified::assertion());
        }
        self.chains.verify_server_cert(leaf, intermediates, name, ocsp, now)
    }
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, cert, signature)
    }
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, cert, signature)
    }
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}
