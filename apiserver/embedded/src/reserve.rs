//! Keeps the last tenth of the embedded datastore's quota for the writes that make room.
//!
//! Deleting a pod or a namespace takes writes, and so do the Leases of the controllers that finish the deletion. A store
//! that refuses all writes could therefore never be emptied through the API.

use keelson_kvstore::Kv;
use keelson_proto::etcdserverpb::{self as pb, request_op::Request};
use tonic::Status;

/// How much an object may grow in the reserve: enough for a status or a mark of deletion.
const GROWTH_BYTES_MAX: usize = 4 << 10;
/// Keys that may be created in the reserve, if their values are as small.
const ESSENTIAL: [&[u8]; 4] = [
    b"/registry/leases/kube-system/",
    b"/registry/leases/kube-node-lease/",
    b"/registry/masterleases/",
    keelson_api_common::keys::COMPACT_REV_KEY,
];

/// Refuses a transaction that would take the store's reserve for new data.
pub async fn check(kv: &Kv, txn: &pb::TxnRequest) -> Result<(), Status> {
    for operation in &txn.success {
        let Some(Request::RequestPut(put)) = &operation.request else {
            continue;
        };
        if !kv.needs_reserve(put.value.len())? {
            continue;
        }
        let current = pb::RangeRequest {
            key: put.key.clone(),
            serializable: true,
            ..Default::default()
        };
        let is_essential = ESSENTIAL.iter().any(|prefix| put.key.starts_with(prefix));
        let before = kv.range(current).await?.kvs.first().map(|old| old.value.len());
        let allowed = before
            .or(is_essential.then_some(0))
            .map(|bytes| bytes + GROWTH_BYTES_MAX);
        if allowed.is_none_or(|bytes| put.value.len() > bytes) {
            return Err(Status::resource_exhausted(
                "etcdserver: mvcc: database space exceeded: delete objects, or raise the datastore's quota",
            ));
        }
    }
    Ok(())
}
