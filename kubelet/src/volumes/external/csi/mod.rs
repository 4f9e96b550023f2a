//! Volumes of CSI drivers (upstream: pkg/volume/csi). The driver mounts; the kubelet only creates and removes empty
//! directories for it.
mod drivers;
mod node_info;
mod requests;
mod volume_data;

pub use drivers::{Drivers, Registration, node_registered, update_limit};

use super::figures::Figures;
use super::plugin::{Expansion, Job, Ownership, Plugin};
use super::record::{Phase, Record};
use super::{api, attach, expand};
use crate::agent::Agent;
use crate::plugins::within;
use crate::volumes::{blocking, make_dir, mounts, tree, volume_dir};
use crate::{Error, Result};
use async_trait::async_trait;
use futures::future::BoxFuture;
use keelson_proto_node::csi::{self as pb, Feature};
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tonic::Code;

const TIMEOUT: Duration = Duration::from_secs(120);
const PLUGIN_DIR: &str = "plugins/kubernetes.io/csi";

pub struct Csi;

/// The hash in the names of attachments, inline volumes and staging directories.
pub fn digest(parts: &[&str]) -> String {
    hex::encode(Sha256::digest(parts.concat()))
}

/// The spec of the CSIDriver `name`; null if there is none.
pub async fn driver_spec(agent: &Agent, name: &str) -> Result<Value> {
    let driver = api::get_or_null(agent, &format!("{}/csidrivers/{name}", api::STORAGE)).await?;
    Ok(driver["spec"].clone())
}

/// Where the volume is staged, if it is staged at all.
fn staging_path(root: &Path, record: &Record, features: &[Feature]) -> Option<PathBuf> {
    let staged = record.claim.is_some() && features.contains(&Feature::StageUnstageVolume);
    staged.then(|| {
        root.join(PLUGIN_DIR)
            .join(&record.driver)
            .join(digest(&[&record.handle]))
            .join("globalmount")
    })
}

fn volume_at(record: &Record, path: &Path) -> pb::VolumeAt {
    pb::VolumeAt {
        volume_id: record.handle.clone(),
        path: path.display().to_string(),
    }
}

/// Removes a mount point that the driver has left, its description, and its parent unless that has other entries.
fn clean_up(path: &Path) -> Result<()> {
    for path in [path, &path.with_file_name(volume_data::FILE)] {
        mounts::remove_mount_point(path).map_err(Error::io(format!("remove {}", path.display())))?;
    }
    match path.parent().map(mounts::remove_mount_point) {
        Some(Err(e)) if e.kind() != std::io::ErrorKind::DirectoryNotEmpty => {
            Err(Error::io(format!("remove the parent of {}", path.display()))(e))
        }
        _ => Ok(()),
    }
}

/// Whether the driver is certainly not working on the call any more.
pub(super) fn is_final(error: &Error) -> bool {
    let Error::Cri(status) = error else { return true };
    let open = [
        Code::Cancelled,
        Code::DeadlineExceeded,
        Code::Unavailable,
        Code::ResourceExhausted,
        Code::Aborted,
    ];
    // A status with a cause comes from a broken connection, and not from the driver.
    !open.contains(&status.code()) && std::error::Error::source(&**status).is_none()
}

#[async_trait]
impl Plugin for Csi {
    fn target(&self, root: &Path, record: &Record) -> PathBuf {
        match record.block {
            true => root
                .join(PLUGIN_DIR)
                .join("volumeDevices/publish")
                .join(&record.name)
                .join(&record.pod_uid),
            false => volume_dir(root, &record.pod_uid, "csi", &record.name).join("mount"),
        }
    }

    fn check(&self, job: &Job<'_>) -> Result<()> {
        requests::check_lifecycle(&job.record, &job.source.driver).map_err(Error::Config)?;
        job.agent.volumes.drivers.get(&job.record).map(drop)
    }

    async fn stage(&self, job: &Job<'_>) -> Result<()> {
        let (mut client, features) = job.agent.volumes.drivers.get(&job.record)?.connect().await?;
        let Some(path) = staging_path(job.root(), &job.record, &features) else {
            return Ok(());
        };
        let request = requests::stage(job, &features).await?;
        make_dir(&path, 0o750)?;
        volume_data::write_staged(&job.record, &path)?;
        let outcome = within(TIMEOUT, client.node_stage_volume(request)).await;
        if outcome.as_ref().is_err_and(is_final)
            && let Err(error) = clean_up(&path)
        {
            tracing::warn!(%error, "clean up after NodeStageVolume");
        }
        outcome.map(drop)
    }

    async fn mount(&self, job: &Job<'_>) -> Result<Ownership> {
        let (mut client, features) = job.agent.volumes.drivers.get(&job.record)?.connect().await?;
        let request = requests::publish(job, &features).await?;
        make_dir(job.target().parent().unwrap_or(job.root()), 0o750)?;
        volume_data::write_published(job)?;
        within(TIMEOUT, client.node_publish_volume(request)).await?;
        Ok(requests::ownership(&job.source, &features))
    }

    fn had_no_effect(&self, error: &Error) -> bool {
        is_final(error)
    }

    fn settles_earlier_calls(&self, root: &Path, record: &Record, phase: Phase, error: &Error) -> bool {
        let path = match phase {
            Phase::MaybeStaged => staging_path(root, record, &[Feature::StageUnstageVolume]),
            _ => Some(self.target(root, record)),
        };
        matches!(error, Error::Cri(_)) && is_final(error) && path.is_none_or(|path| mounts::below(&path).is_empty())
    }

    fn is_relabelled(&self, target: &Path) -> bool {
        mounts::has_labels(target)
    }

    fn needs_refresh(&self, _root: &Path, _record: &Record) -> bool {
        true
    }

    async fn refresh(&self, job: &mut Job<'_>) -> Result<Ownership> {
        if job.source.driver["requiresRepublish"] == true {
            job.source.publish_context = attach::publish_context(job.agent, &job.record).await?;
            return self.mount(job).await;
        }
        // The release that mounted the volume may not have written it.
        volume_data::write_published(job).map(|()| Ownership::Unchanged)
    }

    async fn expand(&self, job: &mut Job<'_>) -> Result<()> {
        expand::run(job).await
    }

    async fn prepare_expansion(&self, job: &Job<'_>, bytes: i64) -> Result<Option<Expansion>> {
        let (mut client, features) = job.agent.volumes.drivers.get(&job.record)?.connect().await?;
        if !features.contains(&Feature::ExpandVolume) {
            return Ok(None);
        }
        let request = requests::expand(job, &features, bytes).await?;
        Ok(Some(Box::pin(async move {
            within(TIMEOUT, client.node_expand_volume(request)).await.map(drop)
        })))
    }

    async fn unmount(&self, agent: &Agent, record: &Record) -> Result<()> {
        let mut client = agent.volumes.drivers.get(record)?.client();
        let target = record.target(&agent.options.root_dir);
        within(TIMEOUT, client.node_unpublish_volume(volume_at(record, &target))).await?;
        clean_up(&target)
    }

    async fn unstage(&self, agent: &Agent, record: &Record) -> Result<()> {
        if record.claim.is_none() {
            return Ok(());
        }
        if record.block {
            let data = volume_data::block_dir(&agent.options.root_dir, record).join("data");
            clean_up(&data.join(volume_data::FILE)).and_then(|()| clean_up(&data))?;
        }
        let (mut client, features) = agent.volumes.drivers.get(record)?.connect().await?;
        let Some(path) = staging_path(&agent.options.root_dir, record, &features) else {
            return Ok(());
        };
        within(TIMEOUT, client.node_unstage_volume(volume_at(record, &path))).await?;
        if record.block {
            // Drivers leave notes and device files there. The data of a block volume is never in a directory.
            blocking("remove", path.clone(), tree::remove_tree).await?;
        }
        clean_up(&path)
    }

    fn figures(&self, agent: &Agent, record: &Record) -> BoxFuture<'static, Result<Option<Figures>>> {
        let driver = agent.volumes.drivers.get(record);
        let request = volume_at(record, &record.target(&agent.options.root_dir));
        Box::pin(async move {
            let (mut client, features) = driver?.connect().await?;
            if !features.contains(&Feature::GetVolumeStats) {
                return Ok(None);
            }
            let mut f = Figures::default();
            for usage in within(TIMEOUT, client.node_get_volume_stats(request)).await?.usage {
                let values = [usage.total, usage.available, usage.used].map(|v| u64::try_from(v).unwrap_or(0));
                match usage.unit() {
                    pb::Unit::Bytes => [f.capacity_bytes, f.available_bytes, f.used_bytes] = values,
                    pb::Unit::Inodes => [f.inodes, f.inodes_free, f.inodes_used] = values,
                    pb::Unit::Unknown => {}
                }
            }
            Ok(Some(f))
        })
    }
}
