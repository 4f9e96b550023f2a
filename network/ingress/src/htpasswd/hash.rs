//! The forms of a stored password: those of nginx itself, and the usual ones of crypt(3).

use crate::limits::{BCRYPT_COST_MAX, SHA_CRYPT_ROUNDS_MAX, YESCRYPT_MEMORY_BYTES_MAX};
use base64::prelude::{BASE64_STANDARD, Engine};
use md5::{Digest, Md5};
use sha1::Sha1;
use subtle::ConstantTimeEq;

/// The digits of crypt(3)'s base 64.
const ALPHABET: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const SHA1_BYTES: usize = 20;
const MD5_SALT_BYTES_MAX: usize = 8;
const SHA_SALT_BYTES_MAX: usize = 16;
const SHA_CRYPT_ROUNDS_DEFAULT: u32 = 5000;
/// SHA-crypt hashes the password twice in each round, so each further piece of this size costs the rounds again.
const SHA_CRYPT_PIECE_BYTES: usize = 128;

/// A stored password whose cost is within the limits.
pub struct Hash {
    scheme: Scheme,
    salt: Vec<u8>,
    /// The result for the right password.
    expected: Vec<u8>,
}

enum Scheme {
    Plain,
    Sha1,
    /// With the whole text.
    Des(String),
    Bcrypt(String),
    /// With the prefix, which is part of the input.
    Md5(&'static str),
    /// With the rounds.
    Sha256(u32),
    Sha512(u32),
    Yescrypt(yescrypt::Params),
}

impl Hash {
    /// Returns `None` for an unknown form, and for a hash that costs too much.
    pub fn parse(field: &[u8]) -> Option<Hash> {
        let hash = |scheme, salt: &[u8], expected: &[u8]| {
            Some(Hash {
                scheme,
                salt: salt.into(),
                expected: expected.into(),
            })
        };
        if let Some(password) = field.strip_prefix(b"{PLAIN}") {
            return hash(Scheme::Plain, b"", password);
        }
        let text = str::from_utf8(field).ok().filter(|text| text.is_ascii())?.trim();
        if let Some(encoded) = text.strip_prefix("{SHA}").or(text.strip_prefix("{SSHA}")) {
            // A damaged one still makes a user, whom no password admits.
            let decoded = BASE64_STANDARD.decode(encoded).unwrap_or_default();
            let (digest, salt) = decoded.split_at_checked(SHA1_BYTES).unwrap_or_default();
            return hash(Scheme::Sha1, salt, digest);
        }
        let fields: Vec<&str> = text.splitn(6, '$').collect();
        match fields[..] {
            [_] if is_des(text) => hash(Scheme::Des(text.into()), b"", b""),
            ["", id @ ("1" | "apr1"), salt, digest] => {
                let prefix = if id == "1" { "$1$" } else { "$apr1$" };
                let salt = &salt.as_bytes()[..salt.len().min(MD5_SALT_BYTES_MAX)];
                hash(Scheme::Md5(prefix), salt, digest.as_bytes())
            }
            ["", id @ ("5" | "6"), ref option @ .., salt, digest] if salt.len() <= SHA_SALT_BYTES_MAX => {
                let rounds = match option {
                    [] => SHA_CRYPT_ROUNDS_DEFAULT,
                    [rounds] => rounds.strip_prefix("rounds=")?.parse().ok()?,
                    _ => return None,
                };
                if rounds > SHA_CRYPT_ROUNDS_MAX {
                    return None;
                }
                let scheme = if id == "5" { Scheme::Sha256 } else { Scheme::Sha512 };
                hash(scheme(rounds), salt.as_bytes(), digest.as_bytes())
            }
            ["", "y", parameters, salt, digest] => {
                let scheme = Scheme::Yescrypt(yescrypt_parameters(parameters)?);
                hash(scheme, &decode(salt)?, &decode(digest)?)
            }
            _ if text.parse::<bcrypt::HashParts>().ok()?.get_cost() <= BCRYPT_COST_MAX => {
                hash(Scheme::Bcrypt(text.into()), b"", b"")
            }
            _ => None,
        }
    }

    /// Whether it has a prefix. A DES hash has none, so other data may look like one.
    pub fn is_unmistakable(&self) -> bool {
        !matches!(self.scheme, Scheme::Des(_))
    }

    /// Whether this is the password. It may compute for about a second.
    pub fn verify(&self, password: &[u8]) -> bool {
        let salt = &self.salt[..];
        let computed = match &self.scheme {
            // DES would end the password at a NUL.
            Scheme::Des(text) => return !password.contains(&0) && crypt3_rs::crypt::unix::verify(password, text),
            Scheme::Bcrypt(text) => return bcrypt::verify(password, text).unwrap_or(false),
            // The time of comparing digests does not depend on the length of the stored password.
            Scheme::Plain => {
                let stored = sha2::Sha256::digest(&self.expected);
                return sha2::Sha256::digest(password)[..].ct_eq(&stored[..]).into();
            }
            Scheme::Sha1 => Some(Sha1::digest([password, salt].concat()).to_vec()),
            Scheme::Md5(prefix) => Some(md5_crypt(password, prefix, salt)),
            Scheme::Sha256(rounds) => sha_parameters(*rounds, password)
                .map(|parameters| encode_sha256(&sha_crypt::sha256_crypt(password, salt, parameters))),
            Scheme::Sha512(rounds) => sha_parameters(*rounds, password)
                .map(|parameters| encode_sha512(&sha_crypt::sha512_crypt(password, salt, parameters))),
            Scheme::Yescrypt(parameters) => {
                let mut digest = vec![0; 32];
                let outcome = yescrypt::yescrypt(password, salt, parameters, &mut digest);
                outcome.is_ok().then_some(digest)
            }
        };
        computed.is_some_and(|computed| computed.ct_eq(&self.expected).into())
    }
}

fn digit(character: u8) -> Option<usize> {
    ALPHABET.iter().position(|known| *known == character)
}

/// Two digits of salt, and eleven digits for 64 bits, which leave the last two bits empty.
fn is_des(text: &str) -> bool {
    let last = text.bytes().last().and_then(digit);
    text.len() == 13 && text.bytes().all(|byte| digit(byte).is_some()) && last.is_some_and(|last| last % 4 == 0)
}

fn sha_parameters(rounds: u32, password: &[u8]) -> Option<sha_crypt::Params> {
    let pieces = 1 + password.len() / SHA_CRYPT_PIECE_BYTES;
    if rounds as usize * pieces > SHA_CRYPT_ROUNDS_MAX as usize {
        return None;
    }
    sha_crypt::Params::new(rounds).ok()
}

/// Reads the parameters that crypt(3) generates: the standard flavour, the number of blocks and their size. Further
/// ones would multiply the time.
fn yescrypt_parameters(text: &str) -> Option<yescrypt::Params> {
    const BLOCK_UNIT_BYTES: u64 = 128;
    const BLOCKS_MIN: u64 = 1024;
    if text.len() != 3 || !text.starts_with('j') {
        return None;
    }
    let parameters: yescrypt::Params = text.parse().ok()?;
    let memory_bytes = parameters
        .n()
        .checked_mul(u64::from(parameters.r()) * BLOCK_UNIT_BYTES)?;
    (parameters.n() >= BLOCKS_MIN && memory_bytes <= YESCRYPT_MEMORY_BYTES_MAX).then_some(parameters)
}

/// Decodes crypt(3)'s base 64, in which the lowest bits come first.
fn decode(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    for digits in text.as_bytes().chunks(4) {
        let mut value = 0;
        for character in digits.iter().rev() {
            value = value << 6 | digit(*character)?;
        }
        bytes.extend(&value.to_le_bytes()[..digits.len() - 1]);
    }
    Some(bytes)
}

/// Encodes groups of up to three bytes of a digest. Each group lists their places, the most significant first.
fn encode(digest: &[u8], groups: impl IntoIterator<Item = impl AsRef<[usize]>>) -> Vec<u8> {
    let mut digits = Vec::new();
    for group in groups {
        let group = group.as_ref();
        let value = group.iter().fold(0, |value, &at| value << 8 | usize::from(digest[at]));
        digits.extend((0..=group.len()).map(|digit| ALPHABET[value >> (6 * digit) & 63]));
    }
    digits
}

fn encode_sha256(digest: &[u8; 32]) -> Vec<u8> {
    let groups = (0..10).map(|first| {
        let mut group = vec![first, first + 10, first + 20];
        group.rotate_right(first % 3);
        group
    });
    encode(digest, groups.chain([vec![31, 30]]))
}

fn encode_sha512(digest: &[u8; 64]) -> Vec<u8> {
    let groups = (0..21).map(|first| {
        let mut group = vec![first, first + 21, first + 42];
        group.rotate_left(first % 3);
        group
    });
    encode(digest, groups.chain([vec![63]]))
}

/// MD5-crypt. Apache's variant differs only in its prefix.
fn md5_crypt(password: &[u8], prefix: &str, salt: &[u8]) -> Vec<u8> {
    const GROUPS: [&[usize]; 6] = [&[0, 6, 12], &[1, 7, 13], &[2, 8, 14], &[3, 9, 15], &[4, 10, 5], &[11]];
    let mut input = [password, prefix.as_bytes(), salt].concat();
    input.extend(
        Md5::digest([password, salt, password].concat())
            .iter()
            .cycle()
            .take(password.len()),
    );
    let mut bits = password.len();
    while bits > 0 {
        input.push(if bits & 1 == 1 { 0 } else { password[0] });
        bits >>= 1;
    }
    let mut sum = Md5::digest(input);
    for round in 0..1000 {
        let (first, last) = if round % 2 == 1 {
            (password, &sum[..])
        } else {
            (&sum[..], password)
        };
        let second = if round % 3 == 0 { &[] } else { salt };
        let third = if round % 7 == 0 { &[] } else { password };
        sum = Md5::digest([first, second, third, last].concat());
    }
    encode(&sum, GROUPS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hashes_of_real_tools_admit_only_their_password() {
        let lines = include_str!("hashes.txt").lines();
        for line in lines.filter(|line| !line.starts_with('#')) {
            let (stored, password) = line.split_once('\t').unwrap_or((line, ""));
            let hash = Hash::parse(stored.as_bytes()).unwrap_or_else(|| panic!("{line}"));
            assert!(hash.verify(password.as_bytes()), "{line}");
            assert!(!hash.verify(format!("x{password}").as_bytes()), "{line}");
        }
    }

    #[test]
    fn costly_and_unknown_hashes_are_refused() {
        for stored in [
            "$2b$15$abcdefghijklmnopqrstuuQ7G8GjGaMV1kQbPCeFLNTIu2O6z1dPe",
            "$5$rounds=1000001$salt$digest",
            "$6$rounds=99999999999$salt$digest",
            "$y$jCT$salt$digest",
            "$y$jjT$salt$digest",
            "$y$j9T/z$salt$digest",
            "$y$j/T$salt$digest",
            "$7$CU..../....salt$digest",
            "password",
            "thirteenchars!",
            "!",
            "",
        ] {
            assert!(Hash::parse(stored.as_bytes()).is_none(), "{stored}");
        }
        assert!(sha_parameters(SHA_CRYPT_ROUNDS_MAX, &[0; 100]).is_some());
        assert!(sha_parameters(SHA_CRYPT_ROUNDS_MAX, &[0; 700]).is_none());
    }

    #[test]
    fn a_truncated_hash_admits_nobody() {
        for stored in [
            "{SHA}",
            "{SSHA}eA==",
            "$1$salt$",
            "$5$salt$",
            "$6$rounds=0$$",
            "$y$j75$$",
        ] {
            let hash = Hash::parse(stored.as_bytes()).unwrap();
            assert!(!hash.verify(b"") && !hash.verify(b"x"), "{stored}");
        }
    }
}
