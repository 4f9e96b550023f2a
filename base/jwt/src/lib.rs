//! Signed JSON Web Tokens (RFC 7515, 7518, 7519), and their public keys as JSON (RFC 7517).
//!
//! It checks signatures, and knows the meaning of no claim.
//!
//! Invariant: the caller's key decides which algorithms are possible, never the token alone.

pub mod jwk;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use keelson_pki::{Hash, KeyType, PrivateKey, PublicKey, Scheme};
use ring::hmac;
use serde_json::Value;

/// Providers put hundreds of groups into one token.
const TOKEN_BYTES_MAX: usize = 256 << 10;

/// A way to sign a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Algorithm {
    /// With a shared secret.
    Hmac(Hash),
    /// With a private key.
    Signature(Scheme),
}

const ALGORITHMS: [(&str, Algorithm); 13] = [
    ("HS256", Algorithm::Hmac(Hash::Sha256)),
    ("HS384", Algorithm::Hmac(Hash::Sha384)),
    ("HS512", Algorithm::Hmac(Hash::Sha512)),
    ("RS256", Algorithm::Signature(Scheme::RsaPkcs1(Hash::Sha256))),
    ("RS384", Algorithm::Signature(Scheme::RsaPkcs1(Hash::Sha384))),
    ("RS512", Algorithm::Signature(Scheme::RsaPkcs1(Hash::Sha512))),
    ("PS256", Algorithm::Signature(Scheme::RsaPss(Hash::Sha256))),
    ("PS384", Algorithm::Signature(Scheme::RsaPss(Hash::Sha384))),
    ("PS512", Algorithm::Signature(Scheme::RsaPss(Hash::Sha512))),
    ("ES256", Algorithm::Signature(Scheme::Ecdsa(Hash::Sha256))),
    ("ES384", Algorithm::Signature(Scheme::Ecdsa(Hash::Sha384))),
    ("ES512", Algorithm::Signature(Scheme::Ecdsa(Hash::Sha512))),
    ("EdDSA", Algorithm::Signature(Scheme::Ed25519)),
];

impl Algorithm {
    /// By its name in a header.
    pub fn from_name(name: &str) -> Option<Algorithm> {
        ALGORITHMS
            .iter()
            .find(|(known, _)| *known == name)
            .map(|(_, algorithm)| *algorithm)
    }

    /// The usual one for such a key.
    pub fn for_key(key: &PublicKey) -> Algorithm {
        Algorithm::Signature(key.key_type.scheme())
    }

    /// Its name in a header.
    pub fn name(self) -> &'static str {
        ALGORITHMS
            .iter()
            .find(|(_, known)| *known == self)
            .map_or("", |(name, _)| name)
    }

    /// Whether `key` is of the type and curve that it needs.
    pub fn suits(self, key: &PublicKey) -> bool {
        match self {
            Algorithm::Signature(Scheme::RsaPkcs1(_) | Scheme::RsaPss(_)) => key.key_type == KeyType::Rsa,
            _ => self == Algorithm::for_key(key),
        }
    }
}

/// What signs a token.
#[derive(Clone, Copy)]
pub enum Signer<'a> {
    Secret(Hash, &'a [u8]),
    Key(Scheme, &'a PrivateKey),
}

fn hmac_key(hash: Hash, secret: &[u8]) -> hmac::Key {
    let algorithm = match hash {
        Hash::Sha384 => hmac::HMAC_SHA384,
        Hash::Sha512 => hmac::HMAC_SHA512,
        Hash::Sha1 | Hash::Sha256 => hmac::HMAC_SHA256,
    };
    hmac::Key::new(algorithm, secret)
}

impl Signer<'_> {
    /// A token. Its header has `alg` and one more field.
    pub fn sign(self, field: (&str, &str), payload: &[u8]) -> Result<String, String> {
        let algorithm = match self {
            Signer::Secret(hash, _) => Algorithm::Hmac(hash),
            Signer::Key(scheme, _) => Algorithm::Signature(scheme),
        };
        let header = Value::from_iter([("alg", algorithm.name()), field]).to_string();
        let message = format!("{}.{}", BASE64.encode(header), BASE64.encode(payload));
        let signature = match self {
            Signer::Secret(hash, secret) => hmac::sign(&hmac_key(hash, secret), message.as_bytes())
                .as_ref()
                .to_vec(),
            Signer::Key(scheme, key) => {
                let signature = key.sign(scheme, message.as_bytes())?;
                match key.public().key_type.curve_bytes() {
                    Some(length) => side_by_side(&signature, length).map_err(|error| error.to_string())?,
                    None => signature,
                }
            }
        };
        Ok(format!("{message}.{}", BASE64.encode(signature)))
    }
}

/// An HS256 signature that leaves out its content (RFC 7515, appendix F). Others compare these as text.
pub fn detached(secret: &[u8], key_id: &str, content: &[u8]) -> Result<String, String> {
    let token = Signer::Secret(Hash::Sha256, secret).sign(("kid", key_id), content)?;
    Ok(token.replacen(&format!(".{}.", BASE64.encode(content)), "..", 1))
}

/// A token has the two numbers of an ECDSA signature side by side, not in DER.
fn side_by_side(der: &[u8], length: usize) -> yasna::ASN1Result<Vec<u8>> {
    let mut both = Vec::new();
    yasna::parse_der(der, |reader| {
        reader.read_sequence_of(|number| {
            let padded = [vec![0; length], number.read_bigint_bytes()?.0].concat();
            both.extend(&padded[padded.len() - length..]);
            Ok(())
        })
    })?;
    Ok(both)
}

/// A parsed token. Its claims prove nothing until a key has verified it.
pub struct Jwt<'a> {
    header: Value,
    pub claims: Value,
    message: &'a [u8],
    signature: Vec<u8>,
}

impl<'a> Jwt<'a> {
    /// `None` unless it has the compact form, with an object of claims.
    pub fn parse(token: &'a str) -> Option<Self> {
        let (message, signature) = token.rsplit_once('.').filter(|_| token.len() <= TOKEN_BYTES_MAX)?;
        let (header, claims) = message.split_once('.')?;
        let object = |part| {
            serde_json::from_slice(&BASE64.decode(part).ok()?)
                .ok()
                .filter(Value::is_object)
        };
        Some(Jwt {
            // A verifier must refuse critical extensions that it does not know, and we know none.
            header: object(header).filter(|header| header["crit"].is_null())?,
            claims: object(claims)?,
            message: message.as_bytes(),
            signature: BASE64.decode(signature).ok()?,
        })
    }

    /// The name of the algorithm that it claims.
    pub fn algorithm(&self) -> &str {
        self.header["alg"].as_str().unwrap_or_default()
    }

    /// Whether one of `keys` has signed it. If it names a key, only that one counts.
    pub fn is_signed_by_any(&self, keys: &[jwk::Key]) -> bool {
        let id = self.header["kid"].as_str().unwrap_or_default();
        keys.iter()
            .any(|key| (id.is_empty() || key.id == id) && self.is_signed_by(&key.public))
    }

    /// Whether `key` has signed it.
    pub fn is_signed_by(&self, key: &PublicKey) -> bool {
        let Some(Algorithm::Signature(scheme)) = Algorithm::from_name(self.algorithm()).filter(|a| a.suits(key)) else {
            return false;
        };
        let Some(length) = key.key_type.curve_bytes() else {
            return key.verifies(scheme, self.message, &self.signature);
        };
        let numbers = self.signature.chunks(length);
        let der = || {
            yasna::construct_der(|w| w.write_sequence(|w| numbers.for_each(|n| w.next().write_bigint_bytes(n, true))))
        };
        self.signature.len() == 2 * length && key.verifies(scheme, self.message, &der())
    }

    /// Whether the holder of `secret` has signed it.
    pub fn is_signed_with(&self, hash: Hash, secret: &[u8]) -> bool {
        self.algorithm() == Algorithm::Hmac(hash).name()
            && hmac::verify(&hmac_key(hash, secret), self.message, &self.signature).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Half of all signatures have a number that DER pads, and one in 128 has a number that it shortens.
    #[test]
    fn ecdsa_signatures_of_any_length_verify() {
        let key = PrivateKey::generate().unwrap();
        let keys = [jwk::Key::from_json(&jwk::Key::new(key.public().clone()).to_json().unwrap()).unwrap()];
        for _ in 0..600 {
            let token = Signer::Key(KeyType::P256.scheme(), &key)
                .sign(("kid", &keys[0].id), b"{}")
                .unwrap();
            assert!(Jwt::parse(&token).unwrap().is_signed_by_any(&keys));
        }
        let forged = Signer::Secret(Hash::Sha256, &key.public().to_der())
            .sign(("typ", "JWT"), b"{}")
            .unwrap();
        assert!(!Jwt::parse(&forged).unwrap().is_signed_by_any(&keys));
    }
}
