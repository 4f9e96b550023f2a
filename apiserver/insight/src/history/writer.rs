//! The task that stores the queue.

use super::entry::{self, Whole};
use super::gaps::Gap;
use super::rings::{self, BULK, EDITS, PLACEMENTS, RINGS};
use super::{Done, Journal, block};
use bytes::Bytes;
use futures::future::BoxFuture;
use jiff::Timestamp;
use keelson_storage::Error;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// How long a component's writes wait for others, and the least time between two rounds.
const GATHER: Duration = Duration::from_secs(1);
const REST: Duration = Duration::from_millis(100);
/// A block is tried for half a minute, which outlasts an election.
const ATTEMPTS_MAX: u32 = 60;
const RETRY: Duration = Duration::from_millis(500);
/// A ring is trimmed when this server has written one part in so many of it.
const TRIM_DIVISOR: usize = 16;
/// The first trim after a start is put off, so that it does not slow the start.
const TRIM_FIRST: Duration = Duration::from_secs(120);
const TRIM_EVERY: Duration = Duration::from_secs(6 * 3600);
/// While it writes, a server notes this often that it has lost nothing.
const CONFIRM_EVERY: Duration = Duration::from_secs(60);
/// In one such period, a tenant may put a quarter of the ring of edits into it, before compression.
const SHARE_PERIOD: Duration = Duration::from_secs(3600);
const TENANTS_MAX: usize = 10_000;

/// The blocks of each ring, with the times that they span.
type Batch = [Vec<([i64; 2], Bytes)>; RINGS.len()];

/// Makes blocks of writes. It computes, so it runs off the runtime's threads.
#[derive(Default)]
struct Encoder {
    known_revision: u64,
    used_bytes: HashMap<String, usize>,
    period_began: Option<Instant>,
}

impl Encoder {
    fn encode(&mut self, journal: &Journal, writes: Vec<Done>) -> std::io::Result<Batch> {
        if self.period_began.is_none_or(|began| began.elapsed() > SHARE_PERIOD) || self.used_bytes.len() > TENANTS_MAX {
            (self.used_bytes, self.period_began) = (HashMap::new(), Some(Instant::now()));
        }
        let (mut sorted, mut batch) = (<[Vec<Whole>; RINGS.len()]>::default(), Batch::default());
        for done in writes {
            self.known_revision = self
                .known_revision
                .max(done.revision.unwrap_or(done.write.before_revision));
            let tenant = done.write.tenant.clone();
            let bytes = done.write.size_bytes();
            let Some(whole) = entry::from_write(done, self.known_revision) else {
                continue;
            };
            let mut ring = RINGS
                .iter()
                .position(|ring| ring.classes.contains(&whole.0.class))
                .unwrap_or(BULK);
            if ring == EDITS {
                let used = self.used_bytes.entry(tenant).or_default();
                *used += bytes;
                ring = if *used > RINGS[EDITS].bytes_max(journal) / 4 {
                    BULK
                } else {
                    EDITS
                };
            }
            if whole.0.is_placement() {
                sorted[PLACEMENTS].push((whole.0.clone(), Default::default()));
            }
            sorted[ring].push(whole);
        }
        for ((entries, blocks), ring) in sorted.iter_mut().zip(&mut batch).zip(&RINGS) {
            if !entries.is_empty() {
                block::encode(
                    entries,
                    block::STORED_BYTES_MAX.min(ring.bytes_max(journal) / 6),
                    blocks,
                )?;
            }
        }
        Ok(batch)
    }
}

struct Writer {
    journal: Arc<Journal>,
    encoder: Arc<parking_lot::Mutex<Encoder>>,
    untrimmed_bytes: [usize; RINGS.len()],
    confirmed: Instant,
}

impl Journal {
    /// Stores what is queued. After `stop` it stores the rest, and notes that nothing was lost.
    pub fn run(self: Arc<Self>, stop: CancellationToken) -> BoxFuture<'static, ()> {
        let mut writer = Writer {
            journal: self.clone(),
            encoder: Arc::default(),
            untrimmed_bytes: Default::default(),
            confirmed: Instant::now(),
        };
        Box::pin(async move {
            let mut trims = tokio::time::interval_at(tokio::time::Instant::now() + TRIM_FIRST, TRIM_EVERY);
            while !stop.is_cancelled() {
                tokio::select! {
                    () = stop.cancelled() => {}
                    () = self.filled.notified() => {}
                    _ = trims.tick() => for at in 0..RINGS.len() {
                        stop.run_until_cancelled(writer.trim(at)).await;
                    }
                }
                stop.run_until_cancelled(timeout(GATHER, self.urgent.notified())).await;
                writer.round().await;
                if self.queue.lock().bytes < block::CONTENT_BYTES {
                    stop.run_until_cancelled(sleep(REST)).await;
                }
            }
            writer.round().await;
            let is_whole = self.queue.lock().lost.is_empty();
            if is_whole && let Err(error) = self.update_coverage(|coverage| coverage.close(&self.server)).await {
                tracing::info!(%error, "close the history");
            }
        })
    }

    /// A second attempt finds the key if the first one has happened.
    async fn store(&self, key: &str, block: &Bytes) -> Result<(), Error> {
        for attempt in 1.. {
            match self.storage.put(key.as_bytes(), block.clone(), 0, 0).await {
                Err(Error::Unavailable(_) | Error::Interrupted(_)) if attempt < ATTEMPTS_MAX => sleep(RETRY).await,
                outcome => return outcome.map(drop),
            }
        }
        Ok(())
    }

    fn lose(&self, times: impl IntoIterator<Item = Timestamp>, error: &dyn std::fmt::Display) {
        let mut queue = self.queue.lock();
        if !queue.lost.contains_key(&None) {
            tracing::warn!(%error, "store the history; it will show a gap");
        }
        times.into_iter().for_each(|time| queue.lose(None, time));
    }
}

impl Writer {
    async fn round(&mut self) {
        let (journal, encoder, began) = (self.journal.clone(), self.encoder.clone(), Timestamp::now());
        let (writes, count) = {
            let mut queue = journal.queue.lock();
            queue.bytes = 0;
            (std::mem::take(&mut queue.writes), queue.count)
        };
        let Some(first) = writes.first().map(|done| done.time) else {
            return self.note(None).await;
        };
        let encoded = tokio::task::spawn_blocking(move || encoder.lock().encode(&journal, writes)).await;
        let batch = encoded.unwrap_or_else(|failed| Err(failed.into()));
        let batch = batch.inspect_err(|error| self.journal.lose([first, began], error));
        let mut is_whole = batch.is_ok();
        for (at, blocks) in batch.unwrap_or_default().into_iter().enumerate() {
            for (times, block) in blocks {
                match self.journal.store(&RINGS[at].key(times[1]), &block).await {
                    Ok(()) => self.untrimmed_bytes[at] += rings::size_bytes(&block),
                    Err(error) => {
                        is_whole = false;
                        self.journal
                            .lose(times.into_iter().flat_map(Timestamp::from_microsecond), &error);
                    }
                }
                if self.untrimmed_bytes[at] > RINGS[at].bytes_max(&self.journal) / TRIM_DIVISOR {
                    self.trim(at).await;
                }
            }
        }
        self.journal.stored.send_replace(count);
        // While blocks fail, one gap grows.
        if is_whole {
            self.note((self.confirmed.elapsed() > CONFIRM_EVERY).then_some(began))
                .await;
        }
    }

    /// Stores the gaps, if there are any, and that all else is stored up to `until`.
    async fn note(&mut self, until: Option<Timestamp>) {
        let journal = &self.journal;
        let lost = journal.queue.lock().lost.clone();
        if lost.is_empty() && until.is_none() {
            return;
        }
        let noted = journal.update_coverage(|coverage| {
            for (owner, times) in &lost {
                coverage.add(Gap::lost(*owner, *times));
            }
            until
                .into_iter()
                .for_each(|until| coverage.confirm(&journal.server, until));
        });
        if noted.await.is_ok() {
            journal
                .queue
                .lock()
                .lost
                .retain(|owner, times| lost.get(owner) != Some(times));
            self.confirmed = Instant::now();
        }
    }

    async fn trim(&mut self, at: usize) {
        match RINGS[at].trim(&self.journal).await {
            Ok(()) => self.untrimmed_bytes[at] = 0,
            Err(error) => tracing::warn!(%error, "trim the history"),
        }
    }
}
