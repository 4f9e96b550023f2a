//! Proposals that a follower hands to its leader, and those that the leader does not take.
use super::network::{Cluster, PATIENCE, put};
use crate::{COMMAND_BYTES_MAX, Node, runtime, types::Origin};
use bytes::Bytes;
use futures::{StreamExt, stream};
use keelson_proto::peer::{self as pb, forward_response::Reason};

/// Member `from` hands `commands` to member `to`. Returns the sequence number and reason of each refusal.
async fn refusals(to: &Node<super::Recorder>, from: u64, commands: Vec<Bytes>) -> Vec<(u64, Reason)> {
    let head = Some(pb::Head {
        cluster_id: to.cluster_id(),
        from,
        to: to.node_id(),
    });
    let requests = stream::iter([pb::ForwardRequest { head, commands }]).boxed();
    let answers = to.peer_handler().forward(requests).await.unwrap();
    let answers = answers.map(|answer| answer.map(|a| (a.sequence, a.reason())).unwrap());
    runtime::timeout(PATIENCE, answers.collect()).await.unwrap()
}

fn framed(node: u64, sequence: u64, command: &[u8]) -> Bytes {
    let life = 1;
    Origin { node, life, sequence }.frame(command)
}

#[tokio::test]
async fn proposals_follow_the_leadership() {
    let (cluster, leader) = Cluster::of_three().await;
    let follower = cluster.follower(leader);
    let third = (1..=3).find(|id| ![leader, follower].contains(id)).unwrap();
    put(cluster.node(follower), "to the first").await.unwrap();
    cluster.node(leader).transfer_leader(third).await.unwrap();
    cluster.leader().await;
    put(cluster.node(follower), "to the second").await.unwrap();
    put(cluster.node(follower), "larger than a batch".repeat(50_000))
        .await
        .unwrap();
}

#[tokio::test]
async fn a_member_that_does_not_lead_refuses_each_command() {
    let mut cluster = Cluster::of(1);
    cluster.start(1, crate::Start::Join).await;
    let refused = refusals(cluster.node(1), 2, vec![framed(2, 7, b"a"), framed(2, 8, b"b")]).await;
    assert_eq!(refused, [(7, Reason::NotLeader), (8, Reason::NotLeader)]);
}

#[tokio::test]
async fn a_command_that_is_too_large_is_refused_alone() {
    let cluster = Cluster::form(1).await;
    let commands = vec![framed(2, 1, &vec![0; COMMAND_BYTES_MAX + 1]), framed(2, 2, b"small")];
    assert_eq!(refusals(cluster.node(1), 2, commands).await, [(1, Reason::TooLarge)]);
    let applied = cluster.node(1).machine().commands();
    assert!(matches!(&applied[..], [(_, only)] if only == "small"), "{applied:?}");
}

#[tokio::test]
async fn a_message_that_no_follower_would_send_is_not_logged() {
    let cluster = Cluster::form(1).await;
    let good = framed(2, 1, b"good");
    let in_anothers_name = vec![good.clone(), framed(3, 2, b"forged")];
    let without_an_origin = vec![good.clone(), Bytes::from("short")];
    for commands in [in_anothers_name, without_an_origin, vec![good.clone(); 4097]] {
        assert_eq!(refusals(cluster.node(1), 2, commands).await, []);
    }
    put(cluster.node(1), "own").await.unwrap();
    assert_eq!(cluster.node(1).machine().commands().len(), 1);
    assert_eq!(refusals(cluster.node(1), 2, vec![good; 4096]).await, []);
    assert_eq!(cluster.node(1).machine().commands().len(), 4097);
}
