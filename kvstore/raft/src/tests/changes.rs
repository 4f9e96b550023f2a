//! Changes of who votes and who leads, and what they refuse.
#![allow(clippy::unwrap_used)]
use super::network::{Cluster, member, put};
use crate::{Error, Start, changes::CAUGHT_UP_ENTRIES};

#[tokio::test]
async fn the_voters_are_replaced_in_one_change() {
    let cluster = Cluster::form(3).await;
    let leader = cluster.leader().await;
    let (node, follower) = (cluster.node(leader), cluster.follower(leader));
    assert_eq!(node.set_voters(&[leader, 9]).await, Err(Error::NotMember(9)));
    assert_eq!(node.set_voters(&[follower]).await, Err(Error::NotVoter(leader)));
    node.set_voters(&[leader]).await.unwrap();
    let is_alone = || node.members().voters().eq([leader]) && !node.members().joint;
    cluster.wait("the others vote still", is_alone).await;
    assert_eq!(node.members().members.len(), 3);
    cluster.links.isolate(leader, 1..=3);
    put(node, "needs nobody else").await.unwrap();
}

#[tokio::test]
async fn a_follower_changes_nothing_and_names_the_leader() {
    let cluster = Cluster::form(3).await;
    let leader = cluster.leader().await;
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
    cluster.wait("no heartbeats", || round_trips() > 20).await;
}

#[tokio::test]
async fn a_leader_counts_once_however_the_members_change() {
    let cluster = Cluster::form(1).await;
    cluster.node(1).add_member(2, member(2), true).await.unwrap();
    cluster.node(1).remove_member(2).await.unwrap();
    assert_eq!(cluster.node(1).stats().leader_changes, 1);
}
