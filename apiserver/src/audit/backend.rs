//! A backend: a bounded buffer, and one task that writes batches from it. Blocking requests share writes too.

use super::event::Event;
use super::options::{Batching, Delivery, LogOptions, Mode};
use super::policy::Stage;
use keelson_metrics::Counter;
use keelson_stdx::fair::{self, Tenant};
use keelson_stdx::{LogFile, Retention};
use keelson_webhooks::client::WebhookClient;
use parking_lot::Mutex;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, oneshot};
use tokio_util::sync::CancellationToken;

const BUFFER_BYTES_MAX: usize = 256 << 20;
/// Without truncation, a batch ends at this size.
const BATCH_BYTES_MAX: usize = 32 << 20;
/// The batches that are on their way to a webhook at once, and their total size.
const WEBHOOK_BATCHES_MAX: usize = 256;
const WEBHOOK_BYTES_MAX: usize = 64 << 20;
/// How long a request waits for a blocking backend.
const BLOCK_MAX: Duration = Duration::from_secs(30);
/// The buffer of the blocking modes. It has room for the last events of all watches at a shutdown.
const UNBATCHED: Batching = Batching {
    buffered_events_max: 1 << 20,
    events_max: 400,
    wait_max: Duration::ZERO,
    interval: Duration::ZERO,
    burst: 1,
};

/// Where batches go.
pub enum Sink {
    /// Without a file, standard output.
    Log(Option<Arc<Mutex<LogFile>>>),
    /// With the initial backoff.
    Webhook(Box<WebhookClient>, Duration),
}

impl Sink {
    pub fn for_log(log: &LogOptions) -> io::Result<Sink> {
        let retention = Retention {
            files_max: log.backups_max,
            age_max: log.age_max,
            compresses: log.compresses,
            uses_local_time: false,
        };
        let file = (log.path != *"-").then(|| LogFile::open(&log.path, log.bytes_max, retention));
        Ok(Sink::Log(file.transpose()?.map(|file| Arc::new(Mutex::new(file)))))
    }

    async fn write(&self, batch: &[Entry]) -> Result<(), String> {
        let events: Vec<&[u8]> = batch.iter().map(|entry| &*entry.text).collect();
        match self {
            Sink::Log(file) => {
                let (file, mut lines) = (file.clone(), events.join(&b'\n'));
                lines.push(b'\n');
                let written = tokio::task::spawn_blocking(move || match file {
                    Some(file) => file.lock().append(&lines),
                    None => io::stdout().write_all(&lines),
                })
                .await;
                written
                    .unwrap_or_else(|e| Err(e.into()))
                    .map_err(|e| format!("write the log: {e}"))
            }
            Sink::Webhook(client, backoff) => {
                let head = br#"{"kind":"EventList","apiVersion":"audit.k8s.io/v1","metadata":{},"items":["#;
                let list = [&head[..], &events.join(&b','), b"]}"].concat();
                client
                    .post(list.into(), *backoff)
                    .await
                    .map(drop)
                    .map_err(|e| format!("call the webhook: {e}"))
            }
        }
    }
}

struct Entry {
    text: Vec<u8>,
    /// Dropped unsent if the write fails.
    written: oneshot::Sender<()>,
}

/// A submitted event.
pub struct Receipt {
    mode: Mode,
    written: oneshot::Receiver<()>,
}

impl Receipt {
    /// Waits if the mode asks for it, and returns whether the request may go on.
    pub async fn may_proceed(self) -> bool {
        matches!(self.mode, Mode::Batch(_))
            || matches!(tokio::time::timeout(BLOCK_MAX, self.written).await, Ok(Ok(())))
            || matches!(self.mode, Mode::Blocking)
    }
}

pub struct Backend {
    delivery: Delivery,
    is_legacy: bool,
    buffer: fair::Sender<Entry>,
    /// The size that a small event counts as, which limits the number of buffered events.
    event_bytes_min: usize,
    lost: Arc<Counter>,
}

impl Backend {
    pub fn new(sink: Sink, delivery: Delivery, is_legacy: bool, lost: Arc<Counter>) -> (Backend, Writer) {
        let batching = match delivery.mode {
            Mode::Batch(batching) => batching,
            Mode::Blocking | Mode::BlockingStrict => UNBATCHED,
        };
        let (buffer, entries) = fair::queue(BUFFER_BYTES_MAX);
        let bytes_max = delivery.truncation.map_or(BATCH_BYTES_MAX, |t| t.batch_bytes_max);
        let writer = Writer {
            sink: Arc::new(sink),
            batching,
            bytes_max,
            entries,
            left_over: None,
            lost: lost.clone(),
        };
        (
            Backend {
                delivery,
                is_legacy,
                buffer,
                event_bytes_min: BUFFER_BYTES_MAX / batching.buffered_events_max.max(1),
                lost,
            },
            writer,
        )
    }

    /// The event in this backend's format, or `None` if it is too large even without its bodies.
    pub fn encode(&self, event: &Event, stage: Stage) -> Option<Vec<u8>> {
        let bytes_max = self.delivery.truncation.map_or(BUFFER_BYTES_MAX, |t| t.event_bytes_max);
        let encode = |is_truncated| {
            if self.is_legacy {
                event.legacy(stage)
            } else {
                event.json(stage, is_truncated)
            }
        };
        [false, true]
            .into_iter()
            .map(encode)
            .find(|text| text.len() <= bytes_max)
    }

    /// Buffers the result of [`Backend::encode`]. If the buffer is full, the tenant with the most events loses some.
    pub fn submit(&self, tenant: Tenant, text: Option<Vec<u8>>) -> Receipt {
        let (written, receiver) = oneshot::channel();
        match text {
            Some(text) => {
                let size = text.len().max(self.event_bytes_min);
                let lost = self.buffer.send(tenant, size, Entry { text, written });
                if lost > 0 {
                    count_lost(&self.lost, lost, "the buffer is full or closed");
                }
            }
            None => count_lost(&self.lost, 1, "the event is too large"),
        }
        Receipt {
            mode: self.delivery.mode,
            written: receiver,
        }
    }
}

/// Logs the first losses, and then one in a thousand.
fn count_lost(lost: &Counter, events: u64, why: &str) {
    let before = lost.get();
    lost.add(events);
    if before < 10 || before % 1000 + events >= 1000 {
        tracing::error!(total = before + events, "audit events are lost: {why}");
    }
}

/// The task of a backend.
pub struct Writer {
    sink: Arc<Sink>,
    batching: Batching,
    bytes_max: usize,
    entries: fair::Receiver<Entry>,
    /// The entry that did not fit into the last batch.
    left_over: Option<Entry>,
    lost: Arc<Counter>,
}

impl Writer {
    /// The next entry. It waits for one at most `wait`, and not at all once the server is closing.
    async fn next(&mut self, wait: Duration, closing: &CancellationToken) -> Option<Entry> {
        let ready = self.left_over.take().or_else(|| self.entries.try_receive());
        if ready.is_some() || wait.is_zero() {
            return ready;
        }
        tokio::select! {
            entry = self.entries.receive() => entry,
            () = tokio::time::sleep(wait) => None,
            () = closing.cancelled() => self.entries.try_receive(),
        }
    }

    async fn batch(&mut self, closing: &CancellationToken) -> Option<Vec<Entry>> {
        let first = self.next(Duration::MAX, closing).await?;
        let (began, mut bytes, mut batch) = (Instant::now(), first.text.len(), vec![first]);
        while batch.len() < self.batching.events_max {
            let wait = self.batching.wait_max.saturating_sub(began.elapsed());
            let Some(entry) = self.next(wait, closing).await else {
                break;
            };
            bytes += entry.text.len();
            if bytes > self.bytes_max {
                self.left_over = Some(entry);
                break;
            }
            batch.push(entry);
        }
        Some(batch)
    }

    /// Writes until `closing` is cancelled and the buffer is empty.
    pub async fn run(mut self, closing: CancellationToken) {
        let Batching { interval, burst, .. } = self.batching;
        // A token bucket: each batch adds an interval to the debt, and time pays it off.
        let (mut debt, mut paid) = (Duration::ZERO, Instant::now());
        // A log keeps its order. A webhook that is slow, or that needs a second attempt, holds up no other batch.
        let writes_max = if matches!(*self.sink, Sink::Webhook(..)) {
            WEBHOOK_BATCHES_MAX
        } else {
            1
        };
        let mut writes = tokio::task::JoinSet::new();
        let bytes_in_flight = Arc::new(Semaphore::new(WEBHOOK_BYTES_MAX));
        loop {
            // Events that arrive during a write share the next one.
            while writes.len() >= writes_max {
                writes.join_next().await;
            }
            let Some(batch) = self.batch(&closing).await else { break };
            debt = debt.saturating_sub(paid.elapsed()).saturating_add(interval);
            paid = Instant::now();
            let pause = debt.saturating_sub(interval.saturating_mul(burst));
            if !pause.is_zero() {
                closing.run_until_cancelled(tokio::time::sleep(pause)).await;
            }
            let (sink, lost) = (self.sink.clone(), self.lost.clone());
            let bytes: usize = batch.iter().map(|entry| entry.text.len()).sum();
            let permit = bytes_in_flight
                .clone()
                .acquire_many_owned(bytes.min(WEBHOOK_BYTES_MAX) as u32)
                .await;
            writes.spawn(async move {
                let _until_written = permit;
                if let Err(why) = sink.write(&batch).await {
                    return count_lost(&lost, batch.len() as u64, &why);
                }
                for entry in batch {
                    // Nobody waits in the mode `batch`.
                    let _ = entry.written.send(());
                }
            });
            while writes.try_join_next().is_some() {}
        }
        while writes.join_next().await.is_some() {}
    }
}
