//! The Secrets that routes name. Each has a watch of its own, because a node may not list the others.

use crate::htpasswd::Users;
use k8s_openapi::api::core::v1::Secret;
use keelson_client::informer::{InformerHandle, split_key};
use keelson_client::{Api, Client, Event, Informer, ListParams};
use keelson_net::tls::{self, CertificateDer, Identity};
use keelson_pki::{Certificate, KeyPair, Purpose, Roots, VerifyError};
use parking_lot::RwLock;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use tokio::sync::Notify;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The parsed contents of Secrets, by `namespace/name`.
#[derive(Default)]
pub struct Secrets(RwLock<HashMap<String, Arc<Contents>>>);

/// What one version of a Secret holds.
pub struct Contents {
    pub certificate: Option<Identity>,
    pub authorities: Option<Arc<Authorities>>,
    /// By [`UsersFormat`].
    pub users: [Option<Arc<Users>>; 2],
}

/// How a Secret lists users.
#[derive(Clone, Copy, PartialEq)]
pub enum UsersFormat {
    /// An htpasswd file under the key `auth`.
    File,
    /// A key for each user, with the hash of the password.
    Map,
}

/// Trusted certificates, and the serial numbers that they have revoked.
pub struct Authorities {
    pub roots: Roots,
    revoked: HashSet<Vec<u8>>,
}

impl Authorities {
    fn parse(bundle: &[u8], revocations: Option<&[u8]>) -> Option<Arc<Authorities>> {
        let revoked = revocations
            .map(Certificate::revoked_serials)
            .transpose()
            .ok()?
            .unwrap_or_default();
        Some(Arc::new(Authorities {
            roots: Roots::from_pem(bundle).ok()?,
            revoked,
        }))
    }

    /// Verifies the first certificate of `chain` by at most `depth` of those that follow, and returns it.
    pub fn verify(&self, chain: &[CertificateDer], depth: usize, purpose: Purpose) -> Result<Certificate, VerifyError> {
        let chain = chain.get(..=depth).unwrap_or(chain);
        let leaf = tls::verify(&self.roots, chain, purpose)?;
        if chain
            .iter()
            .flat_map(|der| Certificate::from_der(der))
            .any(|shown| self.revoked.contains(&shown.serial))
        {
            return Err(VerifyError::Invalid("x509: certificate has been revoked".into()));
        }
        Ok(leaf)
    }
}

impl Secrets {
    /// The current version of a Secret.
    pub fn get(&self, key: &str) -> Option<Arc<Contents>> {
        self.0.read().get(key).cloned()
    }

    /// The certificate of a Secret, if it is valid and matches the key.
    pub fn certificate(&self, key: &str) -> Option<Identity> {
        self.0.read().get(key)?.certificate.clone()
    }

    /// The users of a Secret.
    pub fn users(&self, key: &str, format: UsersFormat) -> Option<Arc<Users>> {
        self.0.read().get(key)?.users[format as usize].clone()
    }

    /// Stores a new version of a Secret.
    pub fn put(&self, key: &str, secret: &Secret) {
        let file = |name: &str| {
            let bytes = secret.data.as_ref()?.get(name)?.0.as_slice();
            Some(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes))
        };
        let lines = secret
            .data
            .iter()
            .flatten()
            .map(|(user, hash)| [user.as_bytes(), b":", &hash.0, b"\n"].concat());
        let map = Vec::from_iter(lines.flatten());
        // A token comes with the cluster's `ca.crt`, which must not make it readable for nodes.
        let is_token = secret.type_.as_deref() == Some("kubernetes.io/service-account-token");
        let contents = Contents {
            authorities: file("ca.crt")
                .filter(|_| !is_token)
                .and_then(|bundle| Authorities::parse(bundle, file("ca.crl"))),
            certificate: file("tls.crt")
                .zip(file("tls.key"))
                .and_then(|(chain, key)| Some(KeyPair::from_pem(chain, key).ok()?.into())),
            users: [
                file("auth").and_then(Users::parse).map(Arc::new),
                Users::parse(&map).filter(Users::is_unmistakable).map(Arc::new),
            ],
        };
        self.0.write().insert(key.to_owned(), Arc::new(contents));
    }
}

/// Keeps [`Secrets`] current.
#[derive(Default)]
pub struct Watches {
    pub secrets: Arc<Secrets>,
    running: HashMap<String, (InformerHandle<Secret>, DropGuard)>,
}

impl Watches {
    /// Watches exactly the Secrets `keys`, and notifies `changed` of their changes. Returns whether a watch is new.
    pub fn follow(&mut self, client: &Client, keys: &BTreeSet<String>, changed: &Arc<Notify>) -> bool {
        self.running.retain(|key, _| keys.contains(key));
        self.secrets.0.write().retain(|key, _| keys.contains(key));
        let kept = self.running.len();
        for key in keys {
            self.running.entry(key.clone()).or_insert_with(|| {
                let (namespace, name) = split_key(key);
                let api = Api::<Secret>::namespaced(client.clone(), namespace);
                let informer = Informer::new(api, ListParams::fields(format!("metadata.name={name}")));
                let (secrets, key, changed) = (self.secrets.clone(), key.clone(), changed.clone());
                informer.on_event(move |event| {
                    match event {
                        Event::Deleted(_) => drop(secrets.0.write().remove(&key)),
                        _ => secrets.put(&key, event.object()),
                    }
                    changed.notify_one();
                });
                let stop = CancellationToken::new();
                (informer.run(stop.clone()), stop.drop_guard())
            });
        }
        self.running.len() > kept
    }

    /// Returns when every Secret has been read or found missing.
    pub async fn wait_synced(&self) {
        for (informer, _) in self.running.values() {
            informer.wait_synced().await;
        }
    }
}
