//! How full the external volumes of a pod are. They are measured only when somebody asks.
use super::Entry;
use crate::agent::Agent;
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::Pod;
use std::io::{self, Seek};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

const VALID_FOR: Duration = Duration::from_secs(60);
/// A volume that takes longer is left out of this answer.
const WAIT: Duration = Duration::from_secs(2);

/// The last measurement. It is locked during a new one, so that a hung filesystem blocks one thread at most.
pub type Cache = Arc<tokio::sync::Mutex<Option<(Instant, Option<Figures>)>>>;

/// The usage of one volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// The volume's name in the pod.
    pub name: String,
    pub claim: Option<String>,
    pub capacity_bytes: u64,
    pub available_bytes: u64,
    pub used_bytes: u64,
    pub inodes: u64,
    pub inodes_free: u64,
    pub inodes_used: u64,
}

/// The figures of the pod's mounted claims, NFS shares and CSI volumes.
pub async fn figures(agent: &Agent, pod: &Pod) -> Vec<Figures> {
    let entries = agent.volumes.of_pod(pod.uid());
    let each = entries
        .iter()
        .map(|entry| tokio::time::timeout(WAIT, of_entry(agent, entry)));
    futures::future::join_all(each)
        .await
        .into_iter()
        .flatten()
        .flatten()
        .collect()
}

async fn of_entry(agent: &Agent, entry: &Entry) -> Option<Figures> {
    let record = entry.mounted()?;
    let mut cache = entry.figures.clone().lock_owned().await;
    if let Some((_, figures)) = cache.as_ref().filter(|(at, _)| at.elapsed() < VALID_FOR) {
        return figures.clone();
    }
    let measure = record.kind.plugin().figures(agent, &record);
    let task = tokio::spawn(async move {
        let measured = measure
            .await
            .inspect_err(|error| tracing::warn!(volume = record.name, %error, "measure a volume"));
        let figures = measured.ok().flatten().map(|f| Figures {
            name: record.volume,
            claim: record.claim,
            ..f
        });
        *cache = Some((Instant::now(), figures.clone()));
        figures
    });
    task.await.ok()?
}

/// The figures of the filesystem at `path`, or the size of a block device.
pub fn of_path(path: &Path, block: bool) -> io::Result<Figures> {
    if block {
        let capacity_bytes = std::fs::File::open(path)?.seek(io::SeekFrom::End(0))?;
        return Ok(Figures {
            capacity_bytes,
            ..Default::default()
        });
    }
    let fs = rustix::fs::statvfs(path)?;
    let bytes = |blocks: u64| blocks.saturating_mul(fs.f_frsize);
    Ok(Figures {
        capacity_bytes: bytes(fs.f_blocks),
        available_bytes: bytes(fs.f_bavail),
        used_bytes: bytes(fs.f_blocks.saturating_sub(fs.f_bfree)),
        inodes: fs.f_files,
        inodes_free: fs.f_ffree,
        inodes_used: fs.f_files.saturating_sub(fs.f_ffree),
        ..Default::default()
    })
}
