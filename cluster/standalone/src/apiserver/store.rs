//! Where the API server keeps its objects: an etcd, or a datastore in this process.

use keelson_kvstore as kvstore;
use keelson_stdx::failure::{Context, Result};
use keelson_storage::prefixed::prefixed;
use keelson_storage::{Storage, etcd_client};
use std::path::PathBuf;
use std::sync::Arc;

pub enum Options {
    Etcd(etcd_client::Options),
    /// The folder of the datastore.
    Own(PathBuf),
}

pub struct Store {
    storage: Arc<dyn Storage>,
    /// The datastore, if it is in this process.
    own: Option<kvstore::Server>,
}

impl Store {
    /// Opens the store, with all objects below `prefix`.
    pub(super) async fn open(options: Options, prefix: &str) -> Result<Store> {
        match options {
            Options::Etcd(options) => Ok(Store {
                storage: prefixed(
                    Arc::new(etcd_client::connect(&options).context(|| "use --etcd-servers")?),
                    prefix,
                ),
                own: None,
            }),
            Options::Own(folder) => {
                let shown = folder.display().to_string();
                let server = kvstore::Server::start(kvstore::Options::new("default", folder)).await;
                let server = server.context(|| format!("start the datastore in {shown}"))?;
                Ok(Store {
                    storage: prefixed(Arc::new(keelson_embedded_storage::new(server.kv())), prefix),
                    own: Some(server),
                })
            }
        }
    }

    pub fn storage(&self) -> Arc<dyn Storage> {
        self.storage.clone()
    }

    /// Why the datastore can go on no longer. An etcd may come back, and is waited for.
    pub async fn failed(&self) -> String {
        match &self.own {
            Some(server) => server.failed().await,
            None => std::future::pending().await,
        }
    }

    /// Writes down what the datastore still has to.
    pub async fn close(self) {
        if let Some(server) = self.own {
            server.shutdown().await;
        }
    }
}
