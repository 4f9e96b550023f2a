//! Changes of who votes and who leads, and what they refuse.
#![allow(clippy::unwrap_used)]
use super::{
    Recorder,
    network::{Cluster, member, put, wait},
};
use crate::{Error, Members, Node, Start, changes::CAUGHT_UP_ENTRIES};
use std::{sync::Arc, time::Duration};

#[tokio::test]
async fn the_voters_are_replaced_in_one_change() {
    let (cluster, leader) = Cluster::of_three().await;
    let (node, follower) = (cluster.node(leader), cluster.follower(leader));
    assert_eq!(node.set_voters(&[leader, 9]).await, Err(Error::NotMember(9)));
    assert_eq!(node.set_voters(&[follower]).await, Err(Error::NotVoter(leader)));
    node.set_voters(&[leader]).await.unwrap();
    let is_alone = || node.members().voters().eq([leader]) && !node.members().joint;
    wait("the others vote still", is_alone).await;
    assert_eq!(node.members().members.len(), 3);
    cluster.links.isolate(leader, 1..=3);
    put(node, "needs nobody else").await.unwrap();
}

#[tokio::test]
async fn a_follower_changes_nothing_and_names_the_leader() {
    let (cluster, leader) = Cluster::of_three().await;
    let follower = cluster.follower(leader);
    let refused = Err(Error::NotLeader { leader: Some(leader) });
    assert_eq!(cluster.node(follower).transfer_leader(follower).await, refused);
    assert_eq!(cluster.node(follower).set_voters(&[follower]).await, refused);
    assert_eq!(cluster.node(follower).progress().map(drop), refused);
}

#[tokio::test]
async fn a_learner_does_not_count_when_a_new_group_is_forced() {
    let mut cluster = Cluster::form(1).await;
    cluster.node(1).add_member(2, member(2), true).await.unwrap();
    cluster.kill(1).await;
    cluster.start(1, Start::ForceNew).await;
    put(cluster.node(1), "alone").await.unwrap();
    assert_eq!(cluster.node(1).members().members.len(), 1);
}

#[tokio::test]
async fn a_group_of_one_that_is_forced_anew_keeps_its_membership() {
    let mut cluster = Cluster::form(1).await;
    put(cluster.node(1), "before").await.unwrap();
    let before = cluster.node(1).members().index;
    cluster.kill(1).await;
    cluster.start(1, Start::ForceNew).await;
    put(cluster.node(1), "after").await.unwrap();
    assert_eq!(cluster.node(1).members().index, before);
}

#[tokio::test]
async fn a_leader_goes_on_working_while_its_successor_is_far_behind() {
    let mut cluster = Cluster::form(3).await;
    let behind = cluster.follower(cluster.leader().await);
    cluster.kill(behind).await;
    let node = cluster.node(cluster.leader().await);
    for round in 0..=CAUGHT_UP_ENTRIES / 100 {
        let puts = (0..100).map(|i| put(node, format!("{round}-{i}")));
        futures::future::try_join_all(puts).await.unwrap();
    }
    let term = node.term();
    assert_eq!(node.transfer_leader(behind).await, Err(Error::TransferTimedOut));
    put(node, "still leads").await.unwrap();
    assert_eq!(node.term(), term);
}

#[tokio::test]
async fn the_only_voter_sends_heartbeats_to_a_learner_also_after_a_restart() {
    let mut cluster = Cluster::form(1).await;
    cluster.start(2, Start::Join).await;
    cluster.node(1).add_member(2, member(2), true).await.unwrap();
    cluster.kill(1).await;
    cluster.start(1, Start::Join).await;
    let round_trips = || cluster.node(1).stats().peers.get(&2).map_or(0, |p| p.round_trips);
    wait("no heartbeats", || round_trips() > 20).await;
}

#[tokio::test]
async fn a_leader_counts_once_however_the_members_change() {
    let cluster = Cluster::form(1).await;
    cluster.node(1).add_member(2, member(2), true).await.unwrap();
    cluster.node(1).remove_member(2).await.unwrap();
    assert_eq!(cluster.node(1).stats().leader_changes, 1);
}

/// Three members of which a follower is dead. Returns the leader and the dead one.
async fn with_one_dead() -> (Cluster, u64, u64) {
    let (mut cluster, leader) = Cluster::of_three().await;
    put(cluster.node(leader), "a").await.unwrap();
    cluster.agree(&Default::default()).await;
    // Of members that are equally far, a leader would choose the last.
    let dead = (1..=3).rev().find(|id| *id != leader).unwrap();
    cluster.kill(dead).await;
    let leader = cluster.leader().await;
    (cluster, leader, dead)
}

/// The members after a change whose caller left when its first half was logged, and the dead member's id.
async fn ended_by_the_leader(
    change: impl AsyncFnOnce(&Node<Recorder>, u64) -> Result<(), Error>,
) -> (Arc<Members>, u64) {
    let (cluster, leader, dead) = with_one_dead().await;
    let node = cluster.node(leader);
    cluster.links.isolate(leader, 1..=3);
    let logged = || node.progress().map(|all| all[&leader].matched);
    let before = logged();
    tokio::select! {
        answer = change(node, dead) => panic!("{answer:?} without a quorum"),
        () = wait("nothing is logged", || logged() != before) => {}
    }
    cluster.links.heal();
    let has_ended = || !node.members().joint && node.voters().len() == 2;
    wait("the change does not end", has_ended).await;
    (node.members(), dead)
}

#[tokio::test]
async fn a_removal_that_was_left_half_done_removes() {
    let (members, dead) = ended_by_the_leader(async |node, dead| node.remove_member(dead).await).await;
    assert!(!members.members.contains_key(&dead), "{members:?}");
}

#[tokio::test]
async fn a_demotion_that_was_left_half_done_leaves_a_learner() {
    let (members, dead) = ended_by_the_leader(async |node, dead| {
        let living: Vec<u64> = (1..=3).filter(|id| *id != dead).collect();
        node.set_voters(&living).await
    })
    .await;
    assert!(members.members[&dead].is_learner(), "{members:?}");
}

#[tokio::test]
async fn a_leader_that_stops_passes_over_a_dead_member() {
    let (mut cluster, leader, dead) = with_one_dead().await;
    let node = cluster.node(leader);
    let silence = || node.progress().ok()?[&dead].since_contact;
    let is_missed = || silence() > Some(Duration::from_secs(1));
    wait("the dead member is heard", is_missed).await;
    let term = node.term();
    cluster.stop(leader).await.unwrap();
    assert!(cluster.running().all(|(_, node)| node.term() > term));
}

#[tokio::test]
async fn a_member_gets_no_vote_while_it_is_far_behind() {
    let mut cluster = Cluster::form(1).await;
    cluster.start(2, Start::Join).await;
    let node = cluster.node(1).clone();
    // The first message ends here.
    put(&node, "x".repeat(2 << 20)).await.unwrap();
    let puts = (0..CAUGHT_UP_ENTRIES * 2).map(|i| put(&node, i.to_string()));
    futures::future::try_join_all(puts).await.unwrap();
    cluster.links.pass_only_the_logs_beginning();
    node.add_member(2, member(2), false).await.unwrap();
    let matched = || node.progress().unwrap().get(&2).map_or(0, |p| p.matched);
    wait("it gets nothing", || matched() > 0).await;
    let round_trips = || node.stats().peers[&2].round_trips;
    let before = round_trips();
    wait("no heartbeats", || round_trips() > before + 20).await;
    assert!(!node.members().joint && node.voters() == [1], "{:?}", node.members());
    cluster.links.heal();
    wait("it gets no vote", || node.voters() == [1, 2]).await;
}
