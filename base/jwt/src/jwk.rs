//! Public keys as JSON Web Keys: RSA, and ECDSA on three curves.

use crate::{Algorithm, BASE64};
use base64::Engine;
use keelson_pki::{KeyType, PublicKey};
use serde_json::{Value, json};

const CURVES: [(&str, KeyType); 3] = [
    ("P-256", KeyType::P256),
    ("P-384", KeyType::P384),
    ("P-521", KeyType::P521),
];

/// A public key, and the name by which tokens refer to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    pub id: String,
    pub public: PublicKey,
}

impl Key {
    /// Names the key by the SHA-256 of its DER.
    pub fn new(public: PublicKey) -> Key {
        let id = BASE64.encode(ring::digest::digest(&ring::digest::SHA256, &public.to_der()));
        Key { id, public }
    }

    /// `None` for a key that is malformed, of another type, or not for signatures.
    pub fn from_json(jwk: &Value) -> Option<Key> {
        let number = |name: &str| BASE64.decode(jwk[name].as_str()?.trim_end_matches('=')).ok();
        let public = match jwk["kty"].as_str().filter(|_| jwk["use"] != "enc")? {
            "RSA" => PublicKey::from_rsa_components(&number("n")?, &number("e")?),
            "EC" => PublicKey {
                key_type: CURVES.iter().find(|(name, _)| jwk["crv"] == *name)?.1,
                bytes: [vec![4], number("x")?, number("y")?].concat(),
            },
            _ => return None,
        };
        Some(Key {
            id: jwk["kid"].as_str().unwrap_or_default().to_owned(),
            public,
        })
    }

    /// `None` for a key of another type.
    pub fn to_json(&self) -> Option<Value> {
        let (id, algorithm) = (&self.id, Algorithm::for_key(&self.public).name());
        if self.public.key_type == KeyType::Rsa {
            let [n, e] = self.public.rsa_components()?.map(|number| BASE64.encode(number));
            return Some(json!({"use": "sig", "kty": "RSA", "kid": id, "alg": algorithm, "n": n, "e": e}));
        }
        let (curve, _) = CURVES.iter().find(|(_, key_type)| *key_type == self.public.key_type)?;
        let (x, y) = self
            .public
            .bytes
            .get(1..)?
            .split_at_checked(self.public.key_type.curve_bytes()?)?;
        let [x, y] = [x, y].map(|number| BASE64.encode(number));
        Some(json!({"use": "sig", "kty": "EC", "kid": id, "alg": algorithm, "crv": curve, "x": x, "y": y}))
    }
}
