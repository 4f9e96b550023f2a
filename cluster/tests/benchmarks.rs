//! No benchmark measures an unoptimized binary.
#![allow(clippy::unwrap_used)]

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// How a script of `bench/` gets the binary that it runs.
enum Binary {
    /// The user names it with this flag.
    Flag(&'static str),
    /// The user names it with `KEELSON_BIN`.
    Variable,
    /// The script measures no binary that it starts.
    NotMeasured,
}

/// Every script of the benchmarks.
const SCRIPTS: &[(&str, Binary)] = &[
    ("apiserver/run", Binary::Variable),
    ("apiserver/tenants", Binary::NotMeasured),
    ("cluster/churn", Binary::Flag("--binary")),
    ("cluster/run", Binary::Flag("--keelson")),
    ("cluster/soak", Binary::Flag("--binary")),
    ("conformance/filesystems", Binary::NotMeasured),
    ("conformance/programs", Binary::NotMeasured),
    ("conformance/registry", Binary::NotMeasured),
    ("conformance/run", Binary::NotMeasured),
    ("console/run", Binary::Flag("--keelson")),
    ("controllers/run", Binary::Variable),
    ("ingress/build-suite", Binary::NotMeasured),
    ("ingress/conformance", Binary::NotMeasured),
    ("ingress/run", Binary::Flag("--keelson")),
    ("kv/run", Binary::Variable),
    ("monitoring/idle", Binary::Variable),
    ("monitoring/run", Binary::NotMeasured),
    ("network/run", Binary::Flag("--keelson")),
    ("peers/build", Binary::NotMeasured),
    ("scale/failover", Binary::Variable),
    ("scale/run", Binary::Variable),
    ("scale/workers", Binary::Flag("--keelson")),
    ("scheduler/run", Binary::Variable),
    ("test-clusters/operators", Binary::NotMeasured),
    ("test-clusters/rootless", Binary::Flag("--keelson")),
    ("test-clusters/run", Binary::Flag("--keelson")),
    ("test-clusters/specs", Binary::NotMeasured),
    ("training/cluster", Binary::NotMeasured),
    ("training/run", Binary::NotMeasured),
];

fn bench_directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("bench")
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path())
}

#[test]
fn the_table_has_every_script() {
    let bench = bench_directory();
    let is_script = |path: &PathBuf| path.is_file() && path.metadata().unwrap().permissions().mode() & 0o100 != 0;
    let directories = entries(&bench).filter(|path| path.is_dir());
    let mut found: Vec<PathBuf> = directories.flat_map(|path| entries(&path)).filter(is_script).collect();
    found.sort();
    let listed: Vec<PathBuf> = SCRIPTS.iter().map(|(name, _)| bench.join(name)).collect();
    assert_eq!(found, listed);
}

#[test]
fn every_benchmark_refuses_the_binary_of_the_tests() {
    for (name, binary) in SCRIPTS {
        let script = bench_directory().join(name);
        let mut command = Command::new("timeout");
        command.arg("60").arg(&script);
        match binary {
            Binary::NotMeasured => continue,
            Binary::Flag(flag) => command.args([flag, env!("CARGO_BIN_EXE_keelson")]),
            Binary::Variable => command.env("KEELSON_BIN", env!("CARGO_BIN_EXE_keelson")),
        };
        let output = command.output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{name}: {error}");
        assert!(error.contains("is an unoptimized build"), "{name}: {error}");
    }
}
