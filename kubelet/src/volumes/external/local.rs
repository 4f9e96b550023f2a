//! PersistentVolumes on the node itself: `local` directories and disks, and `hostPath`.
use super::plugin::{self, Expansion, Job, Ownership, Plugin};
use super::record::{Phase, Record};
use super::{expand, programs};
use crate::agent::Agent;
use crate::volumes::{blocking, fs_group, host_path, make_dir, mounts, volume_dir};
use crate::{Error, Result};
use async_trait::async_trait;
use k8s_openapi::api::core::v1::HostPathVolumeSource;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

const FS_TYPE_DEFAULT: &str = "ext4";

/// A directory is bound for each pod. A disk is mounted once and then bound, or handed over as a block device.
pub struct Local;

fn disk_mount(root: &Path, record: &Record) -> PathBuf {
    root.join("plugins/kubernetes.io/local-volume/mounts")
        .join(&record.name)
}

/// Fails if the path is neither a disk nor a directory.
pub async fn is_disk(record: &Record) -> Result<bool> {
    let path = &record.handle;
    match tokio::fs::metadata(path).await {
        Ok(m) if m.file_type().is_block_device() => Ok(true),
        Ok(_) if record.block => Err(Error::Config(format!("path {path:?} is not a block device"))),
        Ok(m) if m.is_dir() => Ok(false),
        Ok(_) => Err(Error::Config("only directory and block device are supported".into())),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => {
            Err(Error::Config(format!("path {path:?} does not exist")))
        }
        Err(e) => Err(Error::io(format!("read {path}"))(e)),
    }
}

#[async_trait]
impl Plugin for Local {
    fn target(&self, root: &Path, record: &Record) -> PathBuf {
        match record.block {
            true => PathBuf::from(&record.handle),
            false => volume_dir(root, &record.pod_uid, "local-volume", &record.name),
        }
    }

    fn is_relabelled(&self, _target: &Path) -> bool {
        true
    }

    async fn stage(&self, job: &Job<'_>) -> Result<()> {
        let (record, staged) = (&job.record, disk_mount(job.root(), &job.record));
        if !is_disk(record).await? || record.block || mounts::is_mounted(&staged) {
            return Ok(());
        }
        let fs_type = job.source.fields["fsType"]
            .as_str()
            .filter(|t| !t.is_empty())
            .unwrap_or(FS_TYPE_DEFAULT);
        programs::format_if_blank(&record.handle, fs_type, record.read_only).await?;
        // The next pod may want to write, so only the bind mount is read-only.
        programs::mount(fs_type, &record.handle, &staged, &job.source.mount_options()).await
    }

    async fn mount(&self, job: &Job<'_>) -> Result<Ownership> {
        let (record, target) = (&job.record, job.target());
        if record.block {
            return Ok(Ownership::Unchanged);
        }
        // Several PersistentVolumes may name one directory, to share it between namespaces.
        let is_same = |r: &Record| r.kind == record.kind && Path::new(&r.handle) == Path::new(&record.handle);
        let users = job.agent.volumes.records(&|r| r.phase == Phase::Mounted && is_same(r));
        let source = match is_disk(record).await? {
            true => disk_mount(job.root(), record),
            false => PathBuf::from(&record.handle),
        };
        bind(&source, &target, programs::options(job)).await?;
        if users.is_empty() {
            return Ok(Ownership::SetByKubelet);
        }
        // A new group would lock out the pods that use the volume.
        let has = tokio::fs::metadata(&target)
            .await
            .map_err(Error::io("read the volume's group"))?
            .gid();
        if let Some(wanted) = fs_group(job.pod).filter(|g| *g != has) {
            let name = &record.name;
            let message = format!(
                "The requested fsGroup is {wanted}, but the volume {name} has GID {has}. The volume may not be shareable."
            );
            job.agent.warning(job.pod, None, "AlreadyMountedVolume", message);
        }
        Ok(Ownership::Unchanged)
    }

    fn needs_refresh(&self, root: &Path, record: &Record) -> bool {
        record.block || mounts::is_mounted(&disk_mount(root, record)) || mounts::is_mounted(Path::new(&record.handle))
    }

    async fn expand(&self, job: &mut Job<'_>) -> Result<()> {
        // A directory has no size of its own, unless a filesystem is mounted on it.
        if !self.needs_refresh(job.root(), &job.record) {
            return Ok(());
        }
        expand::run(job).await
    }

    async fn prepare_expansion(&self, job: &Job<'_>, _bytes: i64) -> Result<Option<Expansion>> {
        // Whoever has mounted a filesystem also grows it.
        if job.record.block || !is_disk(&job.record).await? {
            return Ok(Some(Box::pin(std::future::ready(Ok(())))));
        }
        let device = job.record.handle.clone();
        let mount_point = disk_mount(job.root(), &job.record);
        Ok(Some(Box::pin(async move {
            programs::grow_filesystem(&device, &mount_point).await
        })))
    }

    async fn unmount(&self, agent: &Agent, record: &Record) -> Result<()> {
        match record.block {
            true => Ok(()),
            false => plugin::unmount(record.target(&agent.options.root_dir)).await,
        }
    }

    async fn unstage(&self, agent: &Agent, record: &Record) -> Result<()> {
        plugin::unmount(disk_mount(&agent.options.root_dir, record)).await
    }
}

async fn bind(source: &Path, target: &Path, mut options: Vec<String>) -> Result<()> {
    // An interrupted attempt may have left a mount without its options.
    if mounts::is_mounted(target) {
        plugin::unmount(target.to_owned()).await?;
    }
    if !options.is_empty() {
        options.push("bind".into());
        return programs::mount("none", &source.to_string_lossy(), target, &options).await;
    }
    make_dir(target, 0o750)?;
    let target = target.to_owned();
    blocking("bind", source.to_owned(), move |source| {
        Ok(rustix::mount::mount_bind(source, &target)?)
    })
    .await
}

/// The runtime mounts the path itself.
pub struct HostPath;

#[async_trait]
impl Plugin for HostPath {
    fn target(&self, _root: &Path, record: &Record) -> PathBuf {
        PathBuf::from(&record.handle)
    }

    async fn mount(&self, job: &Job<'_>) -> Result<Ownership> {
        if !job.source.mount_options().is_empty() {
            return Err(Error::Config(
                "mount options are not supported for this volume type".into(),
            ));
        }
        host_path::check(HostPathVolumeSource {
            path: job.record.handle.clone(),
            type_: job.source.fields["type"].as_str().map(str::to_owned),
        })
        .await?;
        Ok(Ownership::Unchanged)
    }

    async fn unmount(&self, _agent: &Agent, _record: &Record) -> Result<()> {
        Ok(())
    }
}
