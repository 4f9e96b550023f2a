//! The join token: upstream's bootstrap token, with the hash of the cluster's CA.

use super::Role;
use keelson_stdx::failure::{Context, Failure, Result};
use rand::seq::IndexedRandom;
use sha2::{Digest, Sha256};

const ALPHABET: &[u8] = b"abcdefghijklmnopqrstuvwxyz0123456789";
const ID_LEN: usize = 6;
const SECRET_LEN: usize = 16;
const PIN_LEN: usize = 64;

/// A join token. It is written as `ID.SECRET.PIN`, or as `ID.SECRET.PIN.KEY` for a control-plane node.
#[derive(Clone)]
pub struct Token {
    pub id: String,
    pub secret: String,
    /// The hash of the cluster's CA, as [`pin`] computes it.
    pub pin: String,
    /// The key that decrypts what control-plane nodes share.
    pub key: Option<String>,
}

fn is_part(text: &str, len: usize) -> bool {
    text.len() == len && text.bytes().all(|b| ALPHABET.contains(&b))
}

/// Returns the id of a token, which may be given whole or as its id alone.
pub fn id_of(text: &str) -> Result<&str> {
    let id = text.split('.').next().filter(|id| is_part(id, ID_LEN));
    id.ok_or_else(|| Failure::new("a token's id is six letters or digits: `keelson token list` shows them"))
}

/// Returns the SHA-256 of the CA's public key in hexadecimal, as in kubeadm's `--discovery-token-ca-cert-hash`. For a
/// bundle, it covers all keys.
pub fn pin(ca_pem: &[u8]) -> Result<String> {
    let all = keelson_pki::Certificate::all_from_pem(ca_pem).context(|| "read the cluster's CA")?;
    let keys: Vec<_> = all
        .iter()
        .filter_map(|certificate| Some(certificate.public_key.as_ref()?.to_der()))
        .collect();
    // Any other block could be trusted without being pinned.
    if keys.is_empty() || keys.len() != keelson_pki::pem::blocks(ca_pem).len() {
        return Err(Failure::new("the cluster's CA must consist of certificates only"));
    }
    Ok(hex::encode(Sha256::digest(keys.concat())))
}

impl Token {
    /// Generates a random token for the cluster with this CA.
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

    /// Derives the token from a secret that the user has chosen. Its signature is public, so each guess is made
    /// expensive.
    pub fn derive(id: &str, chosen: &str, ca_pem: &[u8]) -> Result<Token> {
        let pin = pin(ca_pem)?;
        let seed =
            crate::state::pki::passphrase::stretch(chosen.as_bytes(), pin.as_bytes()).context(|| "derive the token")?;
        let [secret, key] =
            ["secret", "key"].map(|purpose| Sha256::new_with_prefix(seed).chain_update(purpose).finalize());
        let letter = |byte: &u8| char::from(ALPHABET[usize::from(*byte) % ALPHABET.len()]);
        Ok(Token {
            id: id.into(),
            secret: secret.iter().take(SECRET_LEN).map(letter).collect(),
            pin,
            key: Some(hex::encode(key)),
        })
    }

    /// Returns the role in which a machine joins with this token.
    pub fn role(&self) -> Role {
        if self.key.is_some() { Role::Master } else { Role::Worker }
    }

    /// Parses a token. The error never repeats the text, which is a secret.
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

    /// Returns the bearer token for the API server.
    pub fn bearer(&self) -> String {
        format!("{}.{}", self.id, self.secret)
    }

    /// Returns the key of this token's signature in `cluster-info`.
    pub fn signature_key(&self) -> String {
        format!("jws-kubeconfig-{}", self.id)
    }

    /// Returns whether `jws` is this token's detached HS256 signature of `content`.
    pub fn signed(&self, content: &str, jws: &str) -> bool {
        keelson_jwt::detached(self.secret.as_bytes(), &self.id, content.as_bytes()).is_ok_and(|own| own == jws)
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
        let first = ca();
        assert_ne!(pin(first.as_bytes()).unwrap(), pin((first + &ca()).as_bytes()).unwrap());
    }

    #[test]
    fn signatures_are_verified() {
        let token = Token::parse(&format!("abcdef.0123456789abcdef.{:064}", 0)).unwrap();
        let jws = "eyJhbGciOiJIUzI1NiIsImtpZCI6ImFiY2RlZiJ9..bTeHbksnlLJBm7Vi0Ei2oppeiyS8yaqjp8xiz72--Bs";
        assert!(token.signed("config", jws));
        assert!(!token.signed("other", jws) && !token.signed("config", "e30.."));
    }
}
