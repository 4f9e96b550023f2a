//! `--etcd-prefix`: a store whose objects stand below another root than [`ROOT`].
//!
//! The rest of the server knows only [`ROOT`]. Keys outside of it pass unchanged: the compactor's key is shared by all
//! clusters on one etcd, as upstream's is.
use super::{Error, Guarded, KeyValue, ListResult, Revision, Storage, VersionTxn, WatchItem, WatchReceiver};
use async_trait::async_trait;
use bytes::Bytes;
use keelson_api_common::keys::ROOT;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Returns `inner` with all objects below `prefix`, which is cleaned like an absolute path.
pub fn prefixed(inner: Arc<dyn Storage>, prefix: &str) -> Arc<dyn Storage> {
    let root = Root::new(prefix);
    if root.0 == ROOT {
        inner
    } else {
        Arc::new(Prefixed { inner, root })
    }
}

/// Begins and ends with a slash.
#[derive(Clone)]
struct Root(Bytes);

impl Root {
    fn new(prefix: &str) -> Root {
        let mut parts = Vec::new();
        for part in prefix.split('/') {
            match part {
                "" | "." => {}
                ".." => drop(parts.pop()),
                _ => parts.push(part),
            }
        }
        Root(parts.iter().fold("/".to_owned(), |root, part| root + part + "/").into())
    }

    fn stored(&self, key: &[u8]) -> Vec<u8> {
        key.strip_prefix(ROOT.as_bytes())
            .map_or_else(|| key.to_vec(), |rest| [&self.0, rest].concat())
    }

    /// The reverse of [`Root::stored`].
    fn restore(&self, key: &mut Bytes) {
        if let Some(rest) = key.strip_prefix(&*self.0) {
            *key = [ROOT.as_bytes(), rest].concat().into();
        }
    }

    fn restore_all<'a>(&self, values: impl IntoIterator<Item = &'a mut KeyValue>) {
        values.into_iter().for_each(|kv| self.restore(&mut kv.key));
    }

    fn restore_outcome(&self, mut outcome: Guarded) -> Guarded {
        if let Guarded::Conflict { current, .. } = &mut outcome {
            self.restore_all(current);
        }
        outcome
    }

    fn restore_event(&self, item: &mut WatchItem) {
        if let WatchItem::Put {
            kv: KeyValue { key, .. },
            prev,
            ..
        }
        | WatchItem::Delete { key, prev, .. } = item
        {
            self.restore(key);
            self.restore_all(prev);
        }
    }
}

struct Prefixed {
    inner: Arc<dyn Storage>,
    root: Root,
}

#[async_trait]
impl Storage for Prefixed {
    async fn get(&self, key: &[u8]) -> Result<(Option<KeyValue>, Revision), Error> {
        let (mut found, revision) = self.inner.get(&self.root.stored(key)).await?;
        self.root.restore_all(&mut found);
        Ok((found, revision))
    }

    async fn list(&self, start: &[u8], end: &[u8], limit: u64, at: Revision) -> Result<ListResult, Error> {
        let (start, end) = (self.root.stored(start), self.root.stored(end));
        let mut list = self.inner.list(&start, &end, limit, at).await?;
        self.root.restore_all(&mut list.items);
        Ok(list)
    }

    async fn put(&self, key: &[u8], value: Bytes, expected: Revision, ttl_seconds: u64) -> Result<Guarded, Error> {
        let key = self.root.stored(key);
        let outcome = self.inner.put(&key, value, expected, ttl_seconds).await?;
        Ok(self.root.restore_outcome(outcome))
    }

    async fn put_leased(&self, key: &[u8], value: Bytes, ttl_seconds: u64) -> Result<i64, Error> {
        self.inner.put_leased(&self.root.stored(key), value, ttl_seconds).await
    }

    async fn keep_alive(&self, lease: i64) -> Result<(), Error> {
        self.inner.keep_alive(lease).await
    }

    async fn delete(&self, key: &[u8], expected: Revision) -> Result<Guarded, Error> {
        let outcome = self.inner.delete(&self.root.stored(key), expected).await?;
        Ok(self.root.restore_outcome(outcome))
    }

    async fn watch(&self, prefix: &[u8], from: Revision, with_previous: bool) -> Result<WatchReceiver, Error> {
        let mut batches = self.inner.watch(&self.root.stored(prefix), from, with_previous).await?;
        let (sender, receiver) = mpsc::channel(1);
        let root = self.root.clone();
        tokio::spawn(async move {
            // A reader that has gone ends the inner watch at once, also where no event comes.
            while let Some(mut batch) = tokio::select! { batch = batches.recv() => batch, () = sender.closed() => None }
            {
                batch.iter_mut().flatten().for_each(|item| root.restore_event(item));
                if sender.send(batch).await.is_err() {
                    break;
                }
            }
        });
        Ok(receiver)
    }

    async fn request_progress(&self, prefix: &[u8]) -> Result<(), Error> {
        self.inner.request_progress(&self.root.stored(prefix)).await
    }

    fn stored_key(&self, key: &[u8]) -> Vec<u8> {
        self.root.stored(key)
    }

    async fn compact(&self, revision: Revision) -> Result<(), Error> {
        self.inner.compact(revision).await
    }

    async fn current_revision(&self) -> Result<Revision, Error> {
        self.inner.current_revision().await
    }

    async fn put_version(&self, key: &[u8], version: u64, value: Bytes) -> Result<VersionTxn, Error> {
        self.inner.put_version(&self.root.stored(key), version, value).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_are_cleaned() {
        for (prefix, root) in [
            ("registry/", ROOT),
            ("", "/"),
            ("//a/./b/../c", "/a/c/"),
            ("../a", "/a/"),
        ] {
            assert_eq!(Root::new(prefix).0, root, "{prefix:?}");
        }
    }
}
