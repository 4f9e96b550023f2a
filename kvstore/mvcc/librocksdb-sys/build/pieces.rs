//! The files of RocksDB, gathered into pieces that compile as one file each.
use std::fs;
use std::path::{Path, PathBuf};

/// Beginnings of the names of files that no store of ours needs. The C API names what they hold, in
/// functions that nobody calls: the linker drops those, since each has a section of its own and rustc asks for it. A call
/// of one says at link time what is missing.
pub const LEFT_OUT: [&str; 32] = [
    "cache/compressed_secondary_cache",
    "cache/tiered_secondary_cache",
    "db/db_impl/db_impl_follower",
    "db/experimental",
    "db/repair",
    "env/fs_on_demand",
    "table/adaptive/",
    "table/external_table",
    "table/sst_file_dumper",
    "table/sst_file_reader",
    "test_util/transaction_test_util",
    "tools/",
    "util/auto_tune_compressor",
    "util/simple_mixed_compressor",
    "utilities/agg_merge/",
    "utilities/backup/",
    "utilities/blob_db/",
    "utilities/cache_dump_load",
    "utilities/cassandra/",
    "utilities/debug",
    "utilities/env_mirror",
    "utilities/fault_injection",
    "utilities/option_change_migration/",
    "utilities/persistent_cache/",
    "utilities/secondary_index/",
    "utilities/simulator_cache/",
    "utilities/sorted_run_builder/",
    "utilities/transactions/lock/",
    "utilities/transactions/optimistic",
    "utilities/transactions/pessimistic",
    "utilities/transactions/transaction",
    "utilities/transactions/write_",
];

/// Beginnings of the names of files whose code runs for each key or block: reads, writes, flushes and compactions. The
/// others run when a store opens, changes its options or reports figures. They are optimized less, which compiles them in
/// half the time.
pub const HOT: [&str; 32] = [
    "cache/",
    "db/arena_wrapped_db_iter",
    "db/compaction/compaction_iterator",
    "db/compaction/compaction_job.cc",
    "db/compaction/compaction_outputs",
    "db/db_impl/db_impl.cc",
    "db/db_impl/db_impl_write",
    "db/db_iter",
    "db/dbformat",
    "db/log_writer",
    "db/memtable",
    "db/merge_helper",
    "db/range_",
    "db/table_cache",
    "db/version_set.cc",
    "db/write_",
    "env/io_posix",
    "file/file_prefetch_buffer",
    "file/random_access_file_reader",
    "file/writable_file_writer",
    "memory/",
    "memtable/",
    "table/block_based/",
    "table/block_fetcher",
    "table/compaction_merging_iterator",
    "table/format",
    "table/get_context",
    "table/iterator",
    "table/merging_iterator",
    "table/persistent_cache_helper",
    "table/two_level_iterator",
    "util/",
];

/// This file is in no piece, because it may be compiled for several processors.
pub const CRC32C: &str = "util/crc32c.cc";

/// Files that compile as one.
pub struct Piece {
    pub path: PathBuf,
    /// Whether its code runs for each key or block.
    pub hot: bool,
    bytes: u64,
    text: String,
}

/// The pieces of each sort. Each parses the common headers and compiles their templates again, which costs some 20
/// CPU-seconds. So there is one for every second core; cargo has work for the others. A sort in one piece takes 3 GB.
fn count() -> u64 {
    let cores = std::env::var("NUM_JOBS")
        .ok()
        .and_then(|n| n.parse().ok())
        .unwrap_or(2u64);
    (cores / 2).clamp(1, 24)
}

/// Writes the pieces below `out_dir` and returns them, those that take longest first.
pub fn write(source: &Path, out_dir: &Path) -> Result<Vec<Piece>, String> {
    let list = source.join("rocksdb_lib_sources.txt");
    let list = fs::read_to_string(&list).map_err(|e| format!("read {}: {e}", list.display()))?;
    // The crate has its own of this one, beside the list.
    let names = list
        .lines()
        .map(str::trim)
        .filter(|l| !l.is_empty() && ![CRC32C, "util/build_version.cc"].contains(l))
        .filter(|l| !begins(l, &LEFT_OUT));
    let mut files = Vec::new();
    for name in names {
        let path = source.join("rocksdb").join(name);
        let size = fs::metadata(&path)
            .map_err(|e| format!("{}: {e}", path.display()))?
            .len();
        files.push((path, size, begins(name, &HOT)));
    }
    let mut pieces = Vec::new();
    for hot in [true, false] {
        let total: u64 = files.iter().filter(|file| file.2 == hot).map(|(_, size, _)| size).sum();
        gather(&files, hot, total.div_ceil(count()).max(1), &mut pieces);
    }
    pieces.sort_by_key(|p| std::cmp::Reverse((p.hot, p.bytes)));
    for (number, piece) in pieces.iter_mut().enumerate() {
        piece.path = out_dir.join(format!("piece{number:02}.cc"));
        fs::write(&piece.path, &piece.text).map_err(|e| format!("write {}: {e}", piece.path.display()))?;
    }
    Ok(pieces)
}

fn begins(name: &str, beginnings: &[&str]) -> bool {
    beginnings.iter().any(|b| name.starts_with(b))
}

/// Gathers the files of one sort into pieces of some `size` bytes. Neighbours stay together: they share headers.
fn gather(files: &[(PathBuf, u64, bool)], hot: bool, size: u64, pieces: &mut Vec<Piece>) {
    let first = pieces.len();
    let mut before = 0;
    for (path, bytes, _) in files.iter().filter(|(_, _, h)| *h == hot) {
        if pieces.len() <= first + (before / size) as usize {
            pieces.push(Piece {
                path: PathBuf::new(),
                hot,
                bytes: 0,
                text: String::new(),
            });
        }
        before += bytes;
        if let Some(piece) = pieces.last_mut() {
            piece.bytes += bytes;
            piece.text.push_str(&format!("#include \"{}\"\n", path.display()));
        }
    }
}
