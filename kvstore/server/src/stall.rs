//! Notices when a write to the log or the state does not return.
//!
//! A stall is logged, makes the member not ready, stops the clock of its leases, and lets Raft hand over the leadership.

use keelson_raft::DiskLatency;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};

const WARN_AFTER: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
const NOT_READY_AFTER: Duration = Duration::from_secs(5);

/// What writes to the disk. Each has at most one operation under way.
#[derive(Clone, Copy)]
pub enum Writer {
    Log,
    State,
}

/// The operations that are under way on a member's disk.
#[derive(Default)]
pub struct Stalls(Mutex<Operations>);

#[derive(Default)]
struct Operations {
    log_began: Option<Instant>,
    state_began: Option<Instant>,
    last_sync: Duration,
    /// The total of [`Stalls::lost_time`] for the operations that have ended.
    lost_time: Duration,
}

impl Operations {
    fn began(&mut self, writer: Writer) -> &mut Option<Instant> {
        match writer {
            Writer::Log => &mut self.log_began,
            Writer::State => &mut self.state_began,
        }
    }

    fn oldest_age(&self) -> Duration {
        self.log_began
            .into_iter()
            .chain(self.state_began)
            .min()
            .map(|began| began.elapsed())
            .unwrap_or_default()
    }

    fn present_loss(&self) -> Duration {
        self.oldest_age().saturating_sub(WARN_AFTER)
    }
}

impl Stalls {
    pub fn begin(&self, writer: Writer) {
        *self.0.lock().began(writer) = Some(Instant::now());
    }

    pub fn end(&self, writer: Writer) {
        let mut operations = self.0.lock();
        let loss = operations.present_loss();
        *operations.began(writer) = None;
        // The other writer's stall is counted when that ends.
        let ended_loss = loss.saturating_sub(operations.present_loss());
        operations.lost_time += ended_loss;
    }

    /// Runs an operation of the log.
    pub fn watch_log<T>(&self, operation: impl FnOnce() -> T) -> T {
        self.begin(Writer::Log);
        let result = operation();
        self.end(Writer::Log);
        result
    }

    pub fn note_sync(&self, duration: Duration) {
        self.0.lock().last_sync = duration;
    }

    pub fn latency(&self) -> DiskLatency {
        let operations = self.0.lock();
        DiskLatency {
            pending: operations.oldest_age(),
            last_sync: operations.last_sync,
        }
    }

    /// Returns the time that has passed in stalls, without the first second of each.
    pub fn lost_time(&self) -> Duration {
        let operations = self.0.lock();
        operations.lost_time + operations.present_loss()
    }

    /// Fails while a stall makes the member not ready.
    pub fn check(&self) -> Result<(), String> {
        if self.latency().pending < NOT_READY_AFTER {
            return Ok(());
        }
        Err(format!(
            "the disk has stalled: a write has been pending for more than {} s",
            NOT_READY_AFTER.as_secs()
        ))
    }

    /// Logs stalls until this is dropped. That takes a thread, since a stalled sync may be blocking the runtime.
    pub fn start_logging(self: &Arc<Self>) -> std::io::Result<()> {
        let stalls = Arc::downgrade(self);
        let runtime = tokio::runtime::Handle::current();
        let watch = move || {
            while let Some(pending) = stalls.upgrade().map(|stalls| stalls.latency().pending) {
                let time_left = WARN_AFTER.checked_sub(pending);
                if time_left.is_none() {
                    tracing::warn!(
                        seconds = pending.as_secs(),
                        "the disk has stalled: a write or sync has not returned"
                    );
                    // The blocked worker may be the last that polled the sockets. A new task wakes another worker.
                    runtime.spawn(async {});
                }
                std::thread::sleep(time_left.unwrap_or(WARNING_INTERVAL));
            }
        };
        std::thread::Builder::new()
            .name("disk-watch".to_owned())
            .spawn(watch)
            .map(drop)
    }
}
