//! Messages that no member would send are refused, and change nothing.
use super::network::{Cluster, put};
use crate::{Start, types::Vote, wire};
use keelson_proto::peer as pb;

#[tokio::test]
async fn another_groups_messages_are_refused() {
    let cluster = Cluster::form(1).await;
    let handler = cluster.node(1).peer_handler();
    let head = |cluster_id, to| {
        Some(pb::Head {
            cluster_id,
            from: 2,
            to,
        })
    };
    for head in [head(0xbad, 1), head(0xc1, 3), None] {
        let request = pb::VoteRequest {
            head,
            ..Default::default()
        };
        let answer = handler.vote(request).await;
        assert!(matches!(answer, Err(crate::TransportError::Refused(_))), "{answer:?}");
    }
    // Only a member gets copies.
    let stranger = pb::RepairRequest {
        head: head(0xc1, 1),
        first_entry: 1,
        ..Default::default()
    };
    assert!(handler.repair(stranger).await.is_err());
    // The right group, and nothing that makes sense.
    let garbage = pb::VoteRequest {
        head: head(0xc1, 1),
        ..Default::default()
    };
    assert!(handler.vote(garbage).await.is_err());
    put(cluster.node(1), "unmoved").await.unwrap();
}

#[tokio::test]
async fn terms_and_indexes_that_could_overflow_are_refused() {
    let mut cluster = Cluster::of(1);
    cluster.start(1, Start::Join).await;
    let handler = cluster.node(1).peer_handler();
    let beat = |term, index, committed| {
        handler.beat(pb::AppendRequest {
            head: Some(pb::Head {
                cluster_id: 0xc1,
                from: 2,
                to: 1,
            }),
            ballot: Some(pb::BallotId {
                term,
                node: 2,
                committed,
            }),
            previous: Some(pb::LogId { term: 1, index }),
            ..Default::default()
        })
    };
    let most = u64::MAX >> 1;
    for (term, index, committed, why) in [
        (1, 0, true, "no such index"),
        (1, most + 1, true, "no such index"),
        (most + 1, 1, true, "no such term"),
        (1, 1, false, "without a quorum's vote"),
    ] {
        let error = beat(term, index, committed).await.unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
    }
    beat(most, most, true).await.unwrap();
}

#[test]
fn entries_that_no_leader_would_send_are_refused() {
    let entry = |term, tag| pb::Entry {
        term,
        tag,
        ..Default::default()
    };
    let read = |entries, committed_term| {
        let request = pb::AppendRequest {
            ballot: Some(wire::ballot_to(&Vote::new_committed(3, 2))),
            previous: Some(pb::LogId { term: 2, index: 5 }),
            committed: Some(pb::LogId {
                term: committed_term,
                index: 5,
            }),
            entries,
            head: None,
        };
        wire::append_from(request).map(|request| request.entries.len())
    };
    assert_eq!(read(vec![entry(2, 0), entry(3, 0)], 3), Ok(2));
    assert_eq!(read(vec![entry(3, 0); wire::ENTRIES_MAX], 2), Ok(wire::ENTRIES_MAX));
    for (entries, committed_term, why) in [
        (vec![entry(1, 0)], 2, "terms go back"),
        (vec![entry(3, 0), entry(2, 0)], 2, "terms go back"),
        (vec![entry(4, 0)], 2, "later term"),
        (vec![], 4, "later term"),
        (vec![entry(3, 256)], 2, "no such kind"),
        (vec![entry(3, 0); wire::ENTRIES_MAX + 1], 2, "too many"),
    ] {
        let error = read(entries, committed_term).unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
    }
}
