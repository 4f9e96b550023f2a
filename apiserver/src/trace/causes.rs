//! Carries a trace from the write of an object to those who act on it, without a change to the object.
//!
//! The span is stored under a key of its own before the object is. So every API server has heard of it when its
//! controllers, its scheduler or a kubelet see the object.

use crate::registry::WriteRequest;
use http::HeaderMap;
use keelson_api_common::{RequestInfo, UserInfo};
use keelson_storage::{Error, Storage, WatchItem};
use keelson_trace::{Context, causes};
use std::sync::Arc;
use std::time::Duration;

const PREFIX: &str = "/registry/keelson-traces/";
const RETRY: Duration = Duration::from_secs(1);
/// The kinds that lead to a container.
const KINDS: [&str; 6] = ["deployment", "replicaset", "statefulset", "daemonset", "job", "pod"];

/// Makes `context` the cause of what follows from a write.
pub async fn announce(storage: &dyn Storage, write: &WriteRequest, context: Context) {
    let kind = &*write.resource.singular;
    if !KINDS.contains(&kind) || write.resource.custom().is_some() || write.subresource == "status" {
        return;
    }
    let object = format!("{kind}/{}/{}", write.namespace, write.name);
    causes::record(&object, context);
    let key = format!("{PREFIX}{context}/{object}");
    let put = storage.put(key.as_bytes(), Default::default(), 0, causes::LIFETIME.as_secs());
    if let Err(error) = keelson_trace::Span::child("Announce trace").around(put).await {
        tracing::debug!(%error, "announce a trace to the other API servers");
    }
}

/// Learns what the other servers announce.
pub async fn follow(storage: Arc<dyn Storage>) {
    loop {
        if let Err(error) = follow_once(&*storage).await {
            tracing::debug!(%error, "follow the traces of the other API servers");
        }
        tokio::time::sleep(RETRY).await;
    }
}

async fn follow_once(storage: &dyn Storage) -> Result<(), Error> {
    let mut batches = storage
        .watch(PREFIX.as_bytes(), storage.current_revision().await?, false)
        .await?;
    while let Some(batch) = batches.recv().await {
        for item in batch? {
            if let WatchItem::Put { kv, .. } = item
                && let Some((context, object)) = keelson_storage::keys::split(&kv.key, PREFIX, true)
                && let Some(context) = Context::parse(context)
            {
                causes::record(object, context);
            }
        }
    }
    Ok(())
}

/// The header that gives a kubelet the cause of the pod that it gets.
pub fn for_kubelet(info: &RequestInfo, user: &UserInfo) -> Option<HeaderMap> {
    (keelson_trace::is_enabled() && info.verb == "get" && info.resource == "pods" && user.is_component())
        .then_some(())?;
    let cause = causes::find(|| format!("pod/{}/{}", info.namespace, info.name))?;
    Some(HeaderMap::from_iter([(
        causes::HEADER.parse().ok()?,
        cause.to_string().parse().ok()?,
    )]))
}
