//! The certificate that a server or client shows, and the key that signs its handshakes.

use super::handshake::SCHEMES;
use keelson_pki::{Certificate, KeyPair, KeyType, Scheme};
use keelson_stdx::Watched;
use rustls::sign::{CertifiedKey, Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};
use std::path::Path;
use std::sync::Arc;

/// A [`KeyPair`] that is ready for handshakes. Clones share it.
#[derive(Clone, Debug)]
pub struct Identity {
    pair: Arc<KeyPair>,
    certified: Arc<CertifiedKey>,
}

impl From<KeyPair> for Identity {
    fn from(pair: KeyPair) -> Self {
        let pair = Arc::new(pair);
        let chain = std::iter::once(&pair.certificate.der).chain(&pair.intermediates);
        let certified = CertifiedKey::new(
            chain.map(|der| der.clone().into()).collect(),
            Arc::new(Key(pair.clone())),
        );
        Identity {
            pair,
            certified: Arc::new(certified),
        }
    }
}

impl Identity {
    /// Its own certificate.
    pub fn certificate(&self) -> &Certificate {
        &self.pair.certificate
    }
}

/// Where each handshake gets its [`Identity`].
#[derive(Clone, Debug)]
pub enum IdentitySource {
    Fixed(Identity),
    Files(Arc<Watched<Identity>>),
}

impl From<KeyPair> for IdentitySource {
    fn from(pair: KeyPair) -> Self {
        IdentitySource::Fixed(pair.into())
    }
}

impl IdentitySource {
    /// Follows two files, which may be the same. While they do not match, the last good pair stays in use.
    pub fn watch(certificate: &Path, key: &Path) -> Result<IdentitySource, String> {
        let names = format!("(cert: {}, key: {})", certificate.display(), key.display());
        let parse = move |files: &[Vec<u8>]| match KeyPair::from_pem(&files[0], &files[1]) {
            Ok(pair) => Ok(pair.into()),
            Err(error) => Err(format!("{error} {names}")),
        };
        Watched::open(vec![certificate.into(), key.into()], parse).map(|files| IdentitySource::Files(files.into()))
    }

    fn latest(&self) -> Arc<CertifiedKey> {
        match self {
            IdentitySource::Fixed(identity) => identity.certified.clone(),
            IdentitySource::Files(files) => files.latest().certified.clone(),
        }
    }
}

impl rustls::server::ResolvesServerCert for IdentitySource {
    fn resolve(&self, _: rustls::server::ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.latest())
    }
}

impl rustls::client::ResolvesClientCert for IdentitySource {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.latest())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

#[derive(Debug)]
struct Key(Arc<KeyPair>);

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let usable = SCHEMES
            .iter()
            .find(|(name, scheme)| offered.contains(name) && self.0.key.signs_by(*scheme));
        usable.map(|(name, scheme)| Box::new(Chosen(self.0.clone(), *name, *scheme)) as _)
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self.0.key.public().key_type {
            KeyType::Rsa => SignatureAlgorithm::RSA,
            KeyType::Ed25519 => SignatureAlgorithm::ED25519,
            KeyType::P256 | KeyType::P384 | KeyType::P521 => SignatureAlgorithm::ECDSA,
        }
    }
}

#[derive(Debug)]
struct Chosen(Arc<KeyPair>, SignatureScheme, Scheme);

impl Signer for Chosen {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        self.0.key.sign(self.2, message).map_err(Error::General)
    }

    fn scheme(&self) -> SignatureScheme {
        self.1
    }
}
