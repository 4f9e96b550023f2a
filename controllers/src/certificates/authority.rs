//! A certificate authority, and how long its certificates are valid.
use super::der;
use super::request::Request;
use crate::SigningFiles;
use crate::common::private_key::PrivateKey;
use k8s_openapi::jiff::Timestamp;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::time::Duration;
use x509_parser::prelude::{FromDer, ParsedExtension, X509Certificate};

/// Allows for verifiers whose clock is behind.
const BACKDATE: Duration = Duration::from_secs(5 * 60);
/// The backdating does not count against a lifetime shorter than this.
const SHORT_LIFETIME: Duration = Duration::from_secs(8 * 3600);

/// A CA certificate with its key.
pub struct Authority {
    pub key: PrivateKey,
    /// In DER.
    pub subject: Vec<u8>,
    pub key_id: Option<Vec<u8>>,
    pub not_after: Timestamp,
}

impl Authority {
    /// Reads both files and checks that they belong together.
    pub fn read(files: &SigningFiles) -> Result<Self, String> {
        let failed = |why: &dyn std::fmt::Display| format!("read CA certificate {}: {why}", files.cert.display());
        let all: Vec<_> = CertificateDer::pem_file_iter(&files.cert)
            .and_then(Iterator::collect)
            .map_err(|e| failed(&e))?;
        let [der] = all.as_slice() else {
            return Err(failed(&format!("expected 1 certificate, found {}", all.len())));
        };
        let (_, cert) = X509Certificate::from_der(der).map_err(|e| failed(&e))?;
        let key = PrivateKey::read(&files.key)?;
        if cert.public_key().raw != key.public {
            return Err(failed(&format!("it does not match the key {}", files.key.display())));
        }
        let key_id = cert.extensions().iter().find_map(|e| match e.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0.to_vec()),
            _ => None,
        });
        Ok(Authority {
            key,
            key_id,
            subject: cert.subject().as_raw().to_vec(),
            not_after: Timestamp::from_second(cert.validity().not_after.timestamp()).unwrap_or(Timestamp::MAX),
        })
    }

    /// A certificate in PEM. It does not outlive the authority.
    pub fn issue(&self, request: &Request, lifetime: Duration, now: Timestamp) -> Result<String, String> {
        if now >= self.not_after {
            return Err(format!("the signer has expired: NotAfter={}", self.not_after));
        }
        let not_before = now.checked_sub(BACKDATE).unwrap_or(now);
        let start = if lifetime < SHORT_LIFETIME { now } else { not_before };
        let not_after = start
            .checked_add(lifetime)
            .unwrap_or(Timestamp::MAX)
            .min(self.not_after);
        let der = der::certificate(self, request, rand::random(), [not_before, not_after])?;
        let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
        Ok(pem::encode_config(&pem::Pem::new("CERTIFICATE", der), config))
    }
}
