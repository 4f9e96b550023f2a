//! What keeps a cache current: a list, then a watch, until nobody needs it.
use super::Cacher;
use keelson_kinds::conversion;
use keelson_kinds::stored::object::Object;
use keelson_machinery::packed::Packer;
use keelson_machinery::status::ApiError;
use keelson_stdx::Backoff;
use keelson_storage::encryption::require_plain;
use keelson_storage::{Error, WatchItem, WatchReceiver};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// So often in a tick the store is asked for its progress, so that bookmarks carry a fresh revision.
const PROGRESS_PER_TICK: u32 = 4;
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
            End::Relist => cacher.load().await,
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
    state.reset(Default::default(), 0);
    cacher.reached.send_replace(0);
    cacher.snapshots.lock().clear();
    state.fed = false;
    if let Some(error) = failure {
        tracing::warn!(prefix = cacher.prefix, %error, "convert objects for the watch cache");
        cacher.failure.send_replace(Some(error));
    }
}

async fn follow(cacher: &Cacher, backoff: &mut Backoff) -> End {
    let from = cacher.state.lock().revision;
    let mut events = match cacher.storage.watch(cacher.prefix.as_bytes(), from, false).await {
        Ok(events) => events,
        Err(e) => return ended(cacher, &e),
    };
    let period = cacher.timing.tick / PROGRESS_PER_TICK;
    let mut tick = tokio::time::interval_at(tokio::time::Instant::now() + period, period);
    let mut packer = cacher.packer();
    loop {
        tokio::select! {
            () = cacher.stop.cancelled() => return End::Rest,
            _ = tick.tick() => {
                let is_watched = cacher.members() > 0 || cacher.state.lock().watchers.count > 0;
                if idle(cacher) && !is_watched {
                    return End::Rest;
                }
                if is_watched && let Err(e) = cacher.storage.request_progress(cacher.prefix.as_bytes()).await {
                    tracing::debug!(prefix = cacher.prefix, error = %e, "request progress");
                }
            }
            batch = next(&mut events) => match batch {
                Ok(mut items) => {
                    if let Err(e) = convert(cacher, &mut items).await {
                        return End::Unconverted(e);
                    }
                    backoff.reset();
                    apply(cacher, items, &mut packer);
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

fn apply(cacher: &Cacher, items: Vec<WatchItem>, packer: &mut Option<Packer>) {
    // Most of the work needs no lock.
    let objects = Vec::from_iter(items.iter().map(|item| match item {
        WatchItem::Put { kv, .. } => Some(cacher.load_object(kv, packer)).filter(|object| !object.is_damaged),
        _ => None,
    }));
    let (now, mut state) = (Instant::now(), cacher.state.lock());
    let mut replaced_bytes = 0;
    for (item, object) in items.into_iter().zip(objects) {
        match item {
            WatchItem::Put { kv, .. } => {
                let earlier = state.objects.get(&kv.key);
                // A follower keeps the last version that could be read.
                let mut object = object.inspect(|object| cacher.report_put(object)).unwrap_or_else(|| {
                    let last_uid = earlier.map_or("", |earlier| &earlier.meta.uid);
                    Object::load(&cacher.kind, &kv, last_uid)
                });
                if let Some(earlier) = earlier {
                    object.share_names_with(earlier);
                }
                replaced_bytes += state.apply(&kv.key, Some(Arc::new(object)), kv.mod_revision, now);
            }
            WatchItem::Delete { key, revision, .. } => {
                cacher.report_removed(&key);
                replaced_bytes += state.apply(&key, None, revision, now);
            }
            WatchItem::Progress(revision) => state.progress(revision),
        }
    }
    let revision = state.revision;
    // Under the lock, so that a reader who sees the revision finds the objects.
    cacher
        .reached
        .send_if_modified(|r| std::mem::replace(r, revision) != revision);
    drop(state);
    cacher.snapshots.lock().count_replaced(replaced_bytes);
    cacher.retention.count_replaced(replaced_bytes);
}

fn idle(cacher: &Cacher) -> bool {
    let now = Instant::now();
    cacher.snapshots.lock().trim(now);
    cacher.state.lock().history.trim(now);
    cacher.follower.get().is_none() && now.saturating_duration_since(*cacher.used.lock()) > cacher.timing.idle_max
}
