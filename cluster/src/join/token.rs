//! The token on the command line: upstream's bootstrap token, and the hash of the cluster's CA.

use crate::fail::{Context, Failure, Result};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use hmac::{Hmac, Mac};
use rand::seq::IndexedRandom;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use sha2::{Digest, Sha256};
use x509_parser::prelude::{FromDer, X509Certificate};

const ALPHABET: &[u8] = b"abcdefghijklmnopqrstuvwxyz0123456789";
const ID_LEN: usize = 6;
const SECRET_LEN: usize = 16;
const PIN_LEN: usize = 64;

/// Written as `ID.SECRET.PIN`, or `ID.SECRET.PIN.KEY` for a master.
#[derive(Clone)]
pub struct Token {
    pub id: String,
    pub secret: String,
    /// See [`pin`].
    pub pin: String,
    /// Opens the keys that masters share.
    pub key: Option<String>,
}

fn is_part(text: &str, len: usize) -> bool {
    text.len() == len && text.bytes().all(|b| ALPHABET.contains(&b))
}

/// The id in a token, or an id by itself.
pub fn id_of(text: &str) -> Result<&str> {
    let id = text.split('.').next().filter(|id| is_part(id, ID_LEN));
    id.ok_or_else(|| Failure::new("a token's id is six letters or digits: `keelson token list` shows them"))
}

/// The SHA-256 of the CA's public key in hex, as kubeadm's `--discovery-token-ca-cert-hash` has it.
pub fn pin(ca_pem: &[u8]) -> Result<String> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(ca_pem).collect();
    // A second certificate would be trusted without being pinned.
    let [der] = &all.context(|| "read the cluster's CA")?[..] else {
        return Err(Failure::new("the cluster's CA must be exactly one certificate"));
    };
    let (_, certificate) = X509Certificate::from_der(der).context(|| "parse the cluster's CA")?;
    Ok(hex::encode(Sha256::digest(certificate.public_key().raw)))
}

impl Token {
    /// A random token for the cluster with this CA.
    pub fn generate(ca_pem: &[u8]) -> Result<Token> {
        let random = |len| {
            (0..len)
                .filter_map(|_| ALPHABET.choose(&mut rand::rng()))
                .map(|b| char::from(*b))
                .collect()
        };
        Ok(Token {
            id: random(ID_LEN),
            secret: random(SECRET_LEN),
            pin: pin(ca_pem)?,
            key: None,
        })
    }

    /// The error never repeats the text, which is a secret.
    pub fn parse(text: &str) -> Result<Token> {
        match text.trim().split('.').collect::<Vec<_>>()[..] {
            [id, secret, pin, ref key @ ..]
                if key.len() <= 1 && is_part(id, ID_LEN) && is_part(secret, SECRET_LEN) && is_part(pin, PIN_LEN) =>
            {
                Ok(Token {
                    id: id.into(),
                    secret: secret.into(),
                    pin: pin.into(),
                    key: key.first().map(|key| (*key).into()),
                })
            }
            _ => Err(Failure::new(
                "the token must be ID.SECRET.PIN, where PIN identifies the cluster's CA: copy the whole line that `keelson token create` prints",
            )),
        }
    }

    /// What the API server takes as a bearer token.
    pub fn bearer(&self) -> String {
        format!("{}.{}", self.id, self.secret)
    }

    /// The key of this token's signature in cluster-info.
    pub fn signature_key(&self) -> String {
        format!("jws-kubeconfig-{}", self.id)
    }

    /// Whether `jws` is this token's detached HS256 signature of `content`.
    pub fn signed(&self, content: &str, jws: &str) -> bool {
        let (Some((header, signature)), Ok(mut mac)) = (
            jws.split_once(".."),
            Hmac::<Sha256>::new_from_slice(self.secret.as_bytes()),
        ) else {
            return false;
        };
        mac.update(format!("{header}.{}", BASE64_URL_SAFE_NO_PAD.encode(content)).as_bytes());
        BASE64_URL_SAFE_NO_PAD
            .decode(signature)
            .is_ok_and(|signature| mac.verify_slice(&signature).is_ok())
    }
}

impl std::fmt::Display for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.bearer(), self.pin)?;
        self.key.iter().try_for_each(|key| write!(f, ".{key}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pin_is_mandatory_and_covers_all_that_is_trusted() {
        let ca = || rcgen::generate_simple_self_signed([]).unwrap().cert.pem();
        let token = Token::generate(ca().as_bytes()).unwrap();
        assert_eq!(Token::parse(&format!("{token}\r\n")).unwrap().pin, token.pin);
        for bad in [token.bearer(), token.bearer() + ".", format!("{token}0"), String::new()] {
            assert!(Token::parse(&bad).is_err(), "{bad}");
        }
        assert!(pin((ca() + &ca()).as_bytes()).is_err());
    }

    #[test]
    fn signatures_are_verified() {
        let token = Token::parse(&format!("abcdef.0123456789abcdef.{:064}", 0)).unwrap();
        let jws = "eyJhbGciOiJIUzI1NiIsImtpZCI6ImFiY2RlZiJ9..bTeHbksnlLJBm7Vi0Ei2oppeiyS8yaqjp8xiz72--Bs";
        assert!(token.signed("config", jws));
        assert!(!token.signed("other", jws) && !token.signed("config", "e30.."));
    }
}
