//! The private keys that sign certificates and tokens.
use rustls::SignatureScheme;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::Signer;
use std::path::Path;

/// How a key signs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Algorithm {
    Rsa,
    P256,
    P384,
}

const SCHEMES: [(Algorithm, SignatureScheme); 3] = [
    (Algorithm::Rsa, SignatureScheme::RSA_PKCS1_SHA256),
    (Algorithm::P256, SignatureScheme::ECDSA_NISTP256_SHA256),
    (Algorithm::P384, SignatureScheme::ECDSA_NISTP384_SHA384),
];

/// An RSA or ECDSA key.
pub struct PrivateKey {
    pub algorithm: Algorithm,
    /// The SubjectPublicKeyInfo, in DER.
    pub public: Vec<u8>,
    signer: Box<dyn Signer>,
}

impl PrivateKey {
    /// Reads the first key of a PEM file: PKCS#8, PKCS#1 or SEC 1.
    pub fn read(path: &Path) -> Result<Self, String> {
        let failed = |why: &dyn std::fmt::Display| format!("read private key {}: {why}", path.display());
        let unsupported = || failed(&"expected RSA of 2048 to 4096 bits, or ECDSA on P-256 or P-384");
        let der = PrivateKeyDer::from_pem_file(path).map_err(|e| failed(&e))?;
        let key = rustls::crypto::ring::sign::any_supported_type(&der).map_err(|_| unsupported())?;
        let usable = SCHEMES.into_iter().find_map(|(algorithm, scheme)| {
            Some(PrivateKey {
                algorithm,
                signer: key.choose_scheme(&[scheme])?,
                public: key.public_key()?.to_vec(),
            })
        });
        usable.ok_or_else(unsupported)
    }

    /// The signature in X.509's form, which is DER for ECDSA.
    pub fn sign(&self, message: &[u8]) -> Result<Vec<u8>, String> {
        self.signer.sign(message).map_err(|e| format!("sign: {e}"))
    }
}
