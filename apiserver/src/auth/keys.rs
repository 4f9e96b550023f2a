//! The keys behind ServiceAccount tokens: one signs, all verify, and the world may read their public halves.
use super::jwt::PublicKey;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, EncodingKey};
use p521::ecdsa::signature::Signer as _;
use rsa::pkcs1::{DecodeRsaPrivateKey, EncodeRsaPrivateKey};
use rsa::pkcs8::{DecodePrivateKey, Document, EncodePrivateKey, EncodePublicKey};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use x509_parser::prelude::{FromDer, Pem, SubjectPublicKeyInfo};

/// What is wrong with a key file, or with signing.
pub type Error = Box<dyn std::error::Error + Send + Sync>;

const UNSUPPORTED: &str = "a service account key must be RSA, or ECDSA on P-256, P-384 or P-521";

enum Signer {
    Common(EncodingKey, Algorithm),
    P521(Box<p521::ecdsa::SigningKey>),
}

/// A signing key, and the public keys whose tokens are accepted.
pub struct Keys {
    signer: Signer,
    /// The first part of every token.
    header: String,
    pub(super) verifiers: Vec<PublicKey>,
    jwks: Vec<Value>,
}

impl Keys {
    /// Reads private keys, public keys and certificates. The first private key signs.
    pub fn from_pem(pem: &[u8]) -> Result<Self, Error> {
        let (mut first, mut jwks) = (None, Vec::new());
        for block in Pem::iter_from_buffer(pem) {
            let block = block?;
            let public = match block.label.as_str() {
                "EC PARAMETERS" => continue,
                "PUBLIC KEY" => jwk(&block.contents)?,
                "CERTIFICATE" => jwk(block.parse_x509()?.public_key().raw)?,
                "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" => {
                    let (signer, spki) = private_key(&block.contents)?;
                    let public = jwk(spki.as_bytes())?;
                    first.get_or_insert((signer, json!({"alg": public["alg"], "kid": public["kid"]})));
                    public
                }
                other => return Err(format!("unsupported PEM block {other:?}").into()),
            };
            if !jwks.contains(&public) {
                jwks.push(public);
            }
        }
        let (signer, header) = first.ok_or("service account key file has no private key")?;
        Ok(Keys {
            signer,
            header: URL_SAFE_NO_PAD.encode(header.to_string()),
            verifiers: jwks
                .iter()
                .map(PublicKey::from_jwk)
                .collect::<Option<_>>()
                .ok_or(UNSUPPORTED)?,
            jwks,
        })
    }

    /// Makes a token of `claims`.
    pub fn sign(&self, claims: &Value) -> Result<String, Error> {
        let signed = format!("{}.{}", self.header, URL_SAFE_NO_PAD.encode(claims.to_string()));
        let signature = match &self.signer {
            Signer::Common(key, algorithm) => jsonwebtoken::crypto::sign(signed.as_bytes(), key, *algorithm)?,
            Signer::P521(key) => URL_SAFE_NO_PAD.encode(key.try_sign(signed.as_bytes())?.to_bytes()),
        };
        Ok(format!("{signed}.{signature}"))
    }

    /// The document at `/openid/v1/jwks` (RFC 7517).
    pub fn jwks(&self) -> Value {
        json!({"keys": self.jwks})
    }

    pub(super) fn algorithms(&self) -> std::collections::BTreeSet<&str> {
        self.jwks.iter().filter_map(|jwk| jwk["alg"].as_str()).collect()
    }
}

/// Reads PKCS #8, SEC 1 or PKCS #1, and returns the public key too.
fn private_key(der: &[u8]) -> Result<(Signer, Document), Error> {
    if let Ok(key) = p256::SecretKey::from_pkcs8_der(der).or_else(|_| p256::SecretKey::from_sec1_der(der)) {
        let signing = EncodingKey::from_ec_der(key.to_pkcs8_der()?.as_bytes());
        return Ok((
            Signer::Common(signing, Algorithm::ES256),
            key.public_key().to_public_key_der()?,
        ));
    }
    if let Ok(key) = p384::SecretKey::from_pkcs8_der(der).or_else(|_| p384::SecretKey::from_sec1_der(der)) {
        let signing = EncodingKey::from_ec_der(key.to_pkcs8_der()?.as_bytes());
        return Ok((
            Signer::Common(signing, Algorithm::ES384),
            key.public_key().to_public_key_der()?,
        ));
    }
    if let Ok(key) = p521::SecretKey::from_pkcs8_der(der).or_else(|_| p521::SecretKey::from_sec1_der(der)) {
        let signing = p521::ecdsa::SigningKey::from_bytes(&key.to_bytes())?;
        return Ok((Signer::P521(Box::new(signing)), key.public_key().to_public_key_der()?));
    }
    let key = rsa::RsaPrivateKey::from_pkcs8_der(der)
        .or_else(|_| rsa::RsaPrivateKey::from_pkcs1_der(der))
        .map_err(|_| UNSUPPORTED)?;
    let signing = EncodingKey::from_rsa_der(key.to_pkcs1_der()?.as_bytes());
    Ok((
        Signer::Common(signing, Algorithm::RS256),
        key.to_public_key().to_public_key_der()?,
    ))
}

/// The key ID is upstream's: the SHA-256 of the public key's DER.
fn jwk(spki: &[u8]) -> Result<Value, Error> {
    use x509_parser::public_key::PublicKey::{EC, RSA};
    let (_, info) = SubjectPublicKeyInfo::from_der(spki)?;
    let id = URL_SAFE_NO_PAD.encode(Sha256::digest(spki));
    match info.parsed()? {
        RSA(rsa) => {
            let [n, e] = [rsa.modulus, rsa.exponent]
                .map(|signed| URL_SAFE_NO_PAD.encode(signed.strip_prefix(&[0]).unwrap_or(signed)));
            Ok(json!({"use": "sig", "kty": "RSA", "kid": id, "alg": "RS256", "n": n, "e": e}))
        }
        EC(point) => {
            // An uncompressed point is 4, x, y.
            let xy = point.data().strip_prefix(&[4]).ok_or(UNSUPPORTED)?;
            let (curve, algorithm) = match xy.len() {
                64 => ("P-256", "ES256"),
                96 => ("P-384", "ES384"),
                132 => ("P-521", "ES512"),
                _ => return Err(UNSUPPORTED.into()),
            };
            let (x, y) = xy.split_at(xy.len() / 2);
            let (x, y) = (URL_SAFE_NO_PAD.encode(x), URL_SAFE_NO_PAD.encode(y));
            Ok(json!({"use": "sig", "kty": "EC", "kid": id, "alg": algorithm, "crv": curve, "x": x, "y": y}))
        }
        _ => Err(UNSUPPORTED.into()),
    }
}
