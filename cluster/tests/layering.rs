//! The folders are the architecture: who may use whom, held against `cargo metadata`.
#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The crate that only turns on features. No line of code names it or its dependencies.
const TEST_FEATURES: &str = "keelson-test-features";

/// Crate, and the crates of ours that it may use, with optional ones. What is not here may use none. `keelson-bugs` is
/// used under the feature `seeded-bugs` alone: see `seeded_bugs_are_asked_for`.
const ARROWS: &[(&str, &[&str])] = &[
    ("keelson-proto", &[]),
    ("keelson-net", &[]),
    ("keelson-metrics", &[]),
    ("keelson-wal", &["keelson-bugs"]),
    ("keelson-mvcc", &["keelson-bugs", "keelson-proto"]),
    (
        "keelson-raft",
        &["keelson-bugs", "keelson-proto", "keelson-wal", "keelson-mvcc"],
    ),
    ("keelson-bolt", &["keelson-proto"]),
    (
        "keelson-kvstore",
        &[
            "keelson-bugs",
            "keelson-metrics",
            "keelson-net",
            "keelson-proto",
            "keelson-wal",
            "keelson-mvcc",
            "keelson-raft",
            "keelson-bolt",
        ],
    ),
    (
        "keelson-kvstore-cli",
        &[
            "keelson-bugs",
            "keelson-proto",
            "keelson-wal",
            "keelson-mvcc",
            "keelson-bolt",
            "keelson-kvstore",
            "keelson-net",
            "keelson-print",
        ],
    ),
    (
        "keelson-sim",
        &[
            "keelson-print",
            "keelson-proto",
            "keelson-wal",
            "keelson-mvcc",
            "keelson-raft",
        ],
    ),
    ("keelson-pod-network", &["keelson-client", "keelson-nftables"]),
    (
        "keelson-load-balancer",
        &["keelson-client", "keelson-nftables", "keelson-pod-network"],
    ),
    ("keelson-proto-kms", &[]),
    ("keelson-print", &[]),
    ("keelson-crate-source", &[]),
    ("keelson-machinery", &["keelson-crate-source"]),
    ("keelson-cron", &["keelson-machinery"]),
    ("keelson-pods", &["keelson-machinery"]),
    ("keelson-quota", &["keelson-machinery", "keelson-pods"]),
    ("keelson-pod-security", &[]),
    ("keelson-cel", &["keelson-machinery"]),
    ("keelson-client", &["keelson-metrics", "keelson-machinery"]),
    (
        "keelson-apiserver",
        &[
            "keelson-bugs",
            "keelson-machinery",
            "keelson-cron",
            "keelson-pods",
            "keelson-quota",
            "keelson-pod-security",
            "keelson-cel",
            "keelson-client",
            "keelson-metrics",
            "keelson-net",
            "keelson-kvstore",
            "keelson-proto",
            "keelson-proto-kms",
        ],
    ),
    (
        "keelson-controllers",
        &[
            "keelson-cel",
            "keelson-metrics",
            "keelson-cron",
            "keelson-pods",
            "keelson-quota",
            "keelson-machinery",
            "keelson-client",
        ],
    ),
    (
        "keelson-scheduler",
        &[
            "keelson-cel",
            "keelson-metrics",
            "keelson-pods",
            "keelson-machinery",
            "keelson-client",
        ],
    ),
    (
        "keelson-kubelet",
        &[
            "keelson-machinery",
            "keelson-client",
            "keelson-metrics",
            "keelson-net",
            "keelson-pods",
            "keelson-proto",
            "keelson-proto-node",
        ],
    ),
    ("keelson-proto-node", &[]),
    ("keelson-nftables", &[]),
    ("keelson-testing", &["keelson-client"]),
    (
        "keelson-proxy",
        &["keelson-client", "keelson-metrics", "keelson-net", "keelson-nftables"],
    ),
    ("keelson-dns", &["keelson-client", "keelson-metrics", "keelson-net"]),
    (
        "keelson-network-policy",
        &["keelson-machinery", "keelson-client", "keelson-nftables"],
    ),
    ("keelson-bench-load", &[]),
    (
        "keelson-ingress",
        &["keelson-machinery", "keelson-client", "keelson-net"],
    ),
    (
        "keelson-bench-kv",
        &["keelson-bench-load", "keelson-print", "keelson-proto"],
    ),
    ("keelson-bench-apiserver", &["keelson-bench-load", "keelson-print"]),
    (
        "keelson-bench-controllers",
        &["keelson-bench-apiserver", "keelson-bench-load", "keelson-print"],
    ),
    (
        "keelson-bench-scheduler",
        &["keelson-bench-apiserver", "keelson-bench-load", "keelson-print"],
    ),
    ("keelson-bugs", &[]),
    ("keelson-jepsen", &["keelson-print", "keelson-proto", "keelson-bugs"]),
    ("keelson-jepsen-clock", &[]),
    (TEST_FEATURES, &[]),
    ("keelson-fuzz", &["*"]),
    ("keelson", &["*"]),
];

/// What a deterministic core must not reach for: sockets, clocks and runtimes of others.
const ABSENT: [(&str, &[&str]); 4] = [
    (
        "keelson-mvcc",
        &["tokio", "tonic", "hyper", "openraft", "axum", "socket2", "mio"],
    ),
    ("keelson-wal", &["tokio", "tonic", "hyper", "openraft", "rocksdb"]),
    ("keelson-machinery", &["tokio", "hyper", "tonic", "reqwest", "kube"]),
    ("keelson-cel", &["tokio", "hyper", "tonic", "reqwest", "kube"]),
];

fn metadata() -> serde_json::Value {
    let out = Command::new(env!("CARGO"))
        .args([
            "metadata",
            "--format-version",
            "1",
            "--locked",
            "--offline",
            "--no-deps",
        ])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .unwrap();
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    serde_json::from_slice(&out.stdout).unwrap()
}

/// Names of normal and build dependencies by crate of ours; those for tests may point anywhere.
fn dependencies() -> BTreeMap<String, BTreeSet<String>> {
    let meta = metadata();
    let packages = meta["packages"].as_array().unwrap();
    packages
        .iter()
        .map(|p| {
            let used = p["dependencies"]
                .as_array()
                .unwrap()
                .iter()
                .filter(|d| d["kind"] != "dev");
            let names = used.map(|d| d["name"].as_str().unwrap().to_owned()).collect();
            (p["name"].as_str().unwrap().to_owned(), names)
        })
        .collect()
}

#[test]
fn crates_use_only_what_the_arrows_allow() {
    let found = dependencies();
    let allowed: BTreeMap<&str, &[&str]> = ARROWS.iter().copied().collect();
    let mut wrong = Vec::new();
    for (name, used) in &found {
        let Some(may) = allowed.get(name.as_str()) else {
            wrong.push(format!("{name} has no arrows: add it to ARROWS and to ARCHITECTURE.md"));
            continue;
        };
        for other in used.iter().filter(|u| found.contains_key(*u)) {
            if !may.contains(&"*") && !may.contains(&other.as_str()) {
                wrong.push(format!("{name} uses {other}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    for name in allowed.keys() {
        assert!(
            found.contains_key(*name),
            "{name} is in ARROWS but not in the workspace"
        );
    }
}

/// A build that does not name the feature must not know of the bugs.
#[test]
fn seeded_bugs_are_asked_for() {
    let meta = metadata();
    for package in meta["packages"].as_array().unwrap() {
        let name = package["name"].as_str().unwrap();
        let used = package["dependencies"].as_array().unwrap();
        for bugs in used.iter().filter(|d| d["name"] == "keelson-bugs") {
            // The consistency tests take the names, and cannot switch anything on.
            let names_only = name == "keelson-jepsen" && bugs["features"] == serde_json::json!([]);
            assert!(
                bugs["optional"] == true || names_only,
                "{name} always uses keelson-bugs"
            );
        }
        if let Some(default) = package["features"].get("default") {
            assert!(!default.to_string().contains("seeded"), "{name} plants bugs by default");
        }
    }
}

#[test]
fn deterministic_cores_reach_for_no_runtime() {
    let found = dependencies();
    for (name, absent) in ABSENT {
        for other in absent {
            assert!(!found[name].contains(*other), "{name} uses {other}");
        }
    }
}

/// Text of every Rust file below `dir`, other crates' folders left out.
fn sources(dir: &Path, others: &BTreeSet<PathBuf>, text: &mut String) {
    for entry in std::fs::read_dir(dir).unwrap().flatten() {
        let path = entry.path();
        if path.is_dir() && !others.contains(&path) {
            sources(&path, others, text);
        } else if path.extension().is_some_and(|e| e == "rs") {
            text.push_str(&std::fs::read_to_string(path).unwrap());
        }
    }
}

/// See `cluster/src/data/mod.rs`.
#[test]
fn one_module_of_the_cluster_deletes_files() {
    const CALLS: [&str; 6] = ["remove_file", "remove_dir", "remove_tree", "unlink", "rmdir", "\"rm\""];
    let (mut pending, mut deleting) = (vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("src")], Vec::new());
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else if !path.ends_with("tests.rs") {
            let text = std::fs::read_to_string(&path).unwrap();
            let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
            deleting.extend(CALLS.iter().any(|call| product.contains(call)).then_some(path));
        }
    }
    assert!(
        matches!(&deleting[..], [only] if only.ends_with("data/delete.rs")),
        "{deleting:#?}"
    );
}

/// A dependency that no line names costs every build its time.
#[test]
fn every_dependency_is_used() {
    let meta = metadata();
    let packages = meta["packages"].as_array().unwrap();
    let folder = |p: &serde_json::Value| {
        Path::new(p["manifest_path"].as_str().unwrap())
            .parent()
            .unwrap()
            .to_owned()
    };
    let folders: BTreeSet<PathBuf> = packages.iter().map(folder).collect();
    let mut unused = Vec::new();
    for package in packages {
        let name = package["name"].as_str().unwrap();
        let mut text = String::new();
        sources(&folder(package), &folders, &mut text);
        let words: BTreeSet<&str> = text.split(|c: char| !c.is_alphanumeric() && c != '_').collect();
        for dependency in package["dependencies"].as_array().unwrap() {
            let published = dependency["name"].as_str().unwrap();
            let known = dependency["rename"].as_str().unwrap_or(published);
            // Only code that is generated at build names these.
            let is_for_generated = name.starts_with("keelson-proto") && matches!(published, "prost" | "tonic-prost");
            let is_for_features = [name, published].contains(&TEST_FEATURES);
            // It compiles a few private files of other crates as its own.
            let is_for_included = name == "keelson-fuzz" && matches!(published, "bytes" | "thiserror");
            if !words.contains(known.replace('-', "_").as_str())
                && !is_for_generated
                && !is_for_features
                && !is_for_included
            {
                unused.push(format!("{name}: {published}"));
            }
        }
    }
    assert!(unused.is_empty(), "{}", unused.join("\n"));
}

/// Each dependency that the tests of the selected packages need, with its features.
fn features(selection: &[&str]) -> BTreeSet<String> {
    let out = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--offline", "--prefix=none", "--format={p} [{f}]"])
        .args(selection)
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .unwrap();
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    let text = String::from_utf8(out.stdout).unwrap();
    text.lines().map(|l| l.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn one_crate_is_tested_with_the_features_of_the_workspace() {
    let workspace = features(&["--workspace"]);
    for package in ["keelson", "keelson-apiserver", "keelson-kvstore", "keelson-machinery"] {
        let alone = features(&["-p", package]);
        let fewer: Vec<_> = alone.difference(&workspace).collect();
        assert!(
            fewer.is_empty(),
            "{package} alone compiles {fewer:#?} again: give them the workspace's features in cluster/tests/features"
        );
    }
}

#[test]
fn the_manual_names_every_bound() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let manual = std::fs::read_to_string(root.join("docs/bounds.md")).unwrap();
    let (metadata, mut count) = (metadata(), 0);
    for package in metadata["packages"].as_array().unwrap() {
        let folder = Path::new(package["manifest_path"].as_str().unwrap()).with_file_name("src");
        for file in ["limits.rs", "common/limits.rs"] {
            let source = std::fs::read_to_string(folder.join(file)).unwrap_or_default();
            let constants = source
                .lines()
                .filter_map(|line| line.strip_prefix("pub const ")?.split(':').next());
            for name in constants.filter(|name| name.ends_with("_MAX")) {
                assert!(manual.contains(&format!("`{name}`")), "{name} of {}", package["name"]);
                count += 1;
            }
        }
    }
    assert!(count > 40, "only {count} bounds were found");
}
