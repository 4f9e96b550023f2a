//! Checks the other side during a handshake: its chain, and its signature.

use super::Check;
use super::errors::bad_certificate;
use keelson_pki::{Certificate, Hash, Roots, Scheme, VerifyError};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::sync::Arc;

/// The best first.
pub const SCHEMES: [(SignatureScheme, Scheme); 10] = [
    (SignatureScheme::ECDSA_NISTP256_SHA256, Scheme::Ecdsa(Hash::Sha256)),
    (SignatureScheme::ECDSA_NISTP384_SHA384, Scheme::Ecdsa(Hash::Sha384)),
    (SignatureScheme::ECDSA_NISTP521_SHA512, Scheme::Ecdsa(Hash::Sha512)),
    (SignatureScheme::ED25519, Scheme::Ed25519),
    (SignatureScheme::RSA_PSS_SHA256, Scheme::RsaPss(Hash::Sha256)),
    (SignatureScheme::RSA_PSS_SHA384, Scheme::RsaPss(Hash::Sha384)),
    (SignatureScheme::RSA_PSS_SHA512, Scheme::RsaPss(Hash::Sha512)),
    (SignatureScheme::RSA_PKCS1_SHA256, Scheme::RsaPkcs1(Hash::Sha256)),
    (SignatureScheme::RSA_PKCS1_SHA384, Scheme::RsaPkcs1(Hash::Sha384)),
    (SignatureScheme::RSA_PKCS1_SHA512, Scheme::RsaPkcs1(Hash::Sha512)),
];

pub struct Verifier {
    /// `None`: a certificate is optional, and any will do for now.
    check: Option<Check>,
    /// The authorities that a server names, so that a client can choose among its certificates.
    hints: Vec<DistinguishedName>,
}

impl Verifier {
    pub fn mandatory(check: Check) -> Arc<Verifier> {
        Arc::new(Verifier {
            check: Some(check),
            hints: Vec::new(),
        })
    }

    pub fn optional(authorities: &[&Roots]) -> Arc<Verifier> {
        let all = authorities.iter().flat_map(|roots| roots.certificates());
        Arc::new(Verifier {
            check: None,
            hints: all.map(|ca| ca.subject_der.clone().into()).collect(),
        })
    }

    fn check<'a>(&self, leaf: &CertificateDer<'a>, rest: &[CertificateDer<'a>], name: &str) -> Result<(), VerifyError> {
        self.check.as_ref().map_or(Ok(()), |check| {
            check(&[std::slice::from_ref(leaf), rest].concat(), name)
        })
    }
}

impl std::fmt::Debug for Verifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Verifier").finish_non_exhaustive()
    }
}

fn check_signature(
    message: &[u8],
    leaf: &[u8],
    signed: &DigitallySignedStruct,
    is_tls13: bool,
) -> Result<HandshakeSignatureValid, Error> {
    let key = Certificate::from_der(leaf).map_err(bad_certificate)?.public_key;
    let key =
        key.ok_or_else(|| bad_certificate("x509: the certificate has an unsupported type of public key".into()))?;
    // TLS 1.3 ties the hash to the curve, and has no PKCS #1.
    let is_allowed = |scheme: Scheme| match scheme {
        Scheme::RsaPkcs1(_) => !is_tls13,
        Scheme::Ecdsa(_) => !is_tls13 || key.key_type.scheme() == scheme,
        Scheme::RsaPss(_) | Scheme::Ed25519 => true,
    };
    match SCHEMES
        .iter()
        .find(|(name, scheme)| *name == signed.scheme && is_allowed(*scheme))
    {
        Some((_, scheme)) if key.verifies(*scheme, message, signed.signature()) => {
            Ok(HandshakeSignatureValid::assertion())
        }
        _ => Err(CertificateError::BadSignature.into()),
    }
}

/// The methods that both sides share.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            leaf: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            check_signature(message, leaf, signed, false)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            leaf: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            check_signature(message, leaf, signed, true)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            SCHEMES.map(|(name, _)| name).into()
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(leaf, rest, &name.to_str())
            .map_err(|error| bad_certificate(error.to_string()))?;
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!();
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.check.is_some()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        // The client gets the alert that a server in Go would send.
        match self.check(leaf, rest, "") {
            Ok(()) => Ok(ClientCertVerified::assertion()),
            Err(VerifyError::UnknownAuthority(_)) => Err(CertificateError::UnknownIssuer.into()),
            Err(VerifyError::Expired(_)) => Err(CertificateError::Expired.into()),
            Err(error) => Err(bad_certificate(error.to_string())),
        }
    }

    signature_methods!();
}
