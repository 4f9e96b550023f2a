//! When the members of a group flush their memtables.

use crate::cluster::{Cluster, Kind};
use std::collections::BTreeSet;
use std::path::Path;

/// Returns the size of the memtable of `data`, from the newest file in which RocksDB has recorded its options.
fn data_memtable_bytes(data_directory: &Path) -> usize {
    let newest_options = std::fs::read_dir(data_directory.join("state"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.file_name().unwrap().to_string_lossy().starts_with("OPTIONS-"))
        .max()
        .unwrap();
    let options = std::fs::read_to_string(newest_options).unwrap();
    let (_, of_data) = options.split_once("[CFOptions \"data\"]").unwrap();
    let size = of_data
        .lines()
        .find_map(|line| line.trim().strip_prefix("write_buffer_size="));
    size.unwrap().parse().unwrap()
}

#[test]
fn the_memtables_of_members_fill_at_different_times() {
    // There are 65 sizes, so all five are equal in one of 18 million runs.
    let cluster = Cluster::start(Kind::Ours, 5, &[]);
    let sizes: BTreeSet<usize> = cluster
        .members
        .iter()
        .map(|member| data_memtable_bytes(&member.dir))
        .collect();
    assert!(sizes.len() > 1, "{sizes:?}");
    assert!(sizes.iter().all(|size| (7 << 20..=9 << 20).contains(size)), "{sizes:?}");
}
