//! Takes snapshots of the running datastore, in the format of `etcdctl snapshot save`.

use crate::host::control::EtcdAccess;
use keelson_grpc::Dialer;
use keelson_net::client::Route;
use keelson_net::tls::{self, IdentitySource};
use keelson_proto::etcdserverpb::kv_client::KvClient;
use keelson_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use keelson_proto::etcdserverpb::{RangeRequest, SnapshotRequest};
use keelson_stdx::failure::{Context, Result};
use std::fs::File;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tonic::transport::Endpoint;

/// How long the datastore may take to send the next part.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Writes a snapshot into `file` and syncs it. Returns whether it is known to have all acknowledged writes.
pub async fn save(access: &EtcdAccess, file: &File) -> Result<bool> {
    let identity = IdentitySource::watch(&access.cert, &access.key)?;
    let tls = tls::client_config(&Default::default(), Some(identity), tls::trust_file(&access.ca)?);
    let asking = || format!("get a snapshot from the datastore at {}", access.endpoint);
    let route = Route::for_url(&access.endpoint, Some(tls)).context(asking)?;
    let endpoint = Endpoint::from_static("http://localhost").timeout(TIMEOUT);
    let channel = Dialer::tcp(route).connect(endpoint).await.context(asking)?;
    // A linearizable read makes this member catch up. Without a majority it fails, but a snapshot is still valuable.
    let barrier = RangeRequest {
        key: "/".into(),
        ..Default::default()
    };
    let current = KvClient::new(channel.clone()).range(barrier).await.is_ok();
    let mut stream = MaintenanceClient::new(channel)
        .snapshot(SnapshotRequest {})
        .await
        .context(asking)?
        .into_inner();

    let writing = || "write the snapshot";
    let mut file = tokio::fs::File::from_std(file.try_clone().context(writing)?);
    while let Some(part) = tokio::time::timeout(TIMEOUT, stream.message())
        .await
        .context(asking)?
        .context(asking)?
    {
        file.write_all(&part.blob).await.context(writing)?;
    }
    file.flush().await.context(writing)?;
    file.sync_all().await.context(writing).map(|()| current)
}
