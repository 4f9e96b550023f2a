//! A certificate authority, and how long its certificates are valid.
use super::request::Request;
use crate::SigningFiles;
use k8s_openapi::jiff::Timestamp;
use keelson_pki::KeyPair;
use std::time::Duration;

/// Allows for verifiers whose clock is behind.
const BACKDATE: Duration = Duration::from_secs(5 * 60);
/// The backdating does not count against a lifetime shorter than this.
const SHORT_LIFETIME: Duration = Duration::from_secs(8 * 3600);

/// A CA certificate with its key.
pub struct Authority(pub KeyPair);

impl Authority {
    /// Reads both files and checks that they belong together.
    pub fn read(files: &SigningFiles) -> Result<Self, String> {
        match KeyPair::read(&files.cert, &files.key)? {
            pair if pair.intermediates.is_empty() => Ok(Authority(pair)),
            pair => Err(format!(
                "{}: expected 1 certificate, found {}",
                files.cert.display(),
                pair.intermediates.len() + 1
            )),
        }
    }

    /// A certificate in PEM. It does not outlive the authority.
    pub fn issue(&self, request: &Request, lifetime: Duration, now: Timestamp) -> Result<String, String> {
        if now >= self.0.certificate.not_after {
            return Err(format!(
                "the signer has expired: NotAfter={}",
                self.0.certificate.not_after
            ));
        }
        let not_before = now.checked_sub(BACKDATE).unwrap_or(now);
        let start = if lifetime < SHORT_LIFETIME { now } else { not_before };
        let not_after = start
            .checked_add(lifetime)
            .unwrap_or(Timestamp::MAX)
            .min(self.0.certificate.not_after);
        let key = request.public_key.as_ref().ok_or("the request has no key")?;
        Ok(request.template([not_before, not_after]).sign(key, &self.0)?.to_pem())
    }
}
