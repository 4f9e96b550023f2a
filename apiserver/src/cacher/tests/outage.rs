//! Watches that resume from before the cache's history while the datastore fails.

use super::*;
use keelson_machinery::batch::Frame;
use keelson_machinery::codec::Projection;
use keelson_storage::{ListResult, VersionTxn, WatchReceiver};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

const OUTAGE_PAUSE: Duration = Duration::from_secs(backfill::OUTAGE_PAUSE_SECONDS as u64);

/// `Fault` is a way in which a read of earlier revisions fails.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Refused,
    /// A watch is opened, and then ends with an error.
    Cut,
    /// A watch is opened, and then ends without a word.
    Closed,
    /// A watch is opened, and never sends anything.
    Hanging,
}

const FAULTS: [Fault; 4] = [Fault::Refused, Fault::Cut, Fault::Closed, Fault::Hanging];

/// `Outage` says which requests to the datastore fail.
#[derive(Clone, Copy)]
struct Outage {
    fault: Fault,
    /// The number of reads of earlier revisions that still fail.
    remaining_reads: usize,
    /// Whether the request for the current revision fails too.
    is_total: bool,
}

/// `FailingStore` is a store whose reads of earlier revisions fail during an outage.
struct FailingStore {
    inner: Arc<Memory>,
    outage: Mutex<Option<Outage>>,
    failed_reads: AtomicUsize,
}

fn unavailable() -> Error {
    Error::Unavailable("no leader".into())
}

impl FailingStore {
    fn next_fault(&self) -> Option<Fault> {
        let mut outage = self.outage.lock();
        let outage = outage.as_mut()?;
        outage.remaining_reads = outage.remaining_reads.checked_sub(1)?;
        self.failed_reads.fetch_add(1, Relaxed);
        Some(outage.fault)
    }
}

#[async_trait::async_trait]
impl Storage for FailingStore {
    async fn watch(&self, prefix: &[u8], from: Revision, with_previous: bool) -> Result<WatchReceiver, Error> {
        // The cache's own watch needs no previous values.
        let fault = with_previous.then(|| self.next_fault()).flatten();
        let (sender, receiver) = tokio::sync::mpsc::channel(1);
        match fault {
            None => return self.inner.watch(prefix, from, with_previous).await,
            Some(Fault::Refused) => return Err(unavailable()),
            Some(Fault::Cut) => sender.try_send(Err(unavailable())).unwrap(),
            Some(Fault::Closed) => {}
            Some(Fault::Hanging) => drop(tokio::spawn(async move { sender.closed().await })),
        }
        Ok(receiver)
    }

    async fn list(&self, start: &[u8], end: &[u8], limit: u64, at: Revision) -> Result<ListResult, Error> {
        match self.next_fault() {
            None => self.inner.list(start, end, limit, at).await,
            Some(Fault::Hanging) => std::future::pending().await,
            Some(_) => Err(unavailable()),
        }
    }

    async fn current_revision(&self) -> Result<Revision, Error> {
        let outage = self.outage.lock().filter(|outage| outage.is_total);
        match outage.map(|outage| outage.fault) {
            None => self.inner.current_revision().await,
            Some(Fault::Hanging) => std::future::pending().await,
            Some(_) => Err(unavailable()),
        }
    }

    async fn get(&self, key: &[u8]) -> Result<(Option<KeyValue>, Revision), Error> {
        self.inner.get(key).await
    }

    async fn put(&self, key: &[u8], value: Bytes, expected: Revision, ttl_seconds: u64) -> Result<Guarded, Error> {
        self.inner.put(key, value, expected, ttl_seconds).await
    }

    async fn put_leased(&self, key: &[u8], value: Bytes, ttl_seconds: u64) -> Result<i64, Error> {
        self.inner.put_leased(key, value, ttl_seconds).await
    }

    async fn keep_alive(&self, lease: i64) -> Result<(), Error> {
        self.inner.keep_alive(lease).await
    }

    async fn delete(&self, key: &[u8], expected: Revision) -> Result<Guarded, Error> {
        self.inner.delete(key, expected).await
    }

    async fn request_progress(&self, prefix: &[u8]) -> Result<(), Error> {
        self.inner.request_progress(prefix).await
    }

    async fn compact(&self, revision: Revision) -> Result<(), Error> {
        self.inner.compact(revision).await
    }

    async fn put_version(&self, key: &[u8], version: u64, value: Bytes) -> Result<VersionTxn, Error> {
        self.inner.put_version(key, version, value).await
    }
}

/// `Watcher` is one of the ways in which a watch resumes.
#[derive(Clone, Copy, Debug)]
enum Watcher {
    PodsOfNode,
    OneObject,
    Batched,
}

const WATCHERS: [Watcher; 3] = [Watcher::PodsOfNode, Watcher::OneObject, Watcher::Batched];

/// `Restarted` is a cache that was loaded after a change which a client has missed.
struct Restarted {
    store: Arc<FailingStore>,
    cacher: Arc<Cacher>,
    projection: Arc<Projection>,
    seen_revision: Revision,
    missed_revision: Revision,
}

impl Restarted {
    async fn during(outage: Outage) -> Restarted {
        let writer = fixture();
        writer.put("ns", "other", "x", "").await;
        let seen_revision = writer.put("ns", "a", "x", "n0").await;
        let missed_revision = writer.put("ns", "a", "y", "n0").await;
        let store = Arc::new(FailingStore {
            inner: writer.store,
            outage: Mutex::default(),
            failed_reads: AtomicUsize::new(0),
        });
        let kind = writer.cacher.kind.clone();
        let projection = Arc::new(Projection::parse(kind.type_id().unwrap(), "metadata").unwrap());
        let cacher = Cacher::new(store.clone(), kind, &Arc::default(), CancellationToken::new());
        cacher.loaded().await.unwrap();
        *store.outage.lock() = Some(outage);
        Restarted {
            store,
            cacher,
            projection,
            seen_revision,
            missed_revision,
        }
    }

    /// Returns the revision of the first change that a resumed watch gets, or the code of its error.
    async fn resume(&self, watcher: Watcher) -> Result<Revision, u16> {
        let selector = match watcher {
            Watcher::OneObject => "metadata.name=a",
            Watcher::PodsOfNode | Watcher::Batched => "spec.nodeName=n0",
        };
        let options = WatchOptions {
            namespace: "ns".into(),
            fields: FieldSelector::parse(selector).unwrap(),
            is_of_component: true,
            include_damaged: true,
            ..after(self.seen_revision)
        };
        if let Watcher::Batched = watcher {
            let subscription = self.cacher.subscribe(&options, &self.projection, "n0");
            let mut member = subscription.await.unwrap().unwrap();
            let frames = member.next().await.map_err(|error| error.code)?.unwrap();
            let frame = Frame::take(&mut frames.into()).unwrap().unwrap();
            let payload = frame.into_payload().unwrap();
            return Ok(keelson_machinery::batch::records(&payload).unwrap()[0].revision);
        }
        let mut watch = self.cacher.watch(options).await.map_err(|error| error.code)?;
        match watch.recv().await.unwrap() {
            WatchEvent::Object { object, .. } => Ok(object.revision),
            WatchEvent::Error(error) => Err(error.code),
            WatchEvent::Bookmark { .. } => panic!("a bookmark came before the missed change"),
        }
    }
}

fn all_cases() -> impl Iterator<Item = (Fault, Watcher)> {
    FAULTS
        .into_iter()
        .flat_map(|fault| WATCHERS.map(|watcher| (fault, watcher)))
}

#[tokio::test(start_paused = true)]
async fn during_an_outage_watches_are_told_to_try_again_and_afterwards_they_resume() {
    const WATCH_COUNT: usize = 100;
    const WAITING_TIME_MAX: Duration = Duration::from_secs(90);
    for (fault, watcher) in all_cases() {
        let outage = Outage {
            fault,
            remaining_reads: usize::MAX,
            is_total: true,
        };
        let restarted = Restarted::during(outage).await;
        let watches = futures::future::join_all((0..WATCH_COUNT).map(|_| restarted.resume(watcher)));
        let outcomes = tokio::time::timeout(WAITING_TIME_MAX, watches).await;
        assert_eq!(outcomes, Ok(vec![Err(429); WATCH_COUNT]), "{fault:?}, {watcher:?}");
        if let Watcher::PodsOfNode | Watcher::Batched = watcher {
            assert_eq!(restarted.store.failed_reads.load(Relaxed), 1, "{fault:?}, {watcher:?}");
        }

        *restarted.store.outage.lock() = None;
        tokio::time::advance(OUTAGE_PAUSE).await;
        let outcome = restarted.resume(watcher).await;
        assert_eq!(outcome, Ok(restarted.missed_revision), "{fault:?}, {watcher:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn one_failed_read_is_not_noticed() {
    for (fault, watcher) in all_cases() {
        let outage = Outage {
            fault,
            remaining_reads: 1,
            is_total: false,
        };
        let restarted = Restarted::during(outage).await;
        let outcome = restarted.resume(watcher).await;
        assert_eq!(outcome, Ok(restarted.missed_revision), "{fault:?}, {watcher:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_gets_410_if_only_the_read_of_its_changes_fails_and_always_does() {
    for (fault, watcher) in all_cases() {
        let outage = Outage {
            fault,
            remaining_reads: usize::MAX,
            is_total: false,
        };
        let restarted = Restarted::during(outage).await;
        assert_eq!(restarted.resume(watcher).await, Err(410), "{fault:?}, {watcher:?}");
    }
}
