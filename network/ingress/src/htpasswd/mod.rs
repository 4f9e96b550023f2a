//! Checks passwords against an htpasswd file, which it reads as nginx does.

mod hash;

use base64::prelude::{BASE64_STANDARD, Engine};
use hash::Hash;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use subtle::ConstantTimeEq;
use tokio::sync::{AcquireError, Semaphore, SemaphorePermit};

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

/// The users of one file, by name. `None` stands for a user whose hash is not supported.
pub struct Users(HashMap<Vec<u8>, Option<User>>);

struct User {
    hash: Arc<Hash>,
    /// Keeps `accepted` from being the same for all users of one password.
    salt: [u8; 16],
    /// A quick digest of the password that was last accepted.
    accepted: Mutex<Option<[u8; 32]>>,
}

impl Users {
    /// Reads lines of a name, a hash and an optional comment. Returns `None` if no line has a supported hash.
    pub fn parse(file: &[u8]) -> Option<Users> {
        let mut users = HashMap::new();
        let lines = file.split(|byte| matches!(byte, b'\r' | b'\n'));
        for line in lines.map(<[u8]>::trim_ascii_start) {
            let mut fields = line.split(|byte| *byte == b':');
            if !line.starts_with(b"#")
                && let Some(name) = fields.next()
                && let Some(hash) = fields.next()
            {
                // The first line of a name counts, also if it locks the user out.
                users.entry(name.to_vec()).or_insert_with(|| {
                    Hash::parse(hash).map(|hash| User {
                        hash: Arc::new(hash),
                        salt: rand::random(),
                        accepted: Mutex::default(),
                    })
                });
            }
        }
        users.values().any(Option::is_some).then_some(Users(users))
    }

    /// Whether these are surely users, and not the entries of some Secret of which one looks like a hash.
    pub fn is_unmistakable(&self) -> bool {
        let mut users = self.0.values().flatten();
        self.0.values().all(Option::is_some) || users.any(|user| user.hash.is_unmistakable())
    }

    /// Whether an `Authorization` header has the name and password of a user. `namespace` is that of the Ingress.
    pub async fn admit(&self, namespace: &str, authorization: &str) -> bool {
        let Some((user, password)) = self.claimed(authorization) else {
            return false;
        };
        let digest: [u8; 32] = Sha256::new_with_prefix(user.salt)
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
            hash.verify(&password)
        });
        let valid = check.await.unwrap_or(false);
        if valid {
            *user.accepted.lock() = Some(digest);
        }
        valid
    }

    fn claimed(&self, authorization: &str) -> Option<(&User, Vec<u8>)> {
        let (name, password) = credentials(authorization)?;
        Some((self.0.get(&name)?.as_ref()?, password))
    }
}

/// The name and password in an `Authorization` header. Clients do not agree on their encoding.
pub fn credentials(authorization: &str) -> Option<(Vec<u8>, Vec<u8>)> {
    let (scheme, encoded) = authorization.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") || encoded.len() > CREDENTIALS_BYTES_MAX {
        return None;
    }
    let decoded = BASE64_STANDARD.decode(encoded.trim()).ok()?;
    let mut fields = decoded.splitn(2, |byte| *byte == b':');
    Some((fields.next()?.into(), fields.next()?.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_file_is_read_as_nginx_reads_it() {
        let file = b"#off:{PLAIN}a\r\n\r\nnote:{PLAIN}a:a comment\r\ntwice:{PLAIN}a\ntwice:{PLAIN}b\n\
            locked:!\nlocked:{PLAIN}a\nspace:{PLAIN}a \nj\xf6rg:{PLAIN}\xe4\r\nlast:{PLAIN}a";
        let users = Users::parse(file).unwrap();
        for (login, is_admitted) in [
            (&b"#off:a"[..], false),
            (b"note:a", true),
            (b"note:a:a comment", false),
            (b"twice:a", true),
            (b"twice:b", false),
            (b"locked:a", false),
            (b"space:a ", true),
            (b"space:a", false),
            (b"j\xf6rg:\xe4", true),
            (b"last:a", true),
        ] {
            let header = format!("Basic {}", BASE64_STANDARD.encode(login));
            assert_eq!(users.admit("x", &header).await, is_admitted, "{}", login.escape_ascii());
        }
    }

    #[test]
    fn a_password_of_thirteen_characters_makes_no_file_of_users() {
        let is_unmistakable = |file: &str| Users::parse(file.as_bytes()).unwrap().is_unmistakable();
        assert!(!is_unmistakable("username:admin\npassword:correcthorses"));
        assert!(is_unmistakable("alice:abNANd1rDfiNc"));
    }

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
