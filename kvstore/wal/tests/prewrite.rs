//! The zeros that the log writes ahead in a fresh segment.
#![allow(clippy::unwrap_used)]
mod common;
use common::{append, copy_dir, entry, options, read_all, wait};
use keelson_wal::{Disk, OsDisk, PREWRITE_BYTES, Wal};
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A disk that counts the bytes of its writes.
#[derive(Default)]
struct CountingDisk {
    written_bytes: AtomicU64,
    /// The writes that have begun a page and not filled it.
    partial_pages: AtomicU64,
}

impl Disk for CountingDisk {
    fn write_at(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.written_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        let end = offset + bytes.len() as u64;
        if end / 4096 > offset / 4096 && !end.is_multiple_of(4096) {
            self.partial_pages.fetch_add(1, Ordering::Relaxed);
        }
        OsDisk.write_at(file, bytes, offset)
    }

    fn sync(&self, _: &File) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn large_batches_are_written_once_and_smaller_ones_get_zeros_ahead_again() {
    let directory = tempfile::tempdir().unwrap();
    let disk = Arc::new(CountingDisk::default());
    let open = || {
        let mut options = options(directory.path());
        options.segment_bytes = 32 << 20;
        options.disk = disk.clone();
        Wal::open(options).unwrap()
    };
    let wal = open();
    let mut entries = Vec::new();
    // Returns how many bytes the disk got beyond the payloads.
    let mut write = |sizes: &[usize]| {
        disk.written_bytes.store(0, Ordering::Relaxed);
        for size in sizes {
            let next = entry(1, entries.len() as u64 + 1, *size);
            append(&wal, vec![next.clone()]).unwrap();
            entries.push(next);
        }
        disk.written_bytes.load(Ordering::Relaxed) - sizes.iter().sum::<usize>() as u64
    };
    write(&[100_000; 20]);
    // A small batch among large ones changes nothing.
    assert!(write(&[150_000, 10_000].repeat(50)) < PREWRITE_BYTES / 2);
    assert!(write(&[10_000; 300]) > 2 * PREWRITE_BYTES);

    wal.close();
    assert!(read_all(&open()) == entries);
}

#[test]
fn a_batch_that_begins_a_page_of_a_recycled_segment_fills_it() {
    let directory = tempfile::tempdir().unwrap();
    let disk = Arc::new(CountingDisk::default());
    let mut options = options(directory.path());
    options.segment_bytes = 64 << 10;
    options.disk = disk.clone();
    let wal = Wal::open(options).unwrap();
    for index in 1..1000 {
        let next = entry(1, index, 1000);
        append(&wal, vec![next.clone()]).unwrap();
        if index % 50 == 0 {
            wait(|done| wal.purge(next.id, done)).unwrap();
        }
    }
    assert!(wal.stats().recycled_segments > 5);
    assert_eq!(disk.partial_pages.load(Ordering::Relaxed), 0);

    // A crash leaves the last frame, then zeros, and then the frames of the segment's earlier use.
    let crashed = tempfile::tempdir().unwrap();
    copy_dir(directory.path(), crashed.path());
    let mut options = common::options(crashed.path());
    options.segment_bytes = 64 << 10;
    let unpurged: Vec<_> = (951..1000).map(|index| entry(1, index, 1000)).collect();
    assert!(read_all(&Wal::open(options).unwrap()) == unpurged);
}
