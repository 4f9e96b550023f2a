//! The log's disk with a stopwatch.

use crate::stall::Stalls;
use keelson_metrics::{Counter, Histogram, SECONDS};
use keelson_raft::{Disk, DiskLatency, OsDisk};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Instant;

/// How long the log's writes and syncs took.
pub struct LogTimes {
    pub sync_seconds: Histogram,
    pub write_seconds: Histogram,
    pub written_bytes: Counter,
}

impl LogTimes {
    pub fn new() -> Arc<LogTimes> {
        Arc::new(LogTimes {
            sync_seconds: Histogram::exponential(SECONDS),
            write_seconds: Histogram::exponential(SECONDS),
            written_bytes: Counter::default(),
        })
    }
}

/// The machine's disk, timed.
pub struct TimedDisk {
    pub times: Arc<LogTimes>,
    pub stalls: Arc<Stalls>,
    /// `unsafe-no-fsync`: a sync does nothing.
    pub no_sync: bool,
}

impl Disk for TimedDisk {
    fn latency(&self) -> DiskLatency {
        self.stalls.latency()
    }

    fn write_at(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        let begun = Instant::now();
        let outcome = self.stalls.watch_log(|| file.write_all_at(bytes, offset));
        self.times.write_seconds.observe_seconds(begun.elapsed());
        self.times.written_bytes.add(bytes.len() as u64);
        outcome
    }

    fn write_end_mark(&self, file: &File, bytes: &[u8], sync: bool) -> io::Result<()> {
        self.stalls
            .watch_log(|| OsDisk.write_end_mark(file, bytes, sync && !self.no_sync))
    }

    fn sync(&self, file: &File) -> io::Result<()> {
        if self.no_sync {
            return Ok(());
        }
        let begun = Instant::now();
        let outcome = self.stalls.watch_log(|| file.sync_data());
        self.stalls.note_sync(begun.elapsed());
        self.times.sync_seconds.observe_seconds(begun.elapsed());
        outcome
    }
}
