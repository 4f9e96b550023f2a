//! The store embedded: the services' answers without a socket.

use crate::auth::Caller;
use crate::core::Core;
use crate::{status, watch};
use futures::future::BoxFuture;
use keelson_proto::etcdserverpb as pb;
use std::sync::{Arc, Weak};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Answers of a watch stream that wait for the embedder.
const WATCH_RESPONSES_WAITING_MAX: usize = 128;

/// A call under way. It is boxed here, so that the store is compiled with this crate and not with each that calls it.
pub type Answer<'a, T> = BoxFuture<'a, Result<T, Status>>;

/// The store in this process. Answers and errors are those of the gRPC services.
#[derive(Clone)]
pub struct Kv {
    /// Weak, so that a handle left over does not keep the files of a stopped member open.
    pub(crate) core: Weak<Core>,
    pub(crate) stop: CancellationToken,
}

impl Kv {
    fn core(&self) -> Result<Arc<Core>, Status> {
        self.core.upgrade().ok_or_else(status::stopped)
    }

    /// The page of `/metrics`.
    pub fn metrics(&self) -> Answer<'_, String> {
        Box::pin(async move { crate::metrics::render(self.core()?).await.ok_or_else(status::stopped) })
    }

    pub fn range(&self, r: pb::RangeRequest) -> Answer<'_, pb::RangeResponse> {
        Box::pin(crate::trace::local("range").around(async move { self.core()?.range(&Caller::Member, r).await }))
    }

    pub fn put(&self, r: pb::PutRequest) -> Answer<'_, pb::PutResponse> {
        Box::pin(crate::trace::local("put").around(async move { self.core()?.put(&Caller::Member, r).await }))
    }

    pub fn delete_range(&self, r: pb::DeleteRangeRequest) -> Answer<'_, pb::DeleteRangeResponse> {
        Box::pin(
            crate::trace::local("delete_range")
                .around(async move { self.core()?.delete_range(&Caller::Member, r).await }),
        )
    }

    pub fn txn(&self, r: pb::TxnRequest) -> Answer<'_, pb::TxnResponse> {
        Box::pin(crate::trace::local("txn").around(async move { self.core()?.txn(&Caller::Member, r).await }))
    }

    pub fn compact(&self, r: pb::CompactionRequest) -> Answer<'_, pb::CompactionResponse> {
        Box::pin(async move { self.core()?.compact(&Caller::Member, r).await })
    }

    pub fn lease_grant(&self, r: pb::LeaseGrantRequest) -> Answer<'_, pb::LeaseGrantResponse> {
        Box::pin(async move { self.core()?.lease_grant(&Caller::Member, r).await })
    }

    pub fn lease_revoke(&self, r: pb::LeaseRevokeRequest) -> Answer<'_, pb::LeaseRevokeResponse> {
        Box::pin(async move { self.core()?.lease_revoke(&Caller::Member, r).await })
    }

    pub fn lease_keep_alive(&self, id: i64) -> Answer<'_, pb::LeaseKeepAliveResponse> {
        Box::pin(async move { self.core()?.lease_keep_alive(&Caller::Member, id).await })
    }

    pub fn lease_time_to_live(&self, r: pb::LeaseTimeToLiveRequest) -> Answer<'_, pb::LeaseTimeToLiveResponse> {
        Box::pin(async move { self.core()?.lease_time_to_live(&Caller::Member, r).await })
    }

    pub async fn status(&self) -> Result<pb::StatusResponse, Status> {
        self.core()?.member_status()
    }

    /// Lists, raises or clears alarms.
    pub fn alarm(&self, r: pb::AlarmRequest) -> Answer<'_, pb::AlarmResponse> {
        Box::pin(async move { self.core()?.alarm(&Caller::Member, r).await })
    }

    /// Gives back the space of what compactions have removed. Requests are served meanwhile.
    pub fn defragment(&self) -> Answer<'_, ()> {
        Box::pin(async move { self.core()?.defragment().await })
    }

    /// Whether so many more bytes would reach into the last tenth of the quota. It is cheap enough for every write.
    pub fn needs_reserve(&self, bytes: usize) -> Result<bool, Status> {
        let needs = self.core()?.quota.needs_reserve(bytes as u64);
        needs.map_err(|e| status::storage(&e))
    }

    /// Describes the damage that the scrub or any other operation has found in this member's files.
    pub fn damage(&self) -> Option<String> {
        self.core.upgrade()?.damage()
    }

    /// Returns whether a file is damaged or the log has lost its end, which the member is trying to repair.
    pub fn is_repairing(&self) -> bool {
        self.core
            .upgrade()
            .is_some_and(|core| core.public_damage_summary().is_some())
    }

    /// Says why the damage has not been repaired, once an attempt has failed. The text may quote keys.
    pub fn repair_obstacle(&self) -> Option<String> {
        self.core.upgrade()?.repair_obstacle()
    }

    /// Describes the stall of this member's disk, while that makes it not ready.
    pub fn disk_stall(&self) -> Option<String> {
        self.core.upgrade()?.metrics.stalls.check().err()
    }

    /// Names the directory in which the embedder keeps this member's snapshots, from which damage is then repaired.
    pub fn set_snapshot_directory(&self, directory: std::path::PathBuf) {
        if let Some(core) = self.core.upgrade() {
            *core.snapshot_list.directory.lock() = Some(directory);
        }
    }

    /// One watch stream, as the Watch RPC: requests in, responses out. It ends when the receiver is dropped.
    pub fn watch(&self, requests: mpsc::Receiver<pb::WatchRequest>) -> WatchResponses {
        let (sender, receiver) = mpsc::channel(WATCH_RESPONSES_WAITING_MAX);
        let requests = tokio_stream::wrappers::ReceiverStream::new(requests);
        match self.core() {
            Ok(core) => drop(tokio::spawn(watch::stream::run(
                core,
                Caller::Member,
                requests,
                sender,
                self.stop.clone(),
            ))),
            Err(stopped) => drop(sender.try_send(Err(stopped))),
        }
        receiver
    }
}

pub type WatchResponses = mpsc::Receiver<Result<pb::WatchResponse, Status>>;
