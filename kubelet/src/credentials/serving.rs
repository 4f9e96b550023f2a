//! The certificate of the node's own port, from the signer `kubernetes.io/kubelet-serving`.

use super::request::{self, Purpose};
use super::store::Store;
use keelson_client::Client;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Keeps a file current that the server reads whenever it changes.
pub struct ServingCertificate {
    store: Store,
    node_name: String,
    names: BTreeSet<String>,
}

impl ServingCertificate {
    /// `names` are the node's host names and addresses; `cert_dir` is absolute.
    pub fn new(cert_dir: &Path, node_name: &str, names: BTreeSet<String>) -> Self {
        ServingCertificate {
            store: Store::new(cert_dir, "server"),
            node_name: node_name.to_owned(),
            names,
        }
    }

    /// The file with certificate and key. It is missing until the first request is approved.
    pub fn path(&self) -> PathBuf {
        self.store.current()
    }

    /// Requests a certificate whenever there is none, it is due, or it lacks a name. Never returns.
    pub async fn rotate(self, client: Client) {
        let mut backoff = super::RETRY;
        loop {
            if let Some(pair) = self.store.load().filter(|pair| pair.names.is_superset(&self.names)) {
                super::sleep_until(pair.renew_at).await;
            }
            super::pause(&mut backoff, "serving", self.renew(&client).await).await;
        }
    }

    /// Gets one new certificate.
    pub async fn renew(&self, client: &Client) -> keelson_stdx::failure::Result<()> {
        let purpose = Purpose::Serving(self.names.iter().cloned().collect());
        self.store
            .save(&request::issue(client, &self.node_name, purpose, &|_| {}).await?)
    }
}
