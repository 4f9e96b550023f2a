//! Each half of a snapshot's transfer, with the test as the other half.
use super::{
    Content, Copy, command,
    network::{Cluster, member, wait},
    scripted::Scripted,
};
use crate::{
    PIECE_BYTES_MAX, Start, TransportError,
    machine::{self, SnapshotData},
    snapshot::{SEND_IDLE_MAX, SESSION_IDLE_MAX, send},
    types::{Types, Vote, decode_membership, from_entry_id},
    wire,
};
use bytes::Bytes;
use keelson_mvcc::{AppliedState, state_machine::SnapshotReader};
use keelson_proto::peer as pb;
use keelson_wal::EntryId;
use openraft::{SnapshotMeta, type_config::alias::SnapshotOf};
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// Where the state stands that is sent.
const LAST: EntryId = EntryId { term: 3, index: 9 };
const PIECES: u64 = 4;

type Answer = Result<pb::SnapshotResponse, TransportError>;

fn state() -> Copy {
    let members = [1, 2].map(|id| (id, member(id))).into();
    Copy(Content {
        applied: AppliedState {
            index: LAST.index,
            term: LAST.term,
            leader: 0,
            membership: crate::membership_blob(1, 1, &members).unwrap(),
        },
        commands: (1..PIECES).map(|i| (i, command(i))).collect(),
    })
}

/// What names the piece after the first `pieces` ones, in the terms of [`Copy`].
fn token(pieces: u64) -> Bytes {
    match pieces {
        0 | PIECES => Bytes::new(),
        _ => Bytes::copy_from_slice(&pieces.to_be_bytes()),
    }
}

/// Member 1, leader in `term`, asks member 2 how far it is.
fn question(term: u64) -> pb::SnapshotRequest {
    pb::SnapshotRequest {
        head: Some(pb::Head {
            cluster_id: 0xc1,
            from: 1,
            to: 2,
        }),
        ballot: Some(wire::ballot_to(&Vote::new_committed(term, 1))),
        session: 77,
        applied: Some(wire::log_id_to(&from_entry_id(LAST))),
        membership: state().0.applied.membership,
        sequence: 0,
        piece: None,
    }
}

fn piece(sequence: u64) -> pb::SnapshotRequest {
    let chunk = state().chunk(&token(sequence), 0).unwrap();
    let piece = Some(pb::SnapshotPiece {
        checksum: crc32fast::hash(&chunk.data),
        next: chunk.next,
        data: chunk.data,
    });
    pb::SnapshotRequest {
        sequence,
        piece,
        ..question(LAST.term)
    }
}

/// A member that holds nothing yet.
struct Receiver(Cluster);

impl Receiver {
    async fn start() -> Self {
        let mut cluster = Cluster::of(2);
        cluster.start(2, Start::Join).await;
        Receiver(cluster)
    }

    async fn ask(&self, request: pb::SnapshotRequest) -> Answer {
        self.0.node(2).peer_handler().snapshot(request).await
    }

    /// How many pieces it has after `request`.
    async fn has(&self, request: pb::SnapshotRequest) -> u64 {
        let answer = self.ask(request).await.unwrap();
        assert_eq!(answer.next, token(answer.pieces));
        answer.pieces
    }
}

#[tokio::test]
async fn only_the_next_piece_of_the_session_is_taken() {
    let receiver = Receiver::start().await;
    assert_eq!(receiver.has(piece(1)).await, 0);
    assert_eq!(receiver.has(piece(0)).await, 1);
    assert_eq!(receiver.has(piece(0)).await, 1);
    assert_eq!(receiver.has(piece(2)).await, 1);
    let of_another_session = pb::SnapshotRequest {
        session: 78,
        ..piece(1)
    };
    assert_eq!(receiver.has(of_another_session).await, 0);
    for sequence in 1..PIECES {
        assert_eq!(receiver.has(piece(sequence)).await, sequence + 1);
    }
    let node = receiver.0.node(2);
    wait("not installed", || node.stats().snapshots_received == 1).await;
    assert!(receiver.ask(question(LAST.term)).await.unwrap().installed);
    assert_eq!(node.machine().commands(), state().0.commands);
}

#[tokio::test]
async fn a_new_session_takes_the_place_of_the_one_before() {
    let receiver = Receiver::start().await;
    receiver.has(piece(0)).await;
    let another = pb::SnapshotRequest {
        session: 78,
        ..question(LAST.term)
    };
    assert_eq!(receiver.has(another).await, 0);
    assert_eq!(receiver.has(piece(1)).await, 0);
}

#[tokio::test]
async fn a_bad_piece_ends_its_session() {
    let receiver = Receiver::start().await;
    let refused = async |why: &str, spoil: fn(&mut pb::SnapshotPiece)| {
        assert_eq!(receiver.has(piece(0)).await, 1);
        let mut request = piece(1);
        spoil(request.piece.as_mut().unwrap());
        let error = receiver.ask(request).await.unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
        assert_eq!(receiver.has(piece(1)).await, 0);
    };
    refused("damaged", |p| p.checksum ^= 1).await;
    refused("leads nowhere", |p| p.next = Some(Bytes::new())).await;
    refused("too long", |p| p.data = vec![0; PIECE_BYTES_MAX + 1].into()).await;
}

#[tokio::test]
async fn the_senders_term_is_checked() {
    let receiver = Receiver::start().await;
    let error = receiver.ask(question(LAST.term - 1)).await.unwrap_err();
    assert!(error.to_string().contains("later term"), "{error}");

    let later = pb::AppendRequest {
        head: question(0).head,
        ballot: question(LAST.term + 1).ballot,
        ..Default::default()
    };
    let node = receiver.0.node(2);
    node.peer_handler().beat(later).await.unwrap();
    wait("the term stays", || node.term() > LAST.term).await;
    let answer = receiver.ask(piece(0)).await.unwrap();
    assert_eq!((answer.pieces, answer.ballot), (0, question(LAST.term + 1).ballot));
}

#[tokio::test]
async fn a_session_expires_only_when_its_sender_stays_away() {
    // The clock runs between the leaps: a member that waits for less than a timer can tell would spin on one that stands.
    let pass = async |time: Duration| {
        for _ in 0..10 {
            tokio::time::pause();
            tokio::time::advance(time / 10).await;
            tokio::time::resume();
        }
    };
    let receiver = Receiver::start().await;
    for sequence in 0..3 {
        assert_eq!(receiver.has(piece(sequence)).await, sequence + 1);
        pass(SESSION_IDLE_MAX * 3 / 4).await;
    }
    pass(SESSION_IDLE_MAX * 3).await;
    assert_eq!(receiver.has(piece(3)).await, 0);
}

/// Sends the state to a receiver that answers as `receiver` does.
async fn sent(
    receiver: impl Fn(pb::SnapshotRequest) -> Answer + Send + Sync + 'static,
) -> Result<Vote, TransportError> {
    // Not a timeout: the paused clock would leap to it while a piece is read on its thread.
    let began = Instant::now();
    let transport = Scripted {
        snapshots: Some(Box::new(move |request| {
            assert!(began.elapsed() < SEND_IDLE_MAX * 10, "the sender never ends");
            receiver(request)
        })),
        ..Default::default()
    };
    let snapshot = SnapshotOf::<Types, SnapshotData> {
        meta: SnapshotMeta {
            last_log_id: Some(from_entry_id(LAST)),
            last_membership: decode_membership(&state().0.applied.membership).unwrap(),
        },
        snapshot: SnapshotData(machine::Content::Reader(Box::new(state()))),
    };
    send(&transport.context(), 2, &Vote::new_committed(LAST.term, 1), snapshot).await
}

fn having(pieces: u64, term: u64, installed: bool) -> Answer {
    Ok(pb::SnapshotResponse {
        ballot: question(term).ballot,
        pieces,
        next: token(pieces),
        installed,
    })
}

fn cut() -> Answer {
    Err(TransportError::Unreachable("cut".into()))
}

#[tokio::test(start_paused = true)]
async fn a_sender_stops_at_a_later_term_and_at_a_refusal() {
    let vote = sent(|request| {
        assert_eq!(request.piece, None);
        having(0, LAST.term + 1, false)
    });
    assert_eq!(vote.await.unwrap().leader_id.term, LAST.term + 1);
    let began = Instant::now();
    assert_eq!(
        sent(|_| Err(TransportError::Removed)).await,
        Err(TransportError::Removed)
    );
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_sender_gives_up_when_it_gets_no_further() {
    let began = Instant::now();
    let answer = sent(|request| request.piece.map_or(having(1, LAST.term, false), |_| cut())).await;
    assert_eq!(answer.map(drop), cut().map(drop));
    assert!(began.elapsed() >= SEND_IDLE_MAX, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_sender_outlasts_cuts_and_a_slow_installation_while_it_gets_further() {
    let (taken, began) = (Arc::new(Mutex::new(Vec::new())), Instant::now());
    let (pieces, quiet_until) = (taken.clone(), Mutex::new(began));
    let vote = sent(move |request| {
        let (mut pieces, mut quiet_until) = (pieces.lock(), quiet_until.lock());
        let (has, quiet) = (pieces.len() as u64, Instant::now() < *quiet_until);
        if has == PIECES {
            assert_eq!(request.piece, None);
            return having(has, LAST.term, !quiet);
        }
        if quiet {
            return cut();
        }
        if let Some(piece) = request.piece {
            pieces.push(piece);
            *quiet_until = Instant::now() + SEND_IDLE_MAX * 2 / 3;
        }
        having(pieces.len() as u64, LAST.term, false)
    });
    assert_eq!(vote.await.unwrap().leader_id.term, LAST.term);
    let all: Vec<_> = (0..PIECES).filter_map(|sequence| piece(sequence).piece).collect();
    assert_eq!(*taken.lock(), all);
    assert!(began.elapsed() > SEND_IDLE_MAX * 2);
}

#[tokio::test(start_paused = true)]
async fn a_sender_starts_over_when_the_receiver_has_lost_its_pieces() {
    let (pieces, has_forgotten) = (Mutex::new(0), Mutex::new(false));
    let vote = sent(move |request| {
        let mut has = pieces.lock();
        if request.piece.is_some() {
            assert_eq!(request.piece, piece(*has).piece);
            *has += 1;
        }
        if *has == 2 && !std::mem::replace(&mut *has_forgotten.lock(), true) {
            *has = 0;
        }
        having(*has, LAST.term, *has == PIECES)
    });
    vote.await.unwrap();
}
