//! JSON Web Signatures in compact form (RFC 7515).
use crate::common::private_key::{Algorithm, PrivateKey};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hmac::{Hmac, Mac};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// kubeadm compares signatures as text, so the header has exactly these fields in this order.
fn header(algorithm: &str, key_id: &str) -> String {
    encode(json!({"alg": algorithm, "kid": key_id}).to_string())
}

/// A JWT. The API server finds the key by the hash of its public half.
pub fn token(key: &PrivateKey, claims: &Value) -> Result<String, String> {
    let algorithm = match key.algorithm {
        Algorithm::Rsa => "RS256",
        Algorithm::P256 => "ES256",
        Algorithm::P384 => "ES384",
    };
    let header = header(algorithm, &encode(Sha256::digest(&key.public)));
    let message = format!("{header}.{}", encode(claims.to_string()));
    let signature = key.sign(message.as_bytes())?;
    // JWS wants the two numbers of an ECDSA signature side by side, not in DER.
    let signature = match key.algorithm {
        Algorithm::Rsa => Ok(signature),
        Algorithm::P256 => p256::ecdsa::Signature::from_der(&signature).map(|s| s.to_vec()),
        Algorithm::P384 => p384::ecdsa::Signature::from_der(&signature).map(|s| s.to_vec()),
    };
    Ok(format!("{message}.{}", encode(signature.map_err(|e| e.to_string())?)))
}

/// An HMAC signature that leaves out its content (appendix F).
pub fn detached(content: &str, key_id: &str, secret: &[u8]) -> Result<String, String> {
    let header = header("HS256", key_id);
    let mut mac = Hmac::<Sha256>::new_from_slice(secret).map_err(|e| e.to_string())?;
    mac.update(format!("{header}.{}", encode(content)).as_bytes());
    Ok(format!("{header}..{}", encode(mac.finalize().into_bytes())))
}
