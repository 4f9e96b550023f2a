//! The key of tokens, from the files that etcd's options name. Errors have etcd's wording.

use keelson_jwt::{Algorithm, Jwt, Signer};
use keelson_pki::{Certificate, Hash, PrivateKey, PublicKey, Scheme, pem};

const MISSING: &str = "auth: missing key data";

pub enum Key {
    Secret(Hash, Vec<u8>),
    /// Without the private half it only verifies.
    Pair(Scheme, Option<PrivateKey>, PublicKey),
}

/// The first block that holds a key, whatever its label is. `None` for an empty file.
fn first_block(file: &[u8]) -> Result<Option<Vec<u8>>, String> {
    match pem::blocks(file)
        .into_iter()
        .find(|block| block.label != "EC PARAMETERS")
    {
        None if !file.is_empty() => Err("invalid key: Key must be a PEM encoded PKCS1 or PKCS8 key".into()),
        block => Ok(block.map(|block| block.der)),
    }
}

impl Key {
    /// From the contents of the files. An empty one is absent.
    pub fn new(algorithm: Algorithm, private: &[u8], public: &[u8]) -> Result<Key, String> {
        let (scheme, family) = match algorithm {
            Algorithm::Hmac(_) if private.is_empty() => return Err(MISSING.into()),
            Algorithm::Hmac(hash) => return Ok(Key::Secret(hash, private.to_vec())),
            Algorithm::Signature(scheme @ Scheme::Ed25519) => (scheme, "Ed25519"),
            Algorithm::Signature(scheme @ Scheme::Ecdsa(_)) => (scheme, "ECDSA"),
            Algorithm::Signature(scheme) => (scheme, "RSA"),
        };
        let wrong = |half| format!("key is not a valid {family} {half} key");
        let read_private = |der: Vec<u8>| PrivateKey::from_der(&der).filter(|key| algorithm.suits(key.public()));
        let private = first_block(private)?
            .map(|der| read_private(der).ok_or_else(|| wrong("private")))
            .transpose()?;
        let read_public = |der: Vec<u8>| {
            let key = Certificate::from_der(&der).map_or_else(|_| PublicKey::from_der(&der), |c| c.public_key);
            key.filter(|key| algorithm.suits(key)).ok_or_else(|| wrong("public"))
        };
        match (
            private.as_ref().map(|key| key.public().clone()),
            first_block(public)?.map(read_public).transpose()?,
        ) {
            (Some(own), Some(given)) if own != given => Err("auth: public and private keys don't match".into()),
            (own, given) => Ok(Key::Pair(scheme, private, own.or(given).ok_or(MISSING)?)),
        }
    }

    pub fn signer(&self) -> Result<Signer<'_>, String> {
        match self {
            Key::Secret(hash, secret) => Ok(Signer::Secret(*hash, secret)),
            Key::Pair(scheme, Some(private), _) => Ok(Signer::Key(*scheme, private)),
            Key::Pair(_, None, _) => Err("auth: token signing attempted with verify-only key".into()),
        }
    }

    /// The algorithm is ours to choose, not the token's.
    pub fn has_signed(&self, jwt: &Jwt<'_>) -> bool {
        match self {
            Key::Secret(hash, secret) => jwt.is_signed_with(*hash, secret),
            Key::Pair(scheme, _, public) => {
                jwt.algorithm() == Algorithm::Signature(*scheme).name() && jwt.is_signed_by(public)
            }
        }
    }
}
