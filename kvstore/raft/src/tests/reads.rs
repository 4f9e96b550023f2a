//! The reads of a follower, for which its own vote can stand in for a round of heartbeats.
#![allow(clippy::unwrap_used)]

use super::network::{Cluster, member, put, wait};
use crate::Start;
use futures::future::join_all;
use keelson_proto::peer as pb;
use std::time::Duration;

const LEARNER: u64 = 9;

/// Forms a group whose leader sends few heartbeats, and stays in office for seconds without a quorum.
async fn patient_group(voters: u64) -> (Cluster, u64) {
    let mut cluster = Cluster::of(voters);
    cluster.timers.heartbeat = Duration::from_millis(200);
    cluster.timers.election = Duration::from_secs(2);
    cluster.start_all().await;
    let leader = cluster.leader().await;
    (cluster, leader)
}

#[tokio::test]
async fn the_reads_of_a_follower_among_three_need_no_heartbeats() {
    const READS: u64 = 200;
    let (cluster, leader) = patient_group(3).await;
    let (written, _) = cluster.node(leader).propose("written".into()).await.unwrap();
    let heartbeats_before = cluster.links.heartbeats();
    for _ in 0..READS {
        assert!(cluster.node(cluster.follower(leader)).read_index().await.unwrap() >= written);
    }
    assert!(cluster.links.heartbeats() - heartbeats_before < READS);
}

#[tokio::test]
async fn an_isolated_leader_accepts_only_its_own_ballot_from_the_rest_of_a_quorum() {
    join_all((2..=5).map(check_ballots)).await;
}

async fn check_ballots(voters: u64) {
    let (mut cluster, leader) = patient_group(voters).await;
    let follower = cluster.follower(leader);
    cluster.start(LEARNER, Start::Join).await;
    let node = cluster.node(leader);
    node.add_member(LEARNER, member(LEARNER), true).await.unwrap();
    let (written, _) = node.propose("written".into()).await.unwrap();
    let ballot = pb::BallotId {
        term: node.term(),
        node: leader,
        committed: true,
    };
    let with_term = |term| Some(pb::BallotId { term, ..ballot });
    let cases = [
        ("the same ballot", follower, Some(ballot), voters <= 3),
        ("a later term", follower, with_term(ballot.term + 1), false),
        ("an earlier term", follower, with_term(ballot.term - 1), false),
        ("no ballot", follower, None, false),
        ("a learner", LEARNER, Some(ballot), false),
        ("a stranger", LEARNER + 1, Some(ballot), false),
        ("the leader itself", leader, Some(ballot), false),
    ];

    cluster.links.isolate(leader, 1..=LEARNER);
    let handler = &node.peer_handler();
    let cluster_id = cluster.options(leader, &cluster.dir(leader)).cluster_id;
    let checks = cases.map(|(name, from, ballot, is_confirmed)| async move {
        let head = Some(pb::Head {
            cluster_id,
            from,
            to: leader,
        });
        let response = handler.read_index(pb::ReadIndexRequest { head, ballot }).await.unwrap();
        let expected = if is_confirmed { written } else { 0 };
        assert_eq!(response.index, expected, "{name}, with {voters} voters");
    });
    join_all(checks).await;
}

#[tokio::test]
async fn a_new_leader_makes_a_followers_read_wait_for_its_first_entry() {
    let (mut cluster, old_leader) = Cluster::of_three().await;
    put(cluster.node(old_leader), "written").await.unwrap();
    let written = cluster.node(old_leader).applied_index();
    wait("a follower lacks the write", || {
        cluster.running().all(|(_, node)| node.applied_index() == written)
    })
    .await;

    cluster.links.pass_only_heartbeats();
    cluster.kill(old_leader).await;
    let find_follower = || {
        cluster.running().find(|(id, node)| {
            node.leader()
                .is_some_and(|leader| leader != *id && leader != old_leader)
        })
    };
    wait("no leader is elected", || find_follower().is_some()).await;
    let (_, follower) = find_follower().unwrap();
    // The new leader cannot know that nothing else was committed, so the index must lie past all that it inherited.
    assert!(follower.confirm().await.unwrap() > written);
}
