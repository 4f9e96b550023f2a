//! The folders are the architecture: who may use whom, held against `cargo metadata`.
#![allow(clippy::unwrap_used)]

mod workspace;

use regex::Regex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use workspace::{files, metadata, root};

/// The crate that only turns on features. No line of code names it or its dependencies.
const TEST_FEATURES: &str = "keelson-test-features";

/// Texts that only one place of the product may have, with that place and those that are excused.
const PLUMBING: &[(&str, &[&str])] = &[
    (
        r"Config::builder|\.dangerous\(\)|CertVerifier for|TlsConnector|TlsAcceptor",
        &["base/net/src/"],
    ),
    (r"x509_parser|rcgen|webpki", &["base/pki/"]),
    (r"serde_saphyr|granit_parser|serde_yaml", &["base/yaml/"]),
    (r"jsonwebtoken", &[]),
    // This misses the response to a patch with another UID, which `Error::is_outdated` knows.
    (r"is_not_found\(\) \|\| \w+\.is_conflict", &["machinery/client/src/"]),
    // `keelson_process::program` says why.
    (r"\.exec\(\)|execve", &["cluster/process/src/program.rs"]),
    (r"connect_with_connector", &["base/grpc/"]),
    // The library's default limits of HTTP/2 close the connections of honest peers.
    (
        r"(http2|h2|h2::server|h2::client|auto)::(Builder::new|handshake)|transport::Server|axum::serve\b|_window_size\(",
        &["base/net/src/http2/", "base/grpc/"],
    ),
    (
        r"client::conn::http|client::legacy",
        &[
            "base/net/src/client/",
            "base/net/src/http2/",
            // HTTP/2 to other members and to backends, on connections that `base/net` has opened.
            "kvstore/server/src/",
            "network/ingress/src/",
        ],
    ),
    (
        r"\.accept\(\)\s*\.await",
        &["base/net/", "kvstore/server/src/listener/socket.rs"],
    ),
    (
        r"(pause|delay|backoff|wait|retry)\w* (\* 2\b|\*= 2|<< )",
        &["base/stdx/src/backoff.rs"],
    ),
    (
        r"fn (text|items|strings)\(\w+: &Value\) -> (&str|&\[Value\]|Vec<String>)",
        &["machinery/src/tree.rs"],
    ),
    (r#""µs"( \| "\w+")* =>"#, &["base/stdx/src/duration.rs"]),
    (
        r"fs::rename|\.persist\(",
        &[
            "base/stdx/",
            // These move directories, links, segments and streamed files.
            "kvstore/wal/src/segment.rs",
            "kvstore/mvcc/src/db/folder.rs",
            "kvstore/cli/src/tools/save.rs",
            "kubelet/src/logs/rotate.rs",
            "kubelet/src/volumes/atomic.rs",
            "kubelet/src/credentials/store.rs",
            "cluster/src/operations/backup/",
            "cluster/src/state/data/store.rs",
            "cluster/src/host/containerd/database.rs",
        ],
    ),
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

/// The directory of each crate, from the root.
fn directories() -> BTreeMap<String, String> {
    let directory = |package: &serde_json::Value| {
        let manifest = Path::new(package["manifest_path"].as_str().unwrap());
        let directory = manifest.parent().unwrap().strip_prefix(root()).unwrap();
        (
            package["name"].as_str().unwrap().to_owned(),
            directory.display().to_string(),
        )
    };
    metadata()["packages"]
        .as_array()
        .unwrap()
        .iter()
        .map(directory)
        .collect()
}

/// The product's files in which `pattern` occurs outside tests.
fn occurrences(pattern: &str) -> Vec<String> {
    let judges = Regex::new(r"^(bench|fuzz|jepsen|testing)/|/(tests?|fixture|examples|benches|build)(/|\.rs)").unwrap();
    let (pattern, mut all) = (Regex::new(pattern).unwrap(), files(&root(), "rs"));
    let test_module = Regex::new(r"#\[cfg\(test\)\]\n(pub )?mod tests \{").unwrap();
    all.retain(|(name, text)| !judges.is_match(name) && pattern.is_match(test_module.split(text).next().unwrap()));
    all.into_iter().map(|(name, _)| name).collect()
}

#[test]
fn crates_use_only_what_the_arrows_allow() {
    let (page, directories) = (include_str!("../../ARCHITECTURE.md"), directories());
    let arrows = Vec::from_iter(
        page.lines()
            .filter_map(|line| line.split_once(" ─► "))
            .chain([("*", "base/*")]),
    );
    let covers = |list: &str, directory: &str| {
        list.split(", ").any(|name| {
            name.strip_suffix('*')
                .map_or(name == directory, |start| directory.starts_with(start))
        })
    };
    let mut wrong = Vec::new();
    for (name, used) in dependencies() {
        let from = &directories[&name];
        for to in used.iter().filter_map(|other| directories.get(other)) {
            if !arrows
                .iter()
                .any(|(left, right)| covers(left, from) && covers(right, to))
            {
                wrong.push(format!("{from} uses {to}"));
            }
        }
    }
    for name in arrows
        .iter()
        .flat_map(|(left, right)| left.split(", ").chain(right.split(", ")))
    {
        assert!(
            directories.values().any(|directory| covers(name, directory)),
            "there is no crate {name}"
        );
    }
    assert!(wrong.is_empty(), "ARCHITECTURE.md has no arrow for {wrong:#?}");
}

/// The directories of `cluster/src`. Each may import only those that follow it.
const LAYERS: [&str; 5] = ["commands", "components", "operations", "host", "state"];

/// Returns the words and punctuation of Rust source, without its comments and literals.
fn tokens(source: &str) -> Vec<&str> {
    static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r##"(?s)//[^\n]*|/\*.*?\*/|b?r#".*?"#|b?r"[^"]*"|"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)'|\w+|::|\S"##)
            .unwrap()
    });
    let all = TOKEN.find_iter(source).map(|token| token.as_str());
    all.filter(|token| !token.starts_with("//") && !token.starts_with("/*") && !token.contains(['"', '\'']))
        .collect()
}

/// Follows the path at the start of `tokens` from a module that is `depth` levels below the crate's root, and adds the
/// names that it takes from the root to `found`. The name is `*` if the path imports the root itself or all of it.
fn follow<'a>(tokens: &[&'a str], depth: usize, found: &mut BTreeSet<&'a str>) {
    match tokens {
        ["crate", "::", rest @ ..] => follow(rest, 0, found),
        ["super", "::", rest @ ..] => follow(rest, depth.saturating_sub(1), found),
        ["self", "::", rest @ ..] => follow(rest, depth, found),
        ["{", rest @ ..] => {
            follow(rest, depth, found);
            let mut nesting = 0;
            for (index, token) in rest.iter().enumerate() {
                match *token {
                    "{" => nesting += 1,
                    "}" if nesting == 0 => break,
                    "}" => nesting -= 1,
                    "," if nesting == 0 => follow(&rest[index + 1..], depth, found),
                    _ => {}
                }
            }
        }
        ["crate", "as" | "self", ..] => found.extend(["*"]),
        ["super", "as", ..] if depth <= 1 => found.extend(["*"]),
        ["self", "as", ..] if depth == 0 => found.extend(["*"]),
        ["crate" | "super" | "self" | "}", ..] => {}
        [name, ..] if depth == 0 => found.extend([*name]),
        _ => {}
    }
}

/// Returns the names that a source file, `depth` modules below the crate's root, takes from that root.
fn names_from_root(source: &str, depth: usize) -> BTreeSet<&str> {
    let tokens = tokens(source);
    let mut found = BTreeSet::new();
    // For each open brace, whether it began a module.
    let mut braces = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        match (*token, &tokens[..index]) {
            ("{", before) => braces.push(matches!(before, [.., "mod", _])),
            ("}", _) => braces.truncate(braces.len().saturating_sub(1)),
            // A module with a path of its own is not where its file's name says.
            ("path", [.., "#", "["]) => found.extend(["*"]),
            (_, [.., "::"]) => {}
            ("crate" | "super" | "self", _) => {
                let inline_modules = braces.iter().filter(|is_module| **is_module).count();
                follow(&tokens[index..], depth + inline_modules, &mut found);
            }
            _ => {}
        }
    }
    found
}

#[test]
fn every_spelling_of_an_import_is_found() {
    for (source, expected) in [
        ("use crate::commands::up;", "commands"),
        ("use crate::{host::{a, b}, commands::{self, c},};", "commands host"),
        ("fn f() { crate :: commands :: run(crate::host::X) }", "commands host"),
        ("use super::super::commands;", "commands"),
        ("use self::super::{sibling, super::{commands, host}};", "commands host"),
        (
            "mod tests { use super::super::sibling; use super::super::super::host; } use super::super::state;",
            "host state",
        ),
        ("use crate::*;", "*"),
        ("use crate as root;", "*"),
        ("use crate::{self as root};", "*"),
        ("use super::super as root;", "*"),
        ("extern crate self as root;", "*"),
        ("#[path = \"../commands/up.rs\"] mod up;", "*"),
        (
            "pub(crate) fn f(&self) { g('\"', \"crate::host\"); super::commands() } // crate::host",
            "",
        ),
    ] {
        let found: Vec<_> = names_from_root(source, 2).into_iter().collect();
        assert_eq!(found.join(" "), expected, "{source}");
    }
}

#[test]
fn the_cluster_imports_only_downwards() {
    let mut wrong = Vec::new();
    for (name, source) in files(&root().join("cluster/src"), "rs") {
        let path = name.trim_start_matches("cluster/src/").trim_end_matches(".rs");
        if path == "main" {
            continue;
        }
        let modules: Vec<_> = path.trim_end_matches("/mod").split('/').collect();
        let Some(layer) = LAYERS.iter().position(|layer| *layer == modules[0]) else {
            wrong.push(format!("{name} is in none of the layers"));
            continue;
        };
        for used in names_from_root(&source, modules.len()) {
            if !LAYERS[layer..].contains(&used) {
                wrong.push(format!("{name} imports crate::{used}"));
            }
        }
    }
    assert!(wrong.is_empty(), "the layers are {LAYERS:?}, but\n{}", wrong.join("\n"));
}

#[test]
fn only_the_test_commands_can_start_a_server_for_tests() {
    for (pattern, place) in [
        (r"TestGroup::start\(", "apiserver/src/server/mod.rs"),
        (r"::start_for_tests\(", "cluster/test-cluster/src/lib.rs"),
        (r"TestCluster::start\(", "cluster/src/operations/test_cluster/"),
        (
            r"operations::(\{[^}]*)?test_cluster|super::test_cluster",
            "cluster/src/commands/test_cluster/",
        ),
    ] {
        let files = occurrences(pattern);
        assert!(
            !files.is_empty() && files.iter().all(|file| file.starts_with(place)),
            "{pattern} is in {files:?}"
        );
    }
}

#[test]
fn plumbing_exists_once() {
    let mut wrong = Vec::new();
    for (pattern, places) in PLUMBING {
        let elsewhere = occurrences(pattern)
            .into_iter()
            .filter(|name| !places.iter().any(|place| name.starts_with(place)));
        wrong.extend(elsewhere.map(|name| format!("{name} has {pattern}, which belongs in {:?}", places.first())));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The files that charge a series to the cluster although its labels do not stand in the code, and why no tenant can
/// choose them. The compiler makes every other such series name its tenant.
const SERIES_OF_THE_CLUSTER: [(&str, &str); 12] = [
    ("apiserver/admission/src/dynamic/validating_policy.rs", "policies"),
    ("apiserver/auth/src/oidc/key_metrics.rs", "configured issuers"),
    ("apiserver/src/aggregation/upkeep.rs", "APIServices"),
    ("apiserver/src/endpoints/metrics.rs", "fixed verbs, paths and codes"),
    ("apiserver/src/flow_control/fairness/metrics.rs", "FlowSchemas"),
    ("kubelet/src/metrics.rs", "the methods of CRI"),
    ("machinery/client/src/health.rs", "the kinds that are served"),
    ("machinery/client/src/metrics.rs", "the component's own names"),
    ("network/proxy/src/status.rs", "two codes"),
    ("scheduler/src/metrics.rs", "the configured profiles"),
    ("scheduler/src/queue/groups.rs", "the configured profiles"),
    ("scheduler/src/queue/mod.rs", "the kinds of events"),
];

#[test]
fn every_metric_family_charges_the_tenant_that_chooses_its_labels() {
    let mut found = occurrences("Owner::CLUSTER");
    found.retain(|name| !name.starts_with("base/metrics/"));
    found.sort();
    assert_eq!(
        found,
        SERIES_OF_THE_CLUSTER.map(|(name, _)| name),
        "use `Owner::tenant` if a tenant or a client can choose a label's value; otherwise list the file with its reason"
    );
}

/// The files that refuse or drop something when a bounded queue or pool is full, and why no tenant can fill it for another.
const QUEUES_WITHOUT_SHARES: &[(&str, &str)] = &[
    ("apiserver/kinds/src/objects/memory.rs", "only tests use it"),
    ("apiserver/src/flow_control/mod.rs", "fairness is turned off"),
    ("apiserver/storage/src/etcd3.rs", "one watch has it"),
    ("apiserver/webhooks/src/endpoint.rs", "one slow webhook has it"),
    ("base/stdx/src/log_file.rs", "it only wakes a thread"),
    ("kubelet/src/server/spdy/session.rs", "one session has it"),
    ("scheduler/src/scheduler/mod.rs", "the pod stays in its queue"),
];

#[test]
fn every_queue_that_drops_items_is_fair_or_has_one_owner() {
    let mut found = occurrences(r"\.try_(send|acquire|reserve)(_many)?(_owned)?\(");
    found.retain(|name| !name.starts_with("kvstore/"));
    found.sort();
    assert_eq!(
        found,
        Vec::from_iter(QUEUES_WITHOUT_SHARES.iter().map(|(name, _)| *name)),
        "use `keelson_stdx::fair` if tenants share it; otherwise list the file with its reason"
    );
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

/// See `cluster/src/state/data/mod.rs`.
#[test]
fn one_module_of_the_cluster_deletes_files() {
    let mut deleting = occurrences(r#"remove_file|remove_dir|remove_tree|unlink|rmdir|"rm""#);
    deleting.retain(|name| name.starts_with("cluster/"));
    assert_eq!(deleting, ["cluster/src/state/data/delete.rs"]);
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
            let is_for_included =
                name == "keelson-fuzz" && matches!(published, "hex" | "ipnet" | "keelson-auth" | "sha2" | "thiserror");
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
    for package in [
        "keelson",
        "keelson-apiserver",
        "keelson-admission",
        "keelson-controllers",
        "keelson-kubelet",
        "keelson-kvstore",
        "keelson-machinery",
    ] {
        let alone = features(&["-p", package]);
        let fewer: Vec<_> = alone.difference(&workspace).collect();
        assert!(
            fewer.is_empty(),
            "{package} alone compiles {fewer:#?} again: give them the workspace's features in cluster/tests/features"
        );
    }
}

/// Why the value that a file of the binary reads from the API lets no other user change a machine.
enum Trust {
    /// The control plane signs or seals it. The case `trust` of the test `machines` forges each of these.
    Signed,
    /// Only those can write it who are administrators anyway: Secrets in `kube-system`, and roles.
    Administrators,
    /// It is a Node, whose writers may remove the machine from the cluster, or it names a server that TLS verifies.
    Membership,
    /// It is shown, or decides only what is written to the API, or when.
    ChangesNoMachine,
}

/// The files below `cluster/src` that read from the API.
const API_READERS: &[(Trust, &[&str])] = &[
    (
        Trust::Signed,
        &[
            "components/cluster_settings.rs",
            "components/control_plane/manage.rs",
            "components/node_commands/",
            "operations/cluster_settings.rs",
            "operations/join/discovery.rs",
            "operations/membership/keys.rs",
            "operations/membership/roster.rs",
            "state/pki/keyring.rs",
        ],
    ),
    (
        Trust::Administrators,
        &[
            "operations/backup/s3.rs",
            "operations/join/access.rs",
            "operations/join/preset.rs",
        ],
    ),
    (
        Trust::Membership,
        &[
            "components/api_balancer/",
            "components/removal.rs",
            "operations/join/checks.rs",
            "operations/join/enroll.rs",
            "operations/join/repair.rs",
            "operations/leave/",
            "operations/membership/leave.rs",
        ],
    ),
    (
        Trust::ChangesNoMachine,
        &[
            "commands/",
            "components/addons.rs",
            "components/bootstrap_objects.rs",
            "components/control_plane/withdraw.rs",
            "components/datastore_health.rs",
            "components/dns/",
            // `helm` runs in a sandbox, and changes only the API, with the rights of the objects' writers.
            "components/helm/",
            "components/load_balancer.rs",
            "components/local_volumes.rs",
            "components/monitoring/",
            "components/running.rs",
            "operations/convert.rs",
            "operations/helm/",
            "operations/join/tokens.rs",
            "operations/manifests.rs",
            "operations/objects.rs",
            "operations/rollout/mod.rs",
            "operations/rotation.rs",
            "operations/test_cluster/",
            "operations/upgrade/kubernetes/",
            "operations/upgrade/order.rs",
        ],
    ),
];

/// Many users may write ConfigMaps and Nodes. Whoever adds a reader must say why they cannot change a machine with it.
#[test]
fn every_value_from_the_api_has_a_reason_to_be_trusted() {
    let readers = occurrences(
        r"untyped::(get|send|wait_for)|Informer::new|Pages::new|await_condition|own_node\(|\.json::<|Api::",
    );
    for reader in readers.iter().filter_map(|name| name.strip_prefix("cluster/src/")) {
        let is_listed = |(_, files): &(Trust, &[&str])| files.iter().any(|file| reader.starts_with(file));
        assert!(API_READERS.iter().any(is_listed), "add {reader} to API_READERS");
    }
}
