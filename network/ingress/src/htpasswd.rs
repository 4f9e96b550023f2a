//! Checks passwords against an htpasswd file: Apache's MD5, bcrypt and SHA-1.

use base64::prelude::{BASE64_STANDARD, Engine};
use md5::{Digest, Md5};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use subtle::ConstantTimeEq;
use tokio::sync::{AcquireError, Semaphore, SemaphorePermit};

const BCRYPT_COST_MAX: u32 = 14;
const CREDENTIALS_BYTES_MAX: usize = 1024;
/// Hashing is slow by design, so wrong passwords may keep only one core busy.
static HASHING: Semaphore = Semaphore::const_new(1);
/// The queue of each namespace that has passwords waiting to be hashed.
static NAMESPACE_QUEUES: Mutex<BTreeMap<String, Weak<Semaphore>>> = Mutex::new(BTreeMap::new());

/// Waits for the turn to hash a password. Namespaces take turns, however many passwords each has waiting.
async fn hashing_turn(namespace: &str) -> Result<SemaphorePermit<'static>, AcquireError> {
    let queue = {
        let mut queues = NAMESPACE_QUEUES.lock();
        queues.retain(|_, queue| queue.strong_count() > 0);
        let known = queues.entry(namespace.to_owned()).or_default();
        let queue = known.upgrade().unwrap_or_else(|| Arc::new(Semaphore::new(1)));
        *known = Arc::downgrade(&queue);
        queue
    };
    let _first_of_namespace = queue.acquire().await?;
    HASHING.acquire().await
}

/// The users of one file.
pub struct Users(HashMap<String, User>);

struct User {
    hash: String,
    /// A quick digest of the password that was last accepted.
    accepted: Mutex<Option<[u8; 32]>>,
}

impl Users {
    /// Returns `None` if no line has a supported hash.
    pub fn parse(file: &[u8]) -> Option<Users> {
        let text = String::from_utf8_lossy(file);
        let lines = text
            .trim_start_matches('\u{feff}')
            .lines()
            .filter(|line| !line.starts_with('#'));
        let users = lines.filter_map(|line| {
            let mut fields = line.trim().split(':');
            let (name, hash) = (fields.next()?, fields.next()?);
            let supported = hash.starts_with("$apr1$")
                || hash.starts_with("{SHA}")
                || (hash.is_ascii()
                    && hash
                        .parse::<bcrypt::HashParts>()
                        .is_ok_and(|parts| parts.get_cost() <= BCRYPT_COST_MAX));
            supported.then(|| {
                (
                    name.to_owned(),
                    User {
                        hash: hash.to_owned(),
                        accepted: Mutex::default(),
                    },
                )
            })
        });
        Some(Users(users.collect())).filter(|users| !users.0.is_empty())
    }

    /// Whether an `Authorization` header has the name and password of a user. `namespace` is that of the Ingress.
    pub async fn admit(&self, namespace: &str, authorization: &str) -> bool {
        let Some((user, password)) = self.claimed(authorization) else {
            return false;
        };
        let digest: [u8; 32] = sha2::Sha256::new_with_prefix(&user.hash)
            .chain_update(&password)
            .finalize()
            .into();
        if user
            .accepted
            .lock()
            .is_some_and(|accepted| accepted.ct_eq(&digest).into())
        {
            return true;
        }
        let turn = hashing_turn(namespace).await;
        let hash = user.hash.clone();
        let check = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            verify(password.as_bytes(), &hash)
        });
        let valid = check.await.unwrap_or(false);
        if valid {
            *user.accepted.lock() = Some(digest);
        }
        valid
    }

    fn claimed(&self, authorization: &str) -> Option<(&User, String)> {
        let (name, password) = credentials(authorization)?;
        Some((self.0.get(&name)?, password))
    }
}

/// The name and password in an `Authorization` header.
pub fn credentials(authorization: &str) -> Option<(String, String)> {
    let (scheme, encoded) = authorization.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") || encoded.len() > CREDENTIALS_BYTES_MAX {
        return None;
    }
    let decoded = String::from_utf8(BASE64_STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (name, password) = decoded.split_once(':')?;
    Some((name.into(), password.into()))
}

fn verify(password: &[u8], hash: &str) -> bool {
    let (computed, expected) = if let Some(expected) = hash.strip_prefix("{SHA}") {
        (BASE64_STANDARD.encode(sha1::Sha1::digest(password)), expected)
    } else if let Some((salt, expected)) = hash.strip_prefix("$apr1$").and_then(|rest| rest.split_once('$')) {
        (apr1(password, &salt.as_bytes()[..salt.len().min(8)]), expected)
    } else {
        return bcrypt::verify(password, hash).unwrap_or(false);
    };
    computed.as_bytes().ct_eq(expected.as_bytes()).into()
}

/// MD5-crypt with Apache's prefix.
fn apr1(password: &[u8], salt: &[u8]) -> String {
    const ALPHABET: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    const GROUPS: [&[usize]; 6] = [&[0, 6, 12], &[1, 7, 13], &[2, 8, 14], &[3, 9, 15], &[4, 10, 5], &[11]];
    let mut input = [password, b"$apr1$", salt].concat();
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
    let digits = GROUPS.iter().flat_map(|group| {
        let value = group.iter().fold(0, |value, &at| value << 8 | usize::from(sum[at]));
        (0..=group.len()).map(move |digit| char::from(ALPHABET[value >> (6 * digit) & 63]))
    });
    digits.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn wrong_passwords_in_one_namespace_delay_another_by_one_turn() {
        let order = Mutex::new(Vec::new());
        let namespaces = ["noisy"; 20].into_iter().chain(["quiet"]);
        let checks = namespaces.map(async |namespace| {
            let _turn = hashing_turn(namespace).await;
            order.lock().push(namespace);
            tokio::task::yield_now().await;
        });
        futures::future::join_all(checks).await;
        // One was being hashed already.
        assert!(order.lock()[..3].contains(&"quiet"), "{order:?}");
    }
}
