//! The Secrets that routes name. Each has a watch of its own, because a node may not list the others.

use crate::htpasswd::Users;
use k8s_openapi::api::core::v1::Secret;
use keelson_client::informer::{InformerHandle, split_key};
use keelson_client::{Api, Client, Event, Informer, ListParams};
use keelson_net::tls::Identity;
use keelson_pki::KeyPair;
use parking_lot::RwLock;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use tokio::sync::Notify;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The parsed contents of Secrets, by `namespace/name`.
#[derive(Default)]
pub struct Secrets(RwLock<HashMap<String, Contents>>);

struct Contents {
    certificate: Option<Identity>,
    users: Option<Arc<Users>>,
}

impl Secrets {
    /// The certificate of a Secret, if it is valid and matches the key.
    pub fn certificate(&self, key: &str) -> Option<Identity> {
        self.0.read().get(key)?.certificate.clone()
    }

    /// The htpasswd file of a Secret.
    pub fn users(&self, key: &str) -> Option<Arc<Users>> {
        self.0.read().get(key)?.users.clone()
    }

    /// Stores a new version of a Secret.
    pub fn put(&self, key: &str, secret: &Secret) {
        let file = |name: &str| {
            let bytes = secret.data.as_ref()?.get(name)?.0.as_slice();
            Some(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes))
        };
        let contents = Contents {
            certificate: file("tls.crt")
                .zip(file("tls.key"))
                .and_then(|(chain, key)| Some(KeyPair::from_pem(chain, key).ok()?.into())),
            users: file("auth").and_then(Users::parse).map(Arc::new),
        };
        self.0.write().insert(key.to_owned(), contents);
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
