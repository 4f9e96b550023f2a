//! Lists: from the cache, from the copy that earlier pages were read from, or from the store.
use super::objects::Candidates;
use super::objects::Objects;
use super::options::{self, Read};
use super::select::Selection;
use super::{Cacher, ListOptions, Page, token, too_large};
use crate::flow_control::heavy::{self, Tenant};
use keelson_kinds::conversion::by_webhook;
use keelson_kinds::stored::keys;
use keelson_kinds::stored::object::Object;
use keelson_machinery::status::ApiError;
use keelson_storage::{Error, Revision};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

/// Keys a request when a list is read from the store under a selector.
const STORE_PAGE_KEYS: u64 = 1_000;

/// A scan lets other tasks run after so many objects.
const SCANNED_PER_TURN: usize = 512;

/// One page to be made: where it starts, how long it may be.
struct Ask<'a> {
    selection: &'a Selection,
    /// What the tokens are relative to.
    prefix: &'a [u8],
    start: Vec<u8>,
    /// How many objects there are from the start on, where the token says so.
    left: Option<u64>,
    limit: usize,
}

impl Cacher {
    pub async fn list(self: &Arc<Self>, o: &ListOptions) -> Result<Page, ApiError> {
        let _span = keelson_trace::Span::child("cacher.GetList").with("type", &self.kind.plural);
        let mut read = options::list(o)?;
        let prefix = keys::list_prefix(&self.kind, &o.namespace);
        let selection = Selection::new(self.kind.clone(), &o.namespace, o.labels.clone(), o.fields.clone())
            .including_damaged(o.include_damaged);
        // Upstream's cache has always ignored a limit on "whatever you have".
        let limit = if read == Read::Any && o.continue_token.is_empty() {
            0
        } else {
            o.limit
        };
        let mut ask = Ask {
            start: selection.prefix.to_vec(),
            selection: &selection,
            prefix: prefix.as_bytes(),
            left: None,
            limit: usize::try_from(limit).unwrap_or(usize::MAX),
        };
        if !o.continue_token.is_empty() {
            let place = token::decode(&o.continue_token, ask.prefix)?;
            (ask.start, ask.left) = (place.start, place.left);
            read = Revision::try_from(place.revision).map_or(Read::Newest, Read::Exactly);
        }
        let page = match read {
            Read::Exactly(revision) => match self.view_at(revision) {
                Some(objects) => Ok(self.page(&objects, revision, &ask).await),
                None => {
                    let tenant = heavy::wait_to_copy().await?;
                    self.read_store(revision, &ask, tenant).await
                }
            },
            read => match self.view(read).await {
                Ok(Some((objects, revision))) => Ok(self.page(&objects, revision, &ask).await),
                Ok(None) => self.read_store(0, &ask, None).await,
                // Objects that cannot be converted must not block other namespaces, or their deletion.
                Err(_)
                    if !o.namespace.is_empty()
                        && !matches!(read, Read::AtLeast(_))
                        && by_webhook(&self.kind).is_some() =>
                {
                    self.read_store(0, &ask, None).await
                }
                Err(e) => return Err(e),
            },
        };
        match page {
            Ok(page) => Ok(page),
            Err(Error::Compacted) if !o.continue_token.is_empty() => Err(expired(&ask)),
            Err(Error::Future) => {
                let asked = if let Read::Exactly(r) = read { r } else { 0 };
                Err(too_large(asked, self.storage.current_revision().await?))
            }
            Err(e) => Err(e.into()),
        }
    }

    /// The content as fresh as `read` asks. `None`: the cache lags behind, the store must answer itself.
    pub(super) async fn view(self: &Arc<Self>, read: Read) -> Result<Option<(Objects, Revision)>, ApiError> {
        loop {
            self.loaded().await?;
            match read {
                Read::Any => {}
                Read::Newest if seeded!(StaleList) => {}
                Read::AtLeast(r) | Read::Exactly(r) => self.fresh(r).await?,
                Read::Newest => {
                    let now = self.storage.current_revision().await?;
                    if let Err(e) = self.fresh(now).await {
                        tracing::warn!(prefix = self.prefix, error = %e, "the watch cache lags behind");
                        return Ok(None);
                    }
                }
            }
            let state = self.state.lock();
            // It may have been put to rest in between.
            if state.revision > 0 {
                return Ok(Some((state.objects.clone(), state.revision)));
            }
        }
    }

    /// The content at exactly that revision, if pages of it were read lately. Nothing else is answered from
    /// memory: a revision that the store has compacted must expire here too.
    fn view_at(&self, revision: Revision) -> Option<Objects> {
        self.snapshots.lock().find(revision, Instant::now())
    }

    /// All objects that `selection` matches.
    pub(super) async fn select(&self, objects: &Objects, selection: &Selection) -> Vec<Arc<Object>> {
        self.counts.lists.fetch_add(1, Ordering::Relaxed);
        let items = self
            .scan(&mut objects.candidates(selection, &selection.prefix), selection, 0)
            .await;
        self.counts.returned.fetch_add(items.len(), Ordering::Relaxed);
        items
    }

    /// The next `limit` candidates that match; all of them if that is 0.
    async fn scan(&self, candidates: &mut Candidates<'_>, selection: &Selection, limit: usize) -> Vec<Arc<Object>> {
        let (mut items, mut scanned) = (Vec::new(), 0);
        while (limit == 0 || items.len() < limit)
            && let Some(object) = candidates.next()
        {
            items.extend(selection.matches(object).then(|| object.clone()));
            scanned += 1;
            if scanned % SCANNED_PER_TURN == 0 && !selection.everything {
                tokio::task::yield_now().await;
            }
        }
        self.counts.scanned.fetch_add(scanned, Ordering::Relaxed);
        items
    }

    async fn page(&self, objects: &Objects, revision: Revision, ask: &Ask<'_>) -> Page {
        let mut rest = objects.candidates(ask.selection, &ask.start);
        let items = self.scan(&mut rest, ask.selection, ask.limit).await;
        self.counts.lists.fetch_add(1, Ordering::Relaxed);
        self.counts.returned.fetch_add(items.len(), Ordering::Relaxed);
        if ask.limit == 0 || items.len() < ask.limit {
            return finish(items, revision, false, None, ask);
        }
        let (more, remaining) = if ask.selection.everything {
            let taken = items.len() as u64;
            let is_whole = ask.start == self.prefix.as_bytes();
            let all = ask.left.or_else(|| is_whole.then_some(objects.len() as u64));
            // The token is the client's: whether more comes is seen here.
            match rest.next() {
                None => (false, None),
                Some(_) => (
                    true,
                    Some(all.map_or_else(|| 1 + rest.count() as u64, |n| n.saturating_sub(taken).max(1))),
                ),
            }
        } else {
            (!self.scan(&mut rest, ask.selection, 1).await.is_empty(), None)
        };
        if more {
            self.snapshots.lock().keep(revision, objects, Instant::now());
        }
        finish(items, revision, more, remaining, ask)
    }

    /// Reads a page from the store. Its objects are copies, which count against `tenant` for as long as they exist.
    async fn read_store(&self, at: Revision, ask: &Ask<'_>, tenant: Option<Tenant>) -> Result<Page, Error> {
        let (mut at, mut start, end) = (at, ask.start.clone(), ask.selection.end());
        let chunk = match ask.limit {
            0 => super::load::PAGE_KEYS,
            n if ask.selection.everything => n as u64,
            _ => STORE_PAGE_KEYS,
        };
        let (mut items, mut more, mut remaining) = (Vec::new(), false, None);
        loop {
            let mut page = self.storage.list(&start, &end, chunk, at).await?;
            self.convert(&mut page.items)
                .await
                .map_err(|e| Error::Other(e.message))?;
            if at == 0 {
                at = page.revision;
            }
            let mut left = page.count;
            for kv in &page.items {
                keelson_storage::encryption::require_plain(kv)?;
                let mut object = Some(Object::load(&self.kind, kv, "")).filter(|o| ask.selection.matches(o));
                if ask.limit > 0 && items.len() >= ask.limit {
                    more |= object.is_some();
                } else {
                    if let (Some(object), Some(tenant)) = (&mut object, &tenant) {
                        object.value = tenant.count_until_dropped(object.value.unpack()).into();
                    }
                    items.extend(object.map(Arc::new));
                    left = left.saturating_sub(1);
                }
            }
            let full = ask.limit > 0 && items.len() >= ask.limit;
            if full && ask.selection.everything {
                (more, remaining) = (left > 0, Some(left));
            }
            let last = page.items.last().filter(|_| page.count > page.items.len() as u64);
            match last {
                Some(kv) if !(more || full && ask.selection.everything) => {
                    start = kv.key.to_vec();
                    start.push(0);
                }
                _ => return Ok(finish(items, at, more, remaining, ask)),
            }
        }
    }
}

fn finish(items: Vec<Arc<Object>>, revision: Revision, more: bool, remaining: Option<u64>, ask: &Ask<'_>) -> Page {
    let token =
        |last: &Arc<Object>| token::encode(ask.prefix, &last.key, i64::try_from(revision).unwrap_or(-1), remaining);
    let continue_token = items.last().filter(|_| more).map(token).unwrap_or_default();
    Page {
        items,
        revision,
        remaining: remaining.filter(|_| more),
        continue_token,
    }
}

/// Upstream: storage/etcd3/errors.go, handleCompactedErrorForPaging.
fn expired(ask: &Ask<'_>) -> ApiError {
    let mut e = ApiError::gone(
        "The provided continue parameter is too old to display a consistent list result. You can start a new list \
         without the continue parameter, or use the continue token in this response to retrieve the remainder of the \
         results. Continuing with the provided token results in an inconsistent list - objects that were created, \
         modified, or deleted between the time the first chunk was returned and now may show up in the list.",
    );
    e.continue_token = token::inconsistent(&ask.start, ask.prefix);
    e
}
