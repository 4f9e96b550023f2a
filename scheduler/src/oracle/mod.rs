//! Compares decisions with kube-scheduler's on generated clusters: the reasons and scores of each node, the victims of
//! preemption, and the message of a pod that fits nowhere.
//!
//! `answers.txt` and `answers-newest.txt` hold a checksum of upstream's answer for each seed, for the oldest and the
//! newest version. `scheduler/compare` asks upstream's code itself.
mod claims;
mod clusters;
mod dice;
mod newest;

use crate::framework::Code;
use crate::offline::Simulator;
use keelson_upstream::{Features, KubernetesVersion};
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

const STORED_CASES: usize = 2_000;
const DIFFERENCES_SHOWN_MAX: usize = 10;
const KINDS: &str = "Namespace Node Pod Service ReplicaSet PodDisruptionBudget PersistentVolume PersistentVolumeClaim \
    StorageClass CSINode CSIDriver CSIStorageCapacity VolumeAttachment DeviceClass ResourceSlice ResourceClaim";

/// Our answer, in the words of bench/peers/kubernetes/scheduler-oracle.
fn facts(mut case: Value, version: KubernetesVersion) -> Vec<String> {
    let mut simulator = Simulator::with_features(Some(&case["config"].to_string()), Features::new(version)).unwrap();
    let plural = |kind: &str| {
        (kind.to_lowercase() + "s")
            .replace("sss", "sses")
            .replace("tys", "ties")
    };
    for (kind, list) in KINDS
        .split(' ')
        .map(|kind| (kind, plural(kind)))
        .chain([("Pod", "nominated".into())])
    {
        for object in case[list].as_array_mut().into_iter().flatten() {
            object["kind"] = kind.into();
            simulator.add(&object.to_string()).unwrap();
        }
    }
    let explanation = simulator.explain(&case["pod"].to_string()).unwrap();
    let mut facts = Vec::new();
    for node in explanation.nodes {
        if let Some(mut rejection) = node.rejection {
            if rejection.code == Code::Error {
                return vec!["error".into()];
            }
            rejection.reasons.sort();
            facts.push(format!(
                "{} {:?}: {}",
                node.name,
                rejection.code,
                rejection.reasons.join(", ")
            ));
        }
        let scores = node.scores.iter().filter(|(_, score)| **score != 0);
        facts.extend(scores.map(|(plugin, score)| format!("{} {plugin}={score}", node.name)));
    }
    let victims = explanation.preemption.map(|preemption| {
        let mut names: Vec<_> = preemption
            .victims
            .iter()
            .filter_map(|key| key.rsplit('/').next())
            .collect();
        names.sort_unstable();
        format!("victims on {}: {}", preemption.node, names.join(" "))
    });
    facts.extend(victims.or(explanation.message));
    facts.sort();
    facts
}

fn generate(seed: u64, version: KubernetesVersion) -> Value {
    let mut case = clusters::generate(seed);
    if version == KubernetesVersion::NEWEST {
        newest::extend(seed, &mut case);
    }
    case
}

fn answers_path(version: KubernetesVersion) -> String {
    let suffix = if version == KubernetesVersion::NEWEST {
        "-newest"
    } else {
        ""
    };
    format!("{}/src/oracle/answers{suffix}.txt", env!("CARGO_MANIFEST_DIR"))
}

fn checksum(facts: &[String]) -> String {
    format!("{:08x}", crc32fast::hash(facts.join("\n").as_bytes()))
}

#[test]
fn decisions_equal_the_stored_answers_of_kube_scheduler() {
    compare(KubernetesVersion::OLDEST, "ORACLE");
    compare(KubernetesVersion::NEWEST, "ORACLE_NEWEST");
}

fn compare(version: KubernetesVersion, oracle_variable: &str) {
    if std::env::var_os("ORACLE_CASES").is_some() {
        return compare_with_oracle(version, oracle_variable);
    }
    let stored = std::fs::read_to_string(answers_path(version)).unwrap();
    let stored: Vec<_> = stored.split_whitespace().collect();
    assert_eq!(stored.len(), STORED_CASES);
    let differs = |seed: &usize| checksum(&facts(generate(*seed as u64, version), version)) != stored[*seed];
    let is_full_run = std::env::var_os("KEELSON_TEST_ALL").is_some();
    let case_count = if is_full_run { STORED_CASES } else { STORED_CASES / 4 };
    let check = |first| (first..case_count).step_by(2).filter(differs).collect::<Vec<_>>();
    let seeds = std::thread::scope(|scope| {
        let odd = scope.spawn(|| check(1));
        [check(0), odd.join().unwrap()].concat()
    });
    assert!(
        seeds.is_empty(),
        "`scheduler/compare 1 SEED` shows the difference for each of {seeds:?}"
    );
}

/// Asks the Go program, which `scheduler/compare` builds, in place of the stored answers.
fn compare_with_oracle(version: KubernetesVersion, oracle_variable: &str) {
    let setting = |name| std::env::var(name).expect(name);
    let [first, count] = ["ORACLE_FIRST", "ORACLE_CASES"].map(|name| setting(name).parse::<u64>().unwrap());
    let mut oracle = Command::new(setting(oracle_variable))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut answers = BufReader::new(oracle.stdout.take().unwrap()).lines();
    let (mut checksums, mut differences) = (Vec::new(), Vec::new());
    for seed in first..first + count {
        let case = generate(seed, version);
        let line = format!("{case}\n");
        oracle.stdin.as_ref().unwrap().write_all(line.as_bytes()).unwrap();
        let ours = facts(case, version);
        let theirs: Vec<String> = serde_json::from_str(&answers.next().unwrap().unwrap()).unwrap();
        checksums.push(checksum(&theirs));
        if ours != theirs {
            let only =
                |a: &[String], b: &[String]| a.iter().filter(|fact| !b.contains(fact)).cloned().collect::<Vec<_>>();
            let (ours, theirs) = (only(&ours, &theirs), only(&theirs, &ours));
            let case = if count == 1 { &line } else { "" };
            differences.push(format!(
                "{case}seed {seed}\n  ours:     {ours:?}\n  upstream: {theirs:?}\n"
            ));
        }
    }
    assert!(oracle.wait().unwrap().success());
    if first == 0
        && let Some(stored) = checksums.get(..STORED_CASES)
    {
        let lines: String = stored.chunks(10).map(|line| line.join(" ") + "\n").collect();
        std::fs::write(answers_path(version), lines).unwrap();
    }
    let shown = differences[..differences.len().min(DIFFERENCES_SHOWN_MAX)].concat();
    assert!(
        differences.is_empty(),
        "{} of {count} cases differ at {version}:\n{shown}",
        differences.len()
    );
}
