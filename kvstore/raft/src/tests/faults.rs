//! Partitions, slow and lossy links: nothing acknowledged is lost, nothing happens twice.
#![allow(clippy::unwrap_used)]
use super::network::{Cluster, put, wait};
use crate::{Error, Start};
use bytes::Bytes;
use std::{collections::BTreeSet, time::Duration};

/// The command, unless its fate is open.
fn acknowledged(answer: Result<Bytes, Error>) -> Option<Bytes> {
    match answer {
        Ok(command) => Some(command),
        Err(Error::LeaderChanged | Error::LeaderLost | Error::TimedOut) => None,
        Err(e) => panic!("{e}"),
    }
}

#[tokio::test]
async fn a_leader_that_is_cut_off_loses_nothing_that_it_acknowledged() {
    let (cluster, old) = Cluster::of_three().await;
    let mut acked = BTreeSet::new();
    acked.insert(put(cluster.node(old), "before").await.unwrap());
    cluster.links.isolate(old, 1..=3);
    // Taken while it still believes that it leads; what becomes of them is open.
    let stranded: Vec<_> = (0..20)
        .map(|i| {
            let node = cluster.node(old).clone();
            tokio::spawn(async move { put(&node, format!("stranded {i}")).await })
        })
        .collect();
    let others: Vec<u64> = (1..=3).filter(|id| *id != old).collect();
    let new = cluster.leader_among(&others).await;
    for i in 0..20 {
        acked.insert(put(cluster.node(new), format!("new {i}")).await.unwrap());
    }
    wait("a leader without a quorum says that it leads", || {
        cluster.node(old).leader().is_none()
    })
    .await;
    assert!(!cluster.node(old).is_leader());
    cluster.links.heal();
    for s in stranded {
        acked.extend(acknowledged(s.await.unwrap()));
    }
    cluster.leader().await;
    // What failed may be there or not, but not twice.
    cluster.agree(&acked).await;
}

#[tokio::test]
async fn a_follower_that_is_cut_off_disturbs_nobody() {
    let (cluster, leader) = Cluster::of_three().await;
    let away = cluster.follower(leader);
    let term = cluster.node(leader).term();
    cluster.links.isolate(away, 1..=3);
    wait("it still sees a leader", || cluster.node(away).leader().is_none()).await;
    // Long enough for several elections of its own.
    let mut acked = BTreeSet::new();
    let begun = std::time::Instant::now();
    while begun.elapsed() < Duration::from_secs(2) {
        let n = acked.len();
        acked.insert(put(cluster.node(leader), format!("w{n}")).await.unwrap());
    }
    cluster.links.heal();
    cluster.agree(&acked).await;
    assert_eq!(cluster.node(leader).term(), term, "its return forced an election");
    assert_eq!(cluster.leader().await, leader);
}

#[tokio::test]
async fn reads_are_not_answered_by_a_leader_that_was_replaced() {
    let (cluster, old) = Cluster::of_three().await;
    cluster.links.isolate(old, 1..=3);
    let others: Vec<u64> = (1..=3).filter(|id| *id != old).collect();
    let read = {
        let node = cluster.node(old).clone();
        tokio::spawn(async move { node.read_index().await.map(|_| node.machine().commands()) })
    };
    let new = cluster.leader_among(&others).await;
    let acked = put(cluster.node(new), "newer").await.unwrap();
    cluster.links.heal();
    // Asked before the write was acknowledged, it may miss it; asked after, it may not.
    drop(read.await.unwrap());
    cluster.node(old).read_index().await.unwrap();
    let seen = cluster.node(old).machine().commands();
    assert!(seen.iter().any(|(_, c)| *c == acked));
}

#[tokio::test]
async fn without_a_quorum_proposals_time_out() {
    let (mut cluster, leader) = Cluster::of_three().await;
    for id in (1..=3).filter(|id| *id != leader) {
        cluster.kill(id).await;
    }
    let (write, read) = futures::join!(
        put(cluster.node(leader), "nobody hears"),
        cluster.node(leader).read_index()
    );
    assert!(matches!(write, Err(Error::TimedOut | Error::LeaderLost)), "{write:?}");
    assert_eq!(read, Err(Error::TimedOut));
    assert_eq!(cluster.node(leader).leader(), None);
    assert!(cluster.node(leader).stats().proposals_failed > 0);
}

#[tokio::test]
async fn a_proposal_that_outlives_its_leader_says_so() {
    let (cluster, leader) = Cluster::of_three().await;
    cluster.links.isolate(leader, 1..=3);
    let node = cluster.node(leader);
    let later = async {
        wait("it still leads", || node.leader().is_none()).await;
        put(node, "never had a leader").await
    };
    let answers = futures::join!(put(node, "stranded"), later);
    assert_eq!(answers, (Err(Error::LeaderLost), Err(Error::TimedOut)));
}

#[tokio::test]
async fn a_leader_that_is_heard_and_hears_nobody_is_replaced() {
    let (cluster, deaf) = Cluster::of_three().await;
    let others: Vec<u64> = (1..=3).filter(|id| *id != deaf).collect();
    cluster.links.deafen(deaf, others.clone());
    let next = cluster.leader_among(&others).await;
    put(cluster.node(next), "goes on").await.unwrap();
}

/// Writes and reads for `duration`, and checks that no election has taken place since `term`.
async fn assert_keeps_leading(cluster: &Cluster, leader: u64, term: u64, duration: Duration) {
    let node = cluster.node(leader);
    let begun = std::time::Instant::now();
    while begun.elapsed() < duration {
        node.read_index().await.unwrap();
        tokio::time::sleep(cluster.timers.heartbeat).await;
    }
    put(node, format!("after {begun:?}")).await.unwrap();
    assert_eq!(node.term(), term, "there was an election");
    assert_eq!(cluster.leader().await, leader);
}

#[tokio::test]
async fn a_pause_of_all_members_causes_no_election() {
    let (cluster, leader) = Cluster::of_three().await;
    let term = cluster.node(leader).term();
    let election = cluster.timers.election;
    for pause in [election * 11 / 10, election * 3] {
        // All members run on this thread.
        std::thread::sleep(pause);
        assert_keeps_leading(&cluster, leader, term, election * 3).await;
    }
}

#[tokio::test]
async fn responses_that_take_longer_than_a_heartbeat_interval_count() {
    let (cluster, leader) = Cluster::of_three().await;
    let term = cluster.node(leader).term();
    cluster.links.slow(cluster.timers.heartbeat * 3 / 2);
    assert_keeps_leading(&cluster, leader, term, cluster.timers.election * 4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lossy_links_and_dying_leaders_lose_nothing() {
    let mut cluster = Cluster::form(3).await;
    cluster.leader().await;
    cluster.links.lose_one_in(150);
    cluster.links.slow(Duration::from_millis(1));
    let mut acked = BTreeSet::new();
    for round in 0..3 {
        let nodes: Vec<_> = cluster.running().map(|(_, n)| n.clone()).collect();
        let mut tasks = Vec::new();
        for (n, node) in nodes.into_iter().enumerate() {
            for i in 0..40 {
                let node = node.clone();
                tasks.push(tokio::spawn(
                    async move { put(&node, format!("{round}-{n}-{i}")).await },
                ));
            }
        }
        let leader = cluster.running().map(|(_, n)| n.leader()).find_map(|l| l).unwrap_or(1);
        cluster.links.isolate(leader, 1..=3);
        let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
        cluster.leader_among(&others).await;
        cluster.links.heal();
        for t in tasks {
            acked.extend(acknowledged(t.await.unwrap()));
        }
        cluster.kill(leader).await;
        cluster.start(leader, Start::Join).await;
    }
    cluster.links.lose_one_in(0);
    cluster.leader().await;
    cluster.agree(&acked).await;
    assert!(acked.len() > 100, "only {} of 360 were acknowledged", acked.len());
}
