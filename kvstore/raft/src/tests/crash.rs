//! A child process is killed in the middle of its work: what it was told is there.
#![allow(clippy::unwrap_used)]
use super::{
    Persisted,
    network::{Cluster, put},
    start,
};
use crate::Start;
use bytes::Bytes;
use std::{
    collections::{BTreeMap, HashSet},
    io::{BufRead, BufReader, Write},
    path::Path,
    process::{Child, Command, Stdio},
};

const DIR: &str = "KEELSON_RAFT_CRASH_DIR";
const KILLS: usize = 8;
/// Where the second child keeps its three members.
const GROUP: &str = "KEELSON_RAFT_CRASH_GROUP";

/// Runs one of the tests here as a process of its own, with a variable that makes it a child.
fn run(child: &str, variable: &str, dir: &Path) -> Child {
    Command::new(std::env::current_exe().unwrap())
        .arg(format!("tests::crash::{child}"))
        .args(["--exact", "--nocapture", "--test-threads", "1"])
        .env(variable, dir)
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap()
}

/// The child: proposes for ever, and prints what was answered.
async fn propose_until_killed(dir: &Path) {
    let node = start(dir, &Persisted::default()).await;
    let mut tasks = Vec::new();
    for worker in 0..8 {
        let node = node.clone();
        tasks.push(tokio::spawn(async move {
            for i in 0..1_000_000u64 {
                let name = format!("{}-{worker}-{i}", std::process::id());
                node.propose(Bytes::from(name.clone())).await.unwrap();
                writeln!(std::io::stdout().lock(), "acked {name}").unwrap();
            }
        }));
    }
    for t in tasks {
        t.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_answered_is_lost_when_the_process_is_killed() {
    if let Some(dir) = std::env::var_os(DIR) {
        return propose_until_killed(dir.as_ref()).await;
    }
    let dir = tempfile::tempdir().unwrap();
    let mut acked: HashSet<Bytes> = HashSet::new();
    for kill in 0..KILLS {
        let mut child = run("nothing_answered_is_lost_when_the_process_is_killed", DIR, dir.path());
        let out = BufReader::new(child.stdout.take().unwrap());
        let until = 20 + kill * 37;
        let mut seen = 0;
        for line in out.lines() {
            if let Some((_, name)) = line.unwrap_or_default().split_once("acked ") {
                acked.insert(Bytes::from(name.to_owned()));
                seen += 1;
            }
            if seen == until {
                // SIGKILL; what is in the pipe by then was answered too, and is read on.
                child.kill().unwrap();
            }
        }
        child.wait().unwrap();
        assert!(seen >= until, "the child answered {seen} and ended");
    }
    let node = start(dir.path(), &Persisted::default()).await;
    let found: HashSet<Bytes> = node.machine().commands().into_iter().map(|(_, c)| c).collect();
    let lost: Vec<_> = acked.difference(&found).collect();
    assert!(
        lost.is_empty(),
        "lost {} of {}: {:?}",
        lost.len(),
        acked.len(),
        lost.first()
    );
}

/// The second child: three members, of which each is asked in turn. Nothing is ever flushed.
async fn write_to_group_until_killed(dir: &Path) {
    let mut cluster = Cluster::of(3);
    cluster.root = tempfile::tempdir_in(dir).unwrap();
    cluster.start_all().await;
    cluster.leader().await;
    println!("root {}", cluster.root.path().display());
    for i in 0..1_000_000u64 {
        let id = i % 3 + 1;
        let name = format!("{id}-{i}");
        if put(cluster.node(id), name.clone()).await.is_ok() {
            writeln!(std::io::stdout().lock(), "acked {id} {name}").unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_member_comes_back_without_a_quorum_to_what_it_had_answered() {
    if let Some(dir) = std::env::var_os(GROUP) {
        return write_to_group_until_killed(dir.as_ref()).await;
    }
    let dir = tempfile::tempdir().unwrap();
    let mut child = run(
        "a_killed_member_comes_back_without_a_quorum_to_what_it_had_answered",
        GROUP,
        dir.path(),
    );
    let (mut root, mut acked) = (None, BTreeMap::<u64, Vec<Bytes>>::new());
    for line in BufReader::new(child.stdout.take().unwrap()).lines() {
        let line = line.unwrap_or_default();
        if let Some((_, path)) = line.split_once("root ") {
            root = Some(Path::new(path).to_owned());
        }
        if let Some((id, name)) = line.split_once("acked ").and_then(|(_, told)| told.split_once(' ')) {
            acked
                .entry(id.parse().unwrap())
                .or_default()
                .push(name.to_owned().into());
        }
        if acked.values().map(Vec::len).sum::<usize>() == 90 {
            child.kill().unwrap();
        }
    }
    child.wait().unwrap();
    let root = root.unwrap();
    for (id, mut acked) in acked {
        // What is committed is noted beside the next batch at the latest, and after the last one none came.
        acked.pop();
        assert!(acked.len() > 20, "member {id} answered {}", acked.len());
        let mut alone = Cluster::of(3);
        std::fs::rename(root.join(format!("m{id}")), alone.dir(id)).unwrap();
        alone.start(id, Start::Join).await;
        let node = alone.node(id);
        let found = node.machine().commands();
        let lost = acked.iter().find(|name| !found.iter().any(|(_, c)| c == *name));
        assert_eq!(lost, None, "of member {id}, which holds {}", found.len());
        assert_eq!(node.applied_index(), node.committed_index());
    }
}
