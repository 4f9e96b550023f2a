//! A directory on disk, in memory or in huge pages: an emptyDir, or the place of a volume's files.
use super::{fs_group, make_dir, mounts};
use crate::pod::fields::Facts;
use crate::pod::{huge_pages, resources};
use crate::{Error, Result};
use k8s_openapi::api::core::v1::{EmptyDirVolumeSource, Pod};
use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;

/// Creates the volume unless it exists. Later changes of its mode and group are the pod's, and stay.
pub fn ensure(dir: &Path, source: &EmptyDirVolumeSource, pod: &Pod, facts: &Facts) -> Result<()> {
    let medium = source.medium.as_deref().unwrap_or_default();
    if dir.is_dir() && (medium.is_empty() || mounts::is_mounted(dir)) {
        return Ok(());
    }
    make_dir(dir, 0o777)?;
    match medium {
        "" => {}
        "Memory" => {
            let own = source.size_limit.as_ref().map_or(0, |q| resources::parse(q).value());
            let limits = [own, resources::pod_limits(pod).memory_bytes, facts.memory_bytes];
            mounts::tmpfs(dir, limits.into_iter().filter(|bytes| *bytes > 0).min())?;
        }
        _ if medium.split('-').next() == Some(huge_pages::MEDIUM) => {
            mounts::hugetlbfs(dir, huge_pages::page_bytes(pod, medium).map_err(Error::Config)?)?;
        }
        _ => return Err(Error::Config(format!("unknown storage medium {medium:?}"))),
    }
    let Some(group) = fs_group(pod) else { return Ok(()) };
    chown(dir, None, Some(group))
        .and_then(|()| fs::metadata(dir))
        .and_then(|found| fs::set_permissions(dir, fs::Permissions::from_mode(found.permissions().mode() | 0o2770)))
        .map_err(Error::io(format!("set the group of {}", dir.display())))
}
