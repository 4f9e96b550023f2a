//! The keys behind ServiceAccount tokens: one signs, all verify, and the world may read their public halves.
use crate::external_signer::ExternalSigner;
use keelson_jwt::{Algorithm, Jwt, Signer, jwk};
use keelson_pki::{Certificate, PrivateKey, PublicKey, pem};
use serde_json::{Value, json};
use std::sync::Arc;

/// What is wrong with a key file, or with signing.
pub type Error = Box<dyn std::error::Error + Send + Sync>;

const UNSUPPORTED: &str = "a service account key must be RSA, or ECDSA on P-256, P-384 or P-521";

/// What signs tokens, and the public keys whose tokens are accepted.
pub enum Keys {
    FromFiles {
        signer: Box<PrivateKey>,
        signer_id: String,
        verifiers: Vec<jwk::Key>,
    },
    External(Arc<ExternalSigner>),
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
        Ok(Keys::FromFiles {
            signer_id: jwk::Key::new(signer.public().clone()).id,
            signer: Box::new(signer),
            verifiers,
        })
    }

    /// Makes a token of `claims`.
    pub async fn sign(&self, claims: &Value) -> Result<String, Error> {
        match self {
            Keys::FromFiles { signer, signer_id, .. } => {
                let signer = Signer::Key(signer.public().key_type.scheme(), signer);
                Ok(signer.sign(("kid", signer_id), claims.to_string().as_bytes())?)
            }
            Keys::External(signer) => Box::pin(signer.sign(claims)).await,
        }
    }

    pub(super) async fn have_signed(&self, token: &Jwt<'_>) -> bool {
        match self {
            Keys::FromFiles { verifiers, .. } => token.is_signed_by_any(verifiers),
            Keys::External(signer) => signer.has_signed(token).await,
        }
    }

    fn published(&self) -> Vec<jwk::Key> {
        match self {
            Keys::FromFiles { verifiers, .. } => verifiers.clone(),
            Keys::External(signer) => signer.published_keys(),
        }
    }

    /// The document at `/openid/v1/jwks` (RFC 7517).
    pub fn jwks(&self) -> Value {
        json!({"keys": Vec::from_iter(self.published().iter().filter_map(jwk::Key::to_json))})
    }

    pub(super) fn algorithms(&self) -> std::collections::BTreeSet<&str> {
        self.published()
            .iter()
            .map(|key| Algorithm::for_key(&key.public).name())
            .collect()
    }
}
