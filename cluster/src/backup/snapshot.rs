//! Snapshots of the running datastore, as `etcdctl snapshot save` writes them.

use crate::control::EtcdAccess;
use crate::fail::{Context, Failure, Result};
use keelson_proto::etcdserverpb::{
    RangeRequest, SnapshotRequest, kv_client::KvClient, maintenance_client::MaintenanceClient,
};
use ring::digest::{self, SHA256, SHA256_OUTPUT_LEN};
use std::fs::File;
use std::io::{self, Read};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

/// How long the datastore may be silent.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Writes a snapshot into `file` and syncs it. Returns whether it is known to have all acknowledged writes.
pub async fn save(access: &EtcdAccess, file: &File) -> Result<bool> {
    let read = |path: &std::path::Path| std::fs::read(path).context(|| format!("read {}", path.display()));
    let tls = ClientTlsConfig::new()
        .timeout(TIMEOUT)
        .ca_certificate(Certificate::from_pem(read(&access.ca)?))
        .identity(Identity::from_pem(read(&access.cert)?, read(&access.key)?));
    let asking = || format!("get a snapshot from the datastore at {}", access.endpoint);
    let endpoint = Endpoint::from_shared(access.endpoint.clone()).and_then(|endpoint| endpoint.tls_config(tls));
    let channel = endpoint
        .context(asking)?
        .timeout(TIMEOUT)
        .connect()
        .await
        .context(asking)?;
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

/// Checks the SHA-256 at the end of a snapshot, and returns the snapshot's size.
pub fn verify(input: &mut dyn Read) -> Result<u64> {
    let (mut hash, mut tail, mut size) = (digest::Context::new(&SHA256), Vec::new(), 0);
    while let count @ 1.. = io::copy(&mut input.take(1 << 20), &mut tail).context(|| "read the snapshot")? {
        size += count;
        let held = tail.split_off(tail.len().saturating_sub(SHA256_OUTPUT_LEN));
        hash.update(&std::mem::replace(&mut tail, held));
    }
    if hash.finish().as_ref() != tail {
        return Err(Failure::new(
            "the snapshot's checksum is wrong: it is truncated, damaged, or no snapshot",
        ));
    }
    Ok(size)
}
