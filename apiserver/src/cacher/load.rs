//! Fills a cache from the store.

use super::objects::Objects;
use super::{Cacher, Object};
use keelson_kinds::stored::keys;
use keelson_machinery::packed::Packer;
use keelson_machinery::status::ApiError;
use keelson_storage::encryption::require_plain;
use keelson_storage::{Error, KeyValue};
use std::sync::Arc;

/// Keys in a page of a long list.
pub(super) const PAGE_KEYS: u64 = 10_000;
/// The fewest objects that are worth a thread of their own.
const OBJECTS_PER_THREAD_MIN: usize = 500;

impl Cacher {
    /// Secrets get none: a dictionary outlives its objects, and sizes would tell how alike two of them are.
    pub(super) fn packer(&self) -> Option<Packer> {
        (!self.kind.is("", "secrets")).then(Packer::default)
    }

    pub(super) fn load_object(&self, kv: &KeyValue, packer: &mut Option<Packer>) -> Object {
        let mut object = Object::load(&self.kind, kv, "");
        if let Some(packer) = packer {
            packer.pack(&mut object.value);
        }
        object
    }

    fn load_next_of_list(&self, kv: &KeyValue, packer: &mut Option<Packer>) -> Arc<Object> {
        let mut object = Object::load(&self.kind, kv, "");
        if let Some(packer) = packer {
            packer.pack_next_of_list(&mut object.value);
        }
        Arc::new(object)
    }

    /// The outer error is the store's, the inner one that of a conversion webhook.
    pub(super) async fn load(self: &Arc<Self>) -> Result<Result<(), ApiError>, Error> {
        let (mut objects, mut packers, end) =
            (Objects::default(), Vec::new(), keys::prefix_end(self.prefix.as_bytes()));
        let first = self.storage.list(self.prefix.as_bytes(), &end, PAGE_KEYS, 0).await?;
        let (at, mut next) = (first.revision, Some(first));
        while let Some(mut page) = next {
            if let Err(error) = self.convert(&mut page.items).await {
                return Ok(Err(error));
            }
            page.items.iter().try_for_each(require_plain)?;
            let read_on = async {
                match page.items.last().filter(|_| page.count > page.items.len() as u64) {
                    Some(last) => self
                        .storage
                        .list(&[&last.key[..], &[0]].concat(), &end, PAGE_KEYS, at)
                        .await
                        .map(Some),
                    None => Ok(None),
                }
            };
            let loaded;
            (loaded, next) = tokio::try_join!(self.load_page(&page.items, &mut packers), read_on)?;
            for object in loaded {
                objects.insert(object);
            }
        }
        let (follower, all) = (self.follower.get().cloned(), objects.clone());
        let reset = move || follower.map(|follower| follower.reset(&mut all.readable()));
        let is_reported = compute(objects.len(), reset).await?.is_some();
        let mut state = self.state.lock();
        // It may have come in the meantime.
        if let Some(follower) = self.follower.get().filter(|_| !is_reported) {
            follower.reset(&mut objects.readable());
        }
        state.reset(objects, at);
        self.snapshots.lock().clear();
        self.reached.send_replace(at);
        Ok(Ok(()))
    }

    /// Checks and packs objects on all cores. The `packers` keep what they have learned for the next page.
    async fn load_page(
        self: &Arc<Self>,
        page: &[KeyValue],
        packers: &mut Vec<Packer>,
    ) -> Result<Vec<Arc<Object>>, Error> {
        let threads = tokio::runtime::Handle::current().metrics().num_workers();
        let mut shares = Vec::new();
        for share in page.chunks(page.len().div_ceil(threads).max(OBJECTS_PER_THREAD_MIN)) {
            let (cacher, share, mut packer) = (self.clone(), share.to_vec(), packers.pop().or_else(|| self.packer()));
            shares.push(compute(share.len(), move || {
                let objects = Vec::from_iter(share.iter().map(|kv| cacher.load_next_of_list(kv, &mut packer)));
                (objects, packer)
            }));
        }
        let mut all = Vec::with_capacity(page.len());
        for (objects, packer) in futures::future::try_join_all(shares).await? {
            all.extend(objects);
            packers.extend(packer);
        }
        Ok(all)
    }
}

/// Does `work` on so many objects, off the runtime's threads if they are many.
async fn compute<T: Send + 'static>(objects: usize, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Error> {
    if objects < OBJECTS_PER_THREAD_MIN {
        return Ok(work());
    }
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| Error::Other(error.to_string()))
}
