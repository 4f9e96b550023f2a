//! The keys behind ServiceAccount tokens: one signs, all verify, and the world may read their public halves.
use keelson_jwt::{Algorithm, Signer, jwk};
use keelson_pki::{Certificate, PrivateKey, PublicKey, pem};
use serde_json::{Value, json};

/// What is wrong with a key file, or with signing.
pub type Error = Box<dyn std::error::Error + Send + Sync>;

const UNSUPPORTED: &str = "a service account key must be RSA, or ECDSA on P-256, P-384 or P-521";

/// A signing key, and the public keys whose tokens are accepted.
pub struct Keys {
    signer: PrivateKey,
    signer_id: String,
    pub(super) verifiers: Vec<jwk::Key>,
}

impl Keys {
    /// Reads private keys, public keys and certificates. The first private key signs.
    pub fn from_pem(file: &[u8]) -> Result<Self, Error> {
        let (mut signer, mut verifiers) = (None, Vec::new());
        for block in pem::blocks(file) {
            let public = match block.label.as_str() {
                "EC PARAMETERS" => continue,
                "PUBLIC KEY" | "RSA PUBLIC KEY" => PublicKey::from_der(&block.der),
                "CERTIFICATE" => Certificate::from_der(&block.der)?.public_key,
                "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" => PrivateKey::from_der(&block.der).map(|key| {
                    let public = key.public().clone();
                    signer.get_or_insert(key);
                    public
                }),
                other => return Err(format!("unsupported PEM block {other:?}").into()),
            };
            let key = public
                .map(jwk::Key::new)
                .filter(|key| key.to_json().is_some())
                .ok_or(UNSUPPORTED)?;
            if !verifiers.contains(&key) {
                verifiers.push(key);
            }
        }
        let signer = signer.ok_or("service account key file has no private key")?;
        Ok(Keys {
            signer_id: jwk::Key::new(signer.public().clone()).id,
            signer,
            verifiers,
        })
    }

    /// Makes a token of `claims`.
    pub fn sign(&self, claims: &Value) -> Result<String, Error> {
        let signer = Signer::Key(self.signer.public().key_type.scheme(), &self.signer);
        Ok(signer.sign(("kid", &self.signer_id), claims.to_string().as_bytes())?)
    }

    /// The document at `/openid/v1/jwks` (RFC 7517).
    pub fn jwks(&self) -> Value {
        json!({"keys": Vec::from_iter(self.verifiers.iter().filter_map(jwk::Key::to_json))})
    }

    pub(super) fn algorithms(&self) -> std::collections::BTreeSet<&str> {
        self.verifiers
            .iter()
            .map(|key| Algorithm::for_key(&key.public).name())
            .collect()
    }
}
