//! The settings that the `--audit-*` flags give.

use std::path::PathBuf;
use std::time::Duration;

/// Audit is on if there is a policy and at least one backend.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub policy: Option<PathBuf>,
    pub log: Option<LogOptions>,
    pub webhook: Option<WebhookOptions>,
}

/// The log file.
#[derive(Clone, Debug, Default)]
pub struct LogOptions {
    /// `-` is standard output.
    pub path: PathBuf,
    /// Whether events are lines of text instead of JSON.
    pub is_legacy: bool,
    /// The size at which the file is rotated; 0 is 100 MiB.
    pub bytes_max: u64,
    /// How many rotated files are kept; 0 is all.
    pub backups_max: usize,
    /// How long rotated files are kept; zero is for ever.
    pub age_max: Duration,
    /// Whether rotated files are compressed with gzip.
    pub compresses: bool,
    pub delivery: Delivery,
}

/// The server that receives lists of events.
#[derive(Clone, Debug, Default)]
pub struct WebhookOptions {
    pub kubeconfig: PathBuf,
    /// The wait before the first retry.
    pub initial_backoff: Duration,
    pub delivery: Delivery,
}

/// How events reach a backend.
#[derive(Clone, Copy, Debug, Default)]
pub struct Delivery {
    pub mode: Mode,
    pub truncation: Option<Truncation>,
}

/// Whether a request waits for its events.
#[derive(Clone, Copy, Debug, Default)]
pub enum Mode {
    /// It waits until they are written.
    #[default]
    Blocking,
    /// It also fails if RequestReceived cannot be written.
    BlockingStrict,
    /// It does not wait. While the buffer is full, the tenant with the most events loses some.
    Batch(Batching),
}

/// The buffer of a backend, and the batches taken from it.
#[derive(Clone, Copy, Debug)]
pub struct Batching {
    pub buffered_events_max: usize,
    pub events_max: usize,
    /// How long a batch may wait to become full.
    pub wait_max: Duration,
    /// The mean time between two batches; zero does not throttle.
    pub interval: Duration,
    /// How many batches may leave at once after a pause.
    pub burst: u32,
}

/// Size limits. A larger event loses its bodies, and is dropped if it is still too large. A larger batch is split.
#[derive(Clone, Copy, Debug)]
pub struct Truncation {
    pub event_bytes_max: usize,
    pub batch_bytes_max: usize,
}
