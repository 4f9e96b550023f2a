//! A transport whose other end is the test.
use crate::{
    NoTransport, Options, Requests, Responses, Transport, TransportError, context::Context, runtime, watcher::Published,
};
use async_trait::async_trait;
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use keelson_proto::peer as pb;
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};

pub type Answer = Result<pb::AppendResponse, TransportError>;

pub fn streamed<T: Send + 'static>(mut channel: UnboundedReceiver<T>) -> BoxStream<'static, T> {
    stream::poll_fn(move |context| channel.poll_recv(context)).boxed()
}

type Snapshots = dyn Fn(pb::SnapshotRequest) -> Result<pb::SnapshotResponse, TransportError> + Send + Sync;

/// Reads the requests of a call to their end, whoever still wants the answers, as HTTP/2 may.
#[derive(Default)]
pub struct Scripted {
    /// Taken by the one call.
    pub answers: Mutex<Option<UnboundedReceiver<Answer>>>,
    /// Told of each request; closed when they end.
    pub read: Mutex<Option<UnboundedSender<pb::AppendRequest>>>,
    pub snapshots: Option<Box<Snapshots>>,
}

impl Scripted {
    /// Member 1, with the default timers, on this transport.
    pub fn context(self) -> Arc<Context> {
        Context::new(&Options::new(1, 0xc1, "unused"), Arc::new(self), Published::new())
    }
}

#[async_trait]
impl Transport for Scripted {
    fn set_members(&self, _: &BTreeMap<u64, Vec<String>>) {}

    async fn append(
        &self,
        _: u64,
        mut requests: Requests<pb::AppendRequest>,
    ) -> Result<Responses<pb::AppendResponse>, TransportError> {
        let read = self.read.lock().take().unwrap();
        runtime::spawn(async move {
            while let Some(request) = requests.next().await {
                read.send(request).unwrap();
            }
        });
        let answers = self.answers.lock().take().unwrap();
        Ok(streamed(answers))
    }

    async fn beat(&self, to: u64, request: pb::AppendRequest) -> Result<pb::AppendResponse, TransportError> {
        NoTransport.beat(to, request).await
    }
    async fn vote(&self, to: u64, request: pb::VoteRequest) -> Result<pb::VoteResponse, TransportError> {
        NoTransport.vote(to, request).await
    }
    async fn pre_vote(&self, to: u64, request: pb::VoteRequest) -> Result<pb::VoteResponse, TransportError> {
        NoTransport.pre_vote(to, request).await
    }
    async fn snapshot(&self, _: u64, request: pb::SnapshotRequest) -> Result<pb::SnapshotResponse, TransportError> {
        self.snapshots.as_ref().unwrap()(request)
    }
    async fn transfer_leader(
        &self,
        to: u64,
        request: pb::TransferLeaderRequest,
    ) -> Result<pb::TransferLeaderResponse, TransportError> {
        NoTransport.transfer_leader(to, request).await
    }
    async fn forward(
        &self,
        to: u64,
        requests: Requests<pb::ForwardRequest>,
    ) -> Result<Responses<pb::ForwardResponse>, TransportError> {
        NoTransport.forward(to, requests).await
    }
    async fn read_index(
        &self,
        to: u64,
        request: pb::ReadIndexRequest,
    ) -> Result<pb::ReadIndexResponse, TransportError> {
        NoTransport.read_index(to, request).await
    }
}
