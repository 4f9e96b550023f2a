//! Generates private keys of a chosen algorithm.

use crate::{der, pem};
use rsa::pkcs8::EncodePrivateKey;
use rsa::rand_core::{OsRng, RngCore};

const ED25519_OID: &str = "1.3.101.112";

/// The algorithm and the size of a new key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyAlgorithm {
    Rsa { bits: usize },
    P256,
    P384,
    P521,
    Ed25519,
}

impl KeyAlgorithm {
    /// Returns a new key as PEM text in PKCS #8. An RSA key takes seconds of processor time.
    pub fn generate(self) -> Result<String, String> {
        let der = self
            .generate_der()
            .map_err(|error| format!("generate a key: {error}"))?;
        Ok(pem::encode("PRIVATE KEY", &der))
    }

    fn generate_der(self) -> rsa::Result<Vec<u8>> {
        let document = match self {
            KeyAlgorithm::Rsa { bits } => rsa::RsaPrivateKey::new(&mut OsRng, bits)?.to_pkcs8_der(),
            KeyAlgorithm::P256 => p256::SecretKey::random(&mut OsRng).to_pkcs8_der(),
            KeyAlgorithm::P384 => p384::SecretKey::random(&mut OsRng).to_pkcs8_der(),
            KeyAlgorithm::P521 => p521::SecretKey::random(&mut OsRng).to_pkcs8_der(),
            // `ring` would write version 2 of the format, which OpenSSL 3.0 cannot read.
            KeyAlgorithm::Ed25519 => {
                let mut seed = [0; 32];
                OsRng.fill_bytes(&mut seed);
                let algorithm = der::sequence(&[der::oid(ED25519_OID)]);
                return Ok(der::sequence(&[
                    der::integer(&[0]),
                    algorithm,
                    der::octets(&der::octets(&seed)),
                ]));
            }
        };
        Ok(document?.as_bytes().to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::KeyAlgorithm::*;
    use crate::{KeyType, Name, PrivateKey, Request};

    #[test]
    fn a_key_of_each_algorithm_signs_a_request() {
        let cases = [
            (Rsa { bits: 2048 }, KeyType::Rsa),
            (P256, KeyType::P256),
            (P384, KeyType::P384),
            (P521, KeyType::P521),
            (Ed25519, KeyType::Ed25519),
        ];
        for (algorithm, key_type) in cases {
            let key = PrivateKey::from_pem(algorithm.generate().unwrap().as_bytes()).unwrap();
            let request = Request::create_der(&Name::default(), &[], &key).unwrap();
            assert_eq!(
                Request::from_der(&request).unwrap().verified_key().unwrap().key_type,
                key_type
            );
        }
    }
}
