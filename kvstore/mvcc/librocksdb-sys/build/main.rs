//! Compiles RocksDB as a few large pieces, once a machine.
//!
//! The published `librocksdb-sys` compiles RocksDB's 342 files one by one, which reads the same headers 342 times, and
//! again for each profile. Here a piece includes many files, which takes a quarter of the time. The files are the
//! published crate's own: the package in `source` names its version and checksum. It is not a dependency, since cargo does
//! not take two crates of one name, of which one stands in for the other.
//!
//! The archive goes to a directory that all checkouts share: `$KEELSON_CACHE`, else `keelson` below
//! `$XDG_CACHE_HOME` or `~/.cache`; where that cannot be written, to cargo's own. `ROCKSDB_LIB_DIR` with `ROCKSDB_STATIC`
//! links one that is there already, as with the published crate.
mod archive;
mod header;
mod pieces;

use std::path::{Path, PathBuf};

use keelson_crate_source::folders;

fn main() {
    println!("cargo::rerun-if-changed=build");
    println!("cargo::rerun-if-changed=source");
    if let Err(message) = run() {
        println!("cargo::error=RocksDB: {message}");
        std::process::exit(1);
    }
}

fn run() -> Result<(), String> {
    let found = folders(Path::new("source"), &["librocksdb-sys"])?;
    let source = found.first().ok_or("cargo names no source")?;
    let out_dir = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?);
    bindings(source, &out_dir)?;
    if let Some(folder) = given("ROCKSDB_LIB_DIR") {
        let kind = if given("ROCKSDB_STATIC").is_some() {
            "static"
        } else {
            "dylib"
        };
        link(Path::new(&folder), kind);
    } else {
        // Whole, so that the linker reads the pieces in their order. It still drops the functions that nobody calls.
        link(&archive::folder(source, &out_dir)?, "static:+whole-archive");
    }
    Ok(())
}

/// A variable whose change makes cargo run this script again.
fn given(name: &str) -> Option<String> {
    println!("cargo::rerun-if-env-changed={name}");
    std::env::var(name).ok().filter(|v| !v.is_empty())
}

fn link(folder: &Path, kind: &str) {
    println!("cargo::rustc-link-search=native={}", folder.display());
    println!("cargo::rustc-link-lib={kind}=rocksdb");
    println!("cargo::rustc-link-lib=dylib=stdc++");
}

fn bindings(source: &Path, out_dir: &Path) -> Result<(), String> {
    let include = given("ROCKSDB_INCLUDE_DIR").map_or_else(|| source.join("rocksdb/include"), PathBuf::from);
    let header = include.join("rocksdb/c.h");
    let text = std::fs::read_to_string(&header).map_err(|e| format!("read {}: {e}", header.display()))?;
    let declared = header::translate(&text).map_err(|e| format!("{}: {e}", header.display()))?;
    std::fs::write(out_dir.join("bindings.rs"), declared).map_err(|e| format!("write the bindings: {e}"))
}
