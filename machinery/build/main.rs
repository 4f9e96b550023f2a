//! Generates the field table of the Kubernetes API (`$OUT_DIR/table.rs`, included by `src/schema.rs`).
//!
//! The types and fields of all supported versions come from `upstream/facts/fields.txt`. Their descriptions come from the
//! text of `k8s-openapi` and `k8s-pb`, which are not compiled for this.
// Cargo reads what a build script prints.
#![allow(clippy::print_stdout)]
mod descriptions;
mod emit;
#[path = "../../upstream/src/facts.rs"]
#[expect(dead_code, reason = "the reasons of statuses are for people")]
mod facts;
mod openapi;

use std::collections::BTreeSet;
use std::path::PathBuf;

use keelson_crate_source::{Wanted, find};

const SOURCES: [Wanted; 2] = [
    Wanted {
        name: "k8s-pb",
        requirement: "\"=0.9.0\"",
    },
    Wanted {
        name: "k8s-openapi",
        requirement: "{ version = \"0.29\", features = [\"v1_35\"] }",
    },
];

fn main() {
    println!("cargo:rerun-if-changed=build");
    println!("cargo:rerun-if-changed=Cargo.toml");
    if let Err(message) = run() {
        println!("cargo::error=field table: {message}");
        std::process::exit(1);
    }
}

fn run() -> Result<(), String> {
    let out_dir = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?);
    let found = find(&SOURCES)?;
    let [k8s_pb, k8s_openapi] = found.as_slice() else {
        return Err("cargo names other crates than were asked for".to_owned());
    };
    for root in [k8s_pb, k8s_openapi] {
        println!("cargo:rerun-if-changed={}", root.join("Cargo.toml").display());
    }
    let facts = facts::parse(include_str!("../../upstream/facts/fields.txt"))?;
    let packages: BTreeSet<&str> = facts
        .iter()
        .filter_map(|fact| Some(fact.name.rsplit_once('.')?.0))
        .collect();
    let descriptions = descriptions::Descriptions::read(k8s_openapi, k8s_pb, packages.into_iter())?;
    let gates = facts::parse_status(include_str!("../../upstream/status/fields.txt"));
    let table = emit::table(&facts, &descriptions, &gates)?;
    let path = out_dir.join("table.rs");
    std::fs::write(&path, table).map_err(|e| format!("write {}: {e}", path.display()))
}
