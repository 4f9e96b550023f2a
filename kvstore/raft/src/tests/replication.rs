//! A call that replicates, its transport in the tests' hands.
use super::{
    network::{PATIENCE, member},
    scripted::{Answer, Scripted, streamed},
};
use crate::{
    Timers, TransportError,
    network::{Client, Network},
    runtime,
    types::{Types, Vote},
};
use futures::{StreamExt, stream::BoxStream};
use keelson_proto::peer as pb;
use openraft::{
    RaftNetworkFactory, RaftNetworkV2,
    errors::RPCError,
    network::RPCOption,
    raft::{AppendEntriesRequest, StreamAppendResult},
};
use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// What openraft and the peer do in such a call.
struct Ends {
    requests: UnboundedSender<AppendEntriesRequest<Types>>,
    read: UnboundedReceiver<pb::AppendRequest>,
    answers: UnboundedSender<Answer>,
}

type Input = BoxStream<'static, AppendEntriesRequest<Types>>;
type Answers<'a> = BoxStream<'a, Result<StreamAppendResult<Types>, RPCError<Types>>>;

async fn client() -> (Client, Ends, Input) {
    let (answers, answered) = unbounded_channel();
    let (reading, read) = unbounded_channel();
    let (requests, requested) = unbounded_channel();
    let transport = Scripted {
        answers: Mutex::new(Some(answered)),
        read: Mutex::new(Some(reading)),
        snapshots: None,
    };
    let client = Network(transport.context()).new_client(2, &member(2)).await;
    let ends = Ends {
        requests,
        read,
        answers,
    };
    (client, ends, streamed(requested))
}

async fn call(client: &mut Client, input: Input) -> Answers<'_> {
    let opened = client.stream_append(input, RPCOption::new(PATIENCE)).await;
    opened.unwrap_or_else(|e| panic!("{e}"))
}

impl Ends {
    /// One more request, and the transport has it.
    async fn request(&mut self) {
        let request = AppendEntriesRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: None,
            entries: vec![],
            leader_commit: None,
        };
        self.requests.send(request).unwrap_or_else(|e| panic!("{e}"));
        let read = runtime::timeout(PATIENCE, self.read.recv()).await;
        assert!(read.unwrap().is_some());
    }

    fn answer(&self) {
        let outcome = pb::append_response::Outcome::Matched.into();
        let matched = pb::AppendResponse {
            outcome,
            ..Default::default()
        };
        self.answers.send(Ok(matched)).unwrap();
    }
}

/// What the next call is to send must not be drawn by the one before. Found by `keelson-jepsen` with five members, seed
/// 499581659.
#[tokio::test]
async fn a_call_that_is_given_up_draws_no_more_requests() {
    let (mut client, mut ends, input) = client().await;
    let answers = call(&mut client, input).await;
    ends.request().await;
    drop(answers);
    assert!(ends.requests.is_closed(), "its requests outlive it");
    let more = runtime::timeout(PATIENCE, ends.read.recv()).await;
    assert!(more.unwrap().is_none(), "the transport is not told that they ended");
}

#[tokio::test(start_paused = true)]
async fn a_call_without_an_answer_times_out_and_draws_no_more_requests() {
    let (mut client, mut ends, input) = client().await;
    let mut answers = call(&mut client, input).await;
    ends.request().await;
    let end = answers.next().await;
    assert!(matches!(end, Some(Err(RPCError::Timeout(_)))), "{end:?}");
    assert!(ends.requests.is_closed(), "its requests outlive the time");
}

#[tokio::test]
async fn answers_that_end_before_all_are_given_are_a_failure() {
    let (mut client, mut ends, input) = client().await;
    let mut answers = call(&mut client, input).await;
    ends.request().await;
    ends.request().await;
    ends.answer();
    assert!(matches!(answers.next().await, Some(Ok(Ok(None)))));
    ends.answers = unbounded_channel().0;
    let end = answers.next().await;
    assert!(matches!(end, Some(Err(RPCError::Unreachable(_)))), "{end:?}");
    assert!(ends.requests.is_closed(), "its requests outlive the failure");
    assert!(answers.next().await.is_none());
}

#[tokio::test]
async fn answers_that_end_when_all_are_given_end_the_call() {
    let (mut client, mut ends, input) = client().await;
    let mut answers = call(&mut client, input).await;
    ends.request().await;
    ends.answer();
    assert!(matches!(answers.next().await, Some(Ok(Ok(None)))));
    ends.answers = unbounded_channel().0;
    assert!(answers.next().await.is_none());
}

#[tokio::test]
async fn a_broken_connection_fails_a_call_unless_that_is_complete() {
    for (have_requests_ended, has_responded) in [(true, true), (true, false), (false, true), (false, false)] {
        let (mut client, mut ends, input) = client().await;
        let mut responses = call(&mut client, input).await;
        ends.request().await;
        if has_responded {
            ends.answer();
            assert!(matches!(responses.next().await, Some(Ok(Ok(None)))));
        }
        if have_requests_ended {
            ends.requests = unbounded_channel().0;
            assert!(ends.read.recv().await.is_none());
        }
        let broken = TransportError::Unreachable("broken".to_owned());
        ends.answers.send(Err(broken)).unwrap();

        let has_failed = matches!(responses.next().await, Some(Err(_)));
        assert_eq!(has_failed, !(have_requests_ended && has_responded));
    }
}

#[tokio::test]
async fn the_pauses_between_tries_double_up_to_half_an_election() {
    let (client, ..) = client().await;
    let Timers {
        heartbeat, election, ..
    } = Timers::default();
    let pauses: Vec<_> = client.backoff().unwrap().take(20).collect();
    assert_eq!(pauses[..3], [heartbeat / 2, heartbeat, heartbeat * 2]);
    assert_eq!(pauses[19], election / 2);
}
