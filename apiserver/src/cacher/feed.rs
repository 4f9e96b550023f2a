//! What keeps a cache current: a list, then a watch, until nobody needs it.
use super::Cacher;
use super::state::Objects;
use imbl::OrdMap;
use keelson_kinds::conversion;
use keelson_kinds::stored::keys;
use keelson_kinds::stored::object::Object;
use keelson_machinery::status::ApiError;
use keelson_stdx::Backoff;
use keelson_storage::encryption::require_plain;
use keelson_storage::{Error, Revision, WatchItem, WatchReceiver};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Keys a page of the first list.
pub(super) const PAGE_KEYS: u64 = 10_000;
/// Between attempts to reach a store that failed.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// Why a feed ended a turn.
enum End {
    /// The history has a gap: list again.
    Relist,
    /// The watch was cut: go on where it ended.
    Resume,
    Rest,
    /// A conversion webhook failed. The cache rests, and the next reader tries again.
    Unconverted(ApiError),
}

pub(super) async fn run(cacher: Arc<Cacher>) {
    let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
    let mut end = End::Relist;
    loop {
        let turn = match end {
            End::Rest => return rest(&cacher, None),
            End::Unconverted(e) => return rest(&cacher, Some(e)),
            End::Relist => load(&cacher).await,
            End::Resume => Ok(Ok(())),
        };
        cacher
            .unreadable
            .send_replace(turn.clone().err().filter(|e| matches!(e, Error::Undecryptable(_))));
        end = match turn {
            Ok(Ok(())) => follow(&cacher, &mut backoff).await,
            Ok(Err(e)) => End::Unconverted(e),
            Err(e) => {
                tracing::warn!(prefix = cacher.prefix, error = %e, "load the watch cache");
                End::Relist
            }
        };
        if !matches!(end, End::Rest | End::Unconverted(_)) {
            tokio::select! {
                () = cacher.stop.cancelled() => end = End::Rest,
                () = tokio::time::sleep(backoff.next_pause()) => {}
            }
        }
    }
}

/// Drops everything; the next reader starts anew.
fn rest(cacher: &Cacher, failure: Option<ApiError>) {
    let mut state = cacher.state.lock();
    state.reset(OrdMap::new(), 0);
    cacher.reached.send_replace(0);
    cacher.snapshots.lock().clear();
    state.fed = false;
    if let Some(error) = failure {
        tracing::warn!(prefix = cacher.prefix, %error, "convert objects for the watch cache");
        cacher.failure.send_replace(Some(error));
    }
}

/// The outer error is the store's, the inner one that of a conversion webhook.
async fn load(cacher: &Cacher) -> Result<Result<(), ApiError>, Error> {
    let (mut objects, mut at): (Objects, Revision) = (OrdMap::new(), 0);
    let mut start = cacher.prefix.as_bytes().to_vec();
    let end = keys::prefix_end(&start);
    loop {
        let mut page = cacher.storage.list(&start, &end, PAGE_KEYS, at).await?;
        if let Err(e) = cacher.convert(&mut page.items).await {
            return Ok(Err(e));
        }
        if at == 0 {
            at = page.revision;
        }
        let more = page.count > page.items.len() as u64;
        for kv in &page.items {
            require_plain(kv)?;
            let object = Object::load(&cacher.kind, kv, "");
            objects.insert(object.key.clone(), Arc::new(object));
        }
        match page.items.last() {
            Some(last) if more => {
                start = last.key.to_vec();
                start.push(0);
            }
            _ => break,
        }
    }
    let mut state = cacher.state.lock();
    if let Some(f) = cacher.follower.get() {
        f.reset(&mut objects.values().filter(|o| !o.is_damaged));
    }
    state.reset(objects, at);
    cacher.snapshots.lock().clear();
    cacher.reached.send_replace(at);
    Ok(Ok(()))
}

async fn follow(cacher: &Cacher, backoff: &mut Backoff) -> End {
    let from = cacher.state.lock().revision;
    let mut events = match cacher.storage.watch(cacher.prefix.as_bytes(), from).await {
        Ok(events) => events,
        Err(e) => return ended(cacher, &e),
    };
    let mut tick = tokio::time::interval_at(tokio::time::Instant::now() + cacher.timing.tick, cacher.timing.tick);
    let mut bookmark_due = false;
    loop {
        tokio::select! {
            () = cacher.stop.cancelled() => return End::Rest,
            _ = tick.tick() => {
                if std::mem::take(&mut bookmark_due) {
                    cacher.state.lock().bookmark();
                }
                if idle(cacher) {
                    return End::Rest;
                }
                // Bookmarks go out with the answer, so that they carry a fresh revision.
                bookmark_due = cacher.state.lock().wants_bookmarks();
                if bookmark_due && let Err(e) = cacher.storage.request_progress(cacher.prefix.as_bytes()).await {
                    tracing::debug!(prefix = cacher.prefix, error = %e, "request progress");
                }
            }
            batch = next(&mut events) => match batch {
                Ok(mut items) => {
                    if let Err(e) = convert(cacher, &mut items).await {
                        return End::Unconverted(e);
                    }
                    backoff.reset();
                    if apply(cacher, items) && std::mem::take(&mut bookmark_due) {
                        cacher.state.lock().bookmark();
                    }
                }
                Err(e) => return ended(cacher, &e),
            },
        }
    }
}

async fn convert(cacher: &Cacher, items: &mut [WatchItem]) -> Result<(), ApiError> {
    if conversion::by_webhook(&cacher.kind).is_none() {
        return Ok(());
    }
    let mut values = Vec::new();
    for item in items {
        if let WatchItem::Put { kv, .. } = item {
            values.push(&mut kv.value);
        }
    }
    conversion::to_served(&cacher.kind, &mut values).await
}

async fn next(events: &mut WatchReceiver) -> Result<Vec<WatchItem>, Error> {
    let ended = || Err(Error::Unavailable("watch ended".into()));
    let items = events.recv().await.unwrap_or_else(ended)?;
    for item in &items {
        if let WatchItem::Put { kv, .. } = item {
            require_plain(kv)?;
        }
    }
    Ok(items)
}

fn ended(cacher: &Cacher, e: &Error) -> End {
    if matches!(e, Error::Compacted | Error::Undecryptable(_)) {
        return End::Relist;
    }
    tracing::debug!(prefix = cacher.prefix, error = %e, "the watch of the store was cut");
    End::Resume
}

/// Whether progress was among the items.
fn apply(cacher: &Cacher, items: Vec<WatchItem>) -> bool {
    let (now, mut progressed) = (Instant::now(), false);
    let mut state = cacher.state.lock();
    for item in items {
        match item {
            WatchItem::Put { kv, .. } => {
                let last_uid = state.objects.get(&kv.key).map_or("", |last| last.meta.uid.as_str());
                let object = Object::load(&cacher.kind, &kv, last_uid);
                // A follower keeps the last version that could be read.
                if !object.is_damaged {
                    cacher.report_put(&object);
                }
                state.apply(kv.key, Some(Arc::new(object)), kv.mod_revision, now);
            }
            WatchItem::Delete { key, revision, .. } => {
                cacher.report_removed(&key);
                state.apply(key, None, revision, now);
            }
            WatchItem::Progress(revision) => {
                state.progress(revision);
                progressed = true;
            }
        }
    }
    let revision = state.revision;
    // Under the lock, so that a reader who sees the revision finds the objects.
    cacher
        .reached
        .send_if_modified(|r| std::mem::replace(r, revision) != revision);
    progressed
}

fn idle(cacher: &Cacher) -> bool {
    let now = Instant::now();
    cacher.snapshots.lock().trim(now);
    let mut state = cacher.state.lock();
    state.trim(now);
    cacher.follower.get().is_none()
        && state.watcher_count() == 0
        && now.saturating_duration_since(*cacher.used.lock()) > cacher.timing.idle_max
}
