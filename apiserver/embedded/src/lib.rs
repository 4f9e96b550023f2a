//! The Storage trait over the store in this process: no socket, no copy of values.
use keelson_kvstore::Kv;
use keelson_proto::etcdserverpb as pb;
use keelson_storage::etcd3::{Calls, Etcd3, WatchStream};
use tokio::sync::mpsc;

mod reserve;

/// The calls of etcd's API, on the store in this process.
pub struct Local(Kv);

/// The storage of an API server, over `kv`.
pub fn new(kv: Kv) -> Etcd3<Local> {
    Etcd3::new(Local(kv))
}

#[async_trait::async_trait]
impl Calls for Local {
    async fn range(&self, r: pb::RangeRequest) -> Result<pb::RangeResponse, tonic::Status> {
        match Kv::range(&self.0, r.clone()).await {
            // An election interrupts reads. etcd's clients try them again too.
            Err(status) if status.code() == tonic::Code::Unavailable => Kv::range(&self.0, r).await,
            answer => answer,
        }
    }
    async fn txn(&self, r: pb::TxnRequest) -> Result<pb::TxnResponse, tonic::Status> {
        reserve::check(&self.0, &r).await?;
        Kv::txn(&self.0, r).await
    }
    async fn compact(&self, r: pb::CompactionRequest) -> Result<(), tonic::Status> {
        Kv::compact(&self.0, r).await.map(drop)
    }
    async fn lease_grant(&self, r: pb::LeaseGrantRequest) -> Result<pb::LeaseGrantResponse, tonic::Status> {
        Kv::lease_grant(&self.0, r).await
    }
    async fn lease_keep_alive(&self, id: i64) -> Result<(), tonic::Status> {
        Kv::lease_keep_alive(&self.0, id).await.map(drop)
    }
    async fn watch(&self, requests: mpsc::Receiver<pb::WatchRequest>) -> Result<WatchStream, tonic::Status> {
        Ok(Box::pin(tokio_stream::wrappers::ReceiverStream::new(Kv::watch(
            &self.0, requests,
        ))))
    }
}
