//! The queue of the journal: when it overflows, only the namespace that has filled it loses changes.

use super::*;
use bytes::Bytes;
use keelson_storage::{Error, Guarded, KeyValue, ListResult, Revision, Storage, VersionTxn, WatchReceiver};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// A store that withholds the journal's blocks of edits until it is released.
struct Withholding {
    store: Arc<dyn Storage>,
    has_block: CancellationToken,
    released: CancellationToken,
}

#[async_trait::async_trait]
impl Storage for Withholding {
    async fn put(&self, key: &[u8], value: Bytes, expected: Revision, ttl: u64) -> Result<Guarded, Error> {
        if key.starts_with(b"/registry/keelson-journal/edits/") {
            self.has_block.cancel();
            self.released.cancelled().await;
        }
        self.store.put(key, value, expected, ttl).await
    }
    async fn get(&self, key: &[u8]) -> Result<(Option<KeyValue>, Revision), Error> {
        self.store.get(key).await
    }
    async fn watch(&self, prefix: &[u8], from: Revision, with_previous: bool) -> Result<WatchReceiver, Error> {
        self.store.watch(prefix, from, with_previous).await
    }
    async fn list(&self, start: &[u8], end: &[u8], limit: u64, at: Revision) -> Result<ListResult, Error> {
        self.store.list(start, end, limit, at).await
    }
    async fn put_leased(&self, key: &[u8], value: Bytes, ttl: u64) -> Result<i64, Error> {
        self.store.put_leased(key, value, ttl).await
    }
    async fn keep_alive(&self, lease: i64) -> Result<(), Error> {
        self.store.keep_alive(lease).await
    }
    async fn delete(&self, key: &[u8], expected: Revision) -> Result<Guarded, Error> {
        self.store.delete(key, expected).await
    }
    async fn request_progress(&self, prefix: &[u8]) -> Result<(), Error> {
        self.store.request_progress(prefix).await
    }
    async fn compact(&self, revision: Revision) -> Result<(), Error> {
        self.store.compact(revision).await
    }
    async fn current_revision(&self) -> Result<Revision, Error> {
        self.store.current_revision().await
    }
    async fn put_version(&self, key: &[u8], version: u64, value: Bytes) -> Result<VersionTxn, Error> {
        self.store.put_version(key, version, value).await
    }
}

#[tokio::test]
async fn a_flood_of_large_edits_costs_another_namespace_none_of_its_changes() {
    // Each edit of the flood queues 2 MB, and the queue holds 32 MiB.
    const ROUNDS: usize = 20;
    let cluster = start().await;
    let store = Arc::new(Withholding {
        store: cluster.storage(),
        has_block: CancellationToken::new(),
        released: CancellationToken::new(),
    });
    // With the same address, it would take the first server for an earlier run that has ended abruptly.
    let other_address = |options: &mut Options| options.advertise = ([192, 0, 2, 2], 6443).into();
    let server = cluster.server_with(store.clone(), other_address).await.unwrap();
    let admin = User(server.transport("admin", &["system:masters"]));
    create_namespace(&admin, "quiet").await;
    harness::in_time(store.has_block.cancelled()).await;

    let large = config_map("large", json!({"padding": "a".repeat(1_000_000)}));
    admin.create(CONFIG_MAPS, large).await;
    let quiet_maps = format!("{NAMESPACES}/quiet/configmaps");
    for round in 0..ROUNDS {
        let edit = json!({"data": {"round": round.to_string()}});
        admin.merge(&format!("{CONFIG_MAPS}/large"), edit).await;
        let small = config_map(&format!("small-{round}"), json!({}));
        admin.create(&quiet_maps, small).await;
    }
    store.released.cancel();

    let gaps = async |namespace| list(&admin, &format!("namespaces/{namespace}/changes")).await["gaps"].to_string();
    until("the flood has left a gap", async || {
        gaps("default").await.contains("did not take the history in time")
    })
    .await;
    shows(
        &admin,
        "namespaces/quiet/changes?kind=cm",
        "/action",
        &["create"; ROUNDS],
    )
    .await;
    assert_eq!(gaps("quiet").await, "[]");
}
