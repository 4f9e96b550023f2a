//! What was released goes on working: data folders that the first release wrote open whole, and programs and scripts that
//! were written against it run. `data/make` wrote the folders, with that release's binary. The folders of several
//! machines, by `data/make-machines`, and that of `data/make-bfd2512a` are opened in `../machines/released.rs`.
#![allow(clippy::unwrap_used, clippy::print_stderr)]

#[cfg(feature = "system-tests")]
mod client;
#[cfg(feature = "system-tests")]
mod cluster;
mod datastore;
mod flags;
#[cfg(feature = "system-tests")]
#[allow(dead_code, reason = "other test programs use the rest")]
#[path = "../../../kvstore/server/tests/common/free.rs"]
mod free;
#[cfg(feature = "system-tests")]
mod outside;

use std::path::{Path, PathBuf};
use std::process::Command;

/// Unpacks a folder of the first release below `into`.
fn unpack(name: &str, into: &Path) {
    let archive: PathBuf = [env!("CARGO_MANIFEST_DIR"), "tests/released/data", name]
        .iter()
        .collect();
    let status = Command::new("tar")
        .arg("-xzf")
        .arg(&archive)
        .arg("-C")
        .arg(into)
        .status();
    assert!(status.unwrap().success(), "{}", archive.display());
}
