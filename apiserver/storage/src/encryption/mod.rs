//! Encryption at rest: a [`Storage`] that encrypts values on their way to another, in kube-apiserver's formats.
//!
//! The first provider of a resource writes, and all of them read. A value that cannot be decrypted is an error and is
//! never skipped: controllers would take its object for deleted.
mod cipher;
mod config;
mod kms;
mod providers;

use super::{
    Error, Guarded, HealthCheck, KeyValue, ListResult, Revision, Storage, VersionTxn, WatchItem, WatchReceiver,
};
use arc_swap::ArcSwap;
use async_trait::async_trait;
use bytes::Bytes;
use keelson_api_common::config_file;
use keelson_api_common::reload::{Apply, Reloader};
use providers::Providers;
use std::path::PathBuf;
use std::sync::Arc;

/// Every encrypted value begins so.
const PREFIX: &str = "k8s:enc:";
const RELOADS: &str = "apiserver_encryption_config_controller_automatic_reloads_total";

/// `--encryption-provider-config` and its companion.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// An EncryptionConfiguration. Without one, nothing is encrypted.
    pub config: Option<PathBuf>,
    /// Whether changes of the file apply without a restart.
    pub reloads: bool,
}

/// Wraps `inner` if the options name a file.
pub fn wrap(inner: Arc<dyn Storage>, options: &Options, reloader: &Reloader) -> Result<Arc<dyn Storage>, String> {
    let Some(path) = &options.config else { return Ok(inner) };
    let bytes = config_file::contents(path)?;
    let providers = config::parse(&bytes).map_err(|e| format!("{}: {e}", path.display()))?;
    let providers = Arc::new(ArcSwap::from_pointee(providers));
    if options.reloads {
        let providers = providers.clone();
        let apply: Apply = Box::new(move |bytes| Box::pin(reload(providers.clone(), bytes)));
        reloader.follow(path.clone(), bytes, RELOADS, apply);
    }
    Ok(Arc::new(Encrypted {
        inner,
        providers,
        reloads: options.reloads,
    }))
}

async fn reload(current: Arc<ArcSwap<Providers>>, bytes: Vec<u8>) -> Result<(), String> {
    let next = config::parse(&bytes)?;
    next.check().await?;
    current.store(Arc::new(next));
    Ok(())
}

fn undecryptable(kv: &KeyValue, why: &str) -> Error {
    Error::Undecryptable(format!(
        "unable to transform key {:?}: {why}",
        String::from_utf8_lossy(&kv.key)
    ))
}

/// Fails for a value that is still encrypted, because no configuration covers its resource.
pub fn require_plain(kv: &KeyValue) -> Result<(), Error> {
    match kv.value.starts_with(PREFIX.as_bytes()) {
        true => Err(undecryptable(kv, "identity transformer tried to read encrypted data")),
        false => Ok(()),
    }
}

#[derive(Clone)]
struct Encrypted {
    inner: Arc<dyn Storage>,
    providers: Arc<ArcSwap<Providers>>,
    reloads: bool,
}

impl Encrypted {
    async fn encrypt(&self, key: &[u8], value: Bytes) -> Result<Bytes, Error> {
        match self.providers.load_full().of(key).first() {
            Some(writer) => writer
                .seal(value, &self.inner.stored_key(key))
                .await
                .map_err(Error::Other),
            None => Ok(value),
        }
    }

    async fn decrypt(&self, kv: &mut KeyValue) -> Result<(), Error> {
        let all = self.providers.load_full();
        let providers = all.of(&kv.key);
        if providers.is_empty() {
            return require_plain(kv);
        }
        let (context, mut failure) = (self.inner.stored_key(&kv.key), None);
        for (i, provider) in providers.iter().enumerate() {
            match provider.open(&kv.value, &context).await {
                Some(Ok((plain, is_stale))) => {
                    (kv.value, kv.is_stale) = (plain, is_stale || i > 0);
                    return Ok(());
                }
                // A later key may have the same name.
                Some(Err(why)) => failure = Some(why),
                None => {}
            }
        }
        Err(undecryptable(
            kv,
            failure.as_deref().unwrap_or("no matching prefix found"),
        ))
    }

    async fn decrypt_outcome(&self, mut outcome: Guarded) -> Result<Guarded, Error> {
        if let Guarded::Conflict { current: Some(kv), .. } = &mut outcome {
            self.decrypt(kv).await?;
        }
        Ok(outcome)
    }

    async fn decrypt_batch(&self, batch: Result<Vec<WatchItem>, Error>) -> Result<Vec<WatchItem>, Error> {
        let mut items = batch?;
        for item in &mut items {
            if let WatchItem::Put { kv, .. } = item {
                self.decrypt(kv).await?;
            }
            if let WatchItem::Put { prev: Some(kv), .. } | WatchItem::Delete { prev: Some(kv), .. } = item {
                self.decrypt(kv).await?;
            }
        }
        Ok(items)
    }
}

#[async_trait]
impl Storage for Encrypted {
    async fn get(&self, key: &[u8]) -> Result<(Option<KeyValue>, Revision), Error> {
        let (mut found, revision) = self.inner.get(key).await?;
        if let Some(kv) = &mut found {
            self.decrypt(kv).await?;
        }
        Ok((found, revision))
    }

    async fn list(&self, start: &[u8], end: &[u8], limit: u64, at: Revision) -> Result<ListResult, Error> {
        let mut list = self.inner.list(start, end, limit, at).await?;
        for kv in &mut list.items {
            self.decrypt(kv).await?;
            tokio::task::coop::consume_budget().await;
        }
        Ok(list)
    }

    async fn put(&self, key: &[u8], value: Bytes, expected: Revision, ttl_seconds: u64) -> Result<Guarded, Error> {
        let value = self.encrypt(key, value).await?;
        self.decrypt_outcome(self.inner.put(key, value, expected, ttl_seconds).await?)
            .await
    }

    async fn put_leased(&self, key: &[u8], value: Bytes, ttl_seconds: u64) -> Result<i64, Error> {
        self.inner
            .put_leased(key, self.encrypt(key, value).await?, ttl_seconds)
            .await
    }

    async fn keep_alive(&self, lease: i64) -> Result<(), Error> {
        self.inner.keep_alive(lease).await
    }

    async fn delete(&self, key: &[u8], expected: Revision) -> Result<Guarded, Error> {
        self.decrypt_outcome(self.inner.delete(key, expected).await?).await
    }

    async fn watch(&self, prefix: &[u8], from: Revision, with_previous: bool) -> Result<WatchReceiver, Error> {
        let mut batches = self.inner.watch(prefix, from, with_previous).await?;
        if !self.reloads && self.providers.load().of(prefix).is_empty() {
            return Ok(batches);
        }
        let (sender, receiver) = tokio::sync::mpsc::channel(1);
        let this = self.clone();
        tokio::spawn(async move {
            while let Some(batch) = tokio::select! { batch = batches.recv() => batch, () = sender.closed() => None } {
                let batch = this.decrypt_batch(batch).await;
                let is_last = batch.is_err();
                if sender.send(batch).await.is_err() || is_last {
                    break;
                }
            }
        });
        Ok(receiver)
    }

    async fn request_progress(&self, prefix: &[u8]) -> Result<(), Error> {
        self.inner.request_progress(prefix).await
    }

    async fn compact(&self, revision: Revision) -> Result<(), Error> {
        self.inner.compact(revision).await
    }

    async fn current_revision(&self) -> Result<Revision, Error> {
        self.inner.current_revision().await
    }

    async fn put_version(&self, key: &[u8], version: u64, value: Bytes) -> Result<VersionTxn, Error> {
        self.inner.put_version(key, version, value).await
    }

    fn encrypts(&self, key: &[u8]) -> bool {
        !self.providers.load().of(key).is_empty()
    }

    fn health_check(&self) -> Option<HealthCheck> {
        let providers = self.providers.load_full();
        if providers.plugins.is_empty() && !self.reloads {
            return None;
        }
        Some(("kms-providers", Box::pin(async move { providers.check().await })))
    }
}
