//! What a kind of volume has to implement.
use super::figures::{self, Figures};
use super::record::{Phase, Record};
use super::source::Source;
use super::{csi, local, nfs};
use crate::agent::Agent;
use crate::volumes::{blocking, mounts};
use crate::{Error, Result};
use async_trait::async_trait;
use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::Pod;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// The kinds of external volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    Csi,
    HostPath,
    Local,
    Nfs,
}

impl Kind {
    /// Each kind with its field in the spec of a volume.
    pub const FIELDS: [(Kind, &str); 4] = [
        (Kind::Csi, "csi"),
        (Kind::HostPath, "hostPath"),
        (Kind::Local, "local"),
        (Kind::Nfs, "nfs"),
    ];

    pub fn plugin(self) -> &'static dyn Plugin {
        match self {
            Kind::Csi => &csi::Csi,
            Kind::HostPath => &local::HostPath,
            Kind::Local => &local::Local,
            Kind::Nfs => &nfs::Nfs,
        }
    }
}

/// A volume that is being mounted or refreshed for a pod.
pub struct Job<'a> {
    pub agent: &'a Agent,
    pub pod: &'a Pod,
    pub source: Source,
    pub record: Record,
}

impl Job<'_> {
    pub fn root(&self) -> &Path {
        &self.agent.options.root_dir
    }

    pub fn target(&self) -> PathBuf {
        self.record.target(self.root())
    }
}

/// Who gives a mounted volume to the pod's `fsGroup`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ownership {
    SetByKubelet,
    Unchanged,
}

/// The step that grows a volume. It does nothing until it is awaited.
pub type Expansion = BoxFuture<'static, Result<()>>;

/// The operations on one kind of volume. All are idempotent, and those that change a volume never overlap.
#[async_trait]
pub trait Plugin: Sync {
    /// The directory or device that containers get.
    fn target(&self, root: &Path, record: &Record) -> PathBuf;

    /// Fails while the plugin cannot take calls for the volume.
    fn check(&self, _job: &Job<'_>) -> Result<()> {
        Ok(())
    }

    /// Prepares the volume on the node, for all of its pods.
    async fn stage(&self, _job: &Job<'_>) -> Result<()> {
        Ok(())
    }

    /// Makes the volume available at its target.
    async fn mount(&self, job: &Job<'_>) -> Result<Ownership>;

    /// Whether a `stage` or `mount` that failed with this error needs no undoing.
    fn had_no_effect(&self, _error: &Error) -> bool {
        false
    }

    /// Whether this error of the call that leads to `phase` shows that earlier calls with an open outcome failed too.
    fn settles_earlier_calls(&self, _root: &Path, _record: &Record, _phase: Phase, _error: &Error) -> bool {
        false
    }

    /// Whether the runtime gives the files at `target` the SELinux label of the container.
    fn is_relabelled(&self, _target: &Path) -> bool {
        false
    }

    /// Whether a mounted volume needs periodic calls of `refresh` and `expand`.
    fn needs_refresh(&self, _root: &Path, _record: &Record) -> bool {
        false
    }

    /// Renews what expires in a mounted volume.
    async fn refresh(&self, _job: &mut Job<'_>) -> Result<Ownership> {
        Ok(Ownership::Unchanged)
    }

    /// Grows a mounted volume if that is due, and notes the new size in the record.
    async fn expand(&self, _job: &mut Job<'_>) -> Result<()> {
        Ok(())
    }

    /// Returns the step that grows a mounted volume, or `None` if it cannot grow on a node.
    async fn prepare_expansion(&self, _job: &Job<'_>, _bytes: i64) -> Result<Option<Expansion>> {
        Ok(None)
    }

    /// Undoes `mount`. It removes no data.
    async fn unmount(&self, agent: &Agent, record: &Record) -> Result<()>;

    /// Undoes `stage` after the volume's last pod.
    async fn unstage(&self, _agent: &Agent, _record: &Record) -> Result<()> {
        Ok(())
    }

    /// Measures a mounted volume; `None` if its kind has no figures.
    fn figures(&self, agent: &Agent, record: &Record) -> BoxFuture<'static, Result<Option<Figures>>> {
        let (path, block) = (record.target(&agent.options.root_dir), record.block);
        Box::pin(blocking("measure", path, move |path| {
            figures::of_path(path, block).map(Some)
        }))
    }
}

/// Unmounts `path` and removes the empty mount point.
pub async fn unmount(path: PathBuf) -> Result<()> {
    blocking("unmount", path, mounts::unmount_and_remove).await
}
