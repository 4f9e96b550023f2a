//! The local volumes in a backup: a tar archive that follows the snapshot.
//!
//! GNU tar writes and reads it. Pods change these directories meanwhile, and it copes with files that shrink or become
//! links. It also keeps holes, hard links and extended attributes.

use crate::state::data::{self, delete, store, volumes};
use crate::state::layout::{Layout, private_dir};
use keelson_stdx::failure::{Context, Failure, Result};
use serde::{Deserialize, Serialize};
use std::io::{self, Read};
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// tar's exit code if a file has changed or vanished while it was read.
const FILE_CHANGED: i32 = 1;

/// What the manifest says about the archive.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SavedVolumes {
    pub count: usize,
    /// The size of the snapshot, after which the archive begins.
    pub snapshot_bytes: u64,
}

fn tar(directory: &Path, action: &str) -> Command {
    let mut command = Command::new("tar");
    command
        .args([action, "--file=-", "--numeric-owner", "--xattrs", "--xattrs-include=*"])
        .current_dir(directory)
        .env_remove("TAR_OPTIONS");
    command
}

fn wait(mut child: Child, tolerated_code: i32) -> Result<()> {
    let status = child.wait().context(|| "wait for tar")?;
    if status.success() || status.code() == Some(tolerated_code) {
        return Ok(());
    }
    Err(Failure::new(format!(
        "copying the volumes with GNU tar has failed ({status}): see its message above"
    )))
}

/// Lets `consume` read an archive of the named volumes. Without any, it is empty.
pub fn archive(layout: &Layout, names: &[String], consume: impl FnOnce(&mut dyn Read) -> Result<()>) -> Result<()> {
    if names.is_empty() {
        return consume(&mut io::empty());
    }
    let mut child = tar(&layout.volumes(), "--create")
        .arg("--sparse")
        .args(names)
        .stdout(Stdio::piped())
        .spawn()
        .context(|| "run tar")?;
    let consumed = child.stdout.take().map_or(Ok(()), |mut output| consume(&mut output));
    consumed.and(wait(child, FILE_CHANGED))
}

/// Unpacks an archive, and returns the number of volumes that it has added. It replaces no volume that exists.
pub fn restore(layout: &Layout, archive: &mut dyn Read) -> Result<usize> {
    let staging = layout.volumes().join("restoring");
    delete::scratch(&staging)?;
    private_dir(&layout.volumes())?;
    private_dir(&staging)?;
    let restored = unpack(&staging, archive).and_then(|()| {
        let mut names = volumes::names(&staging).context(|| "list the restored volumes")?;
        names.retain(|name| !layout.volumes().join(name).exists());
        names
            .iter()
            .try_for_each(|name| store::rename(&staging.join(name), &layout.volumes().join(name)))
            .map(|()| names.len())
    });
    delete::scratch(&staging).and(restored)
}

fn unpack(directory: &Path, archive: &mut dyn Read) -> Result<()> {
    let mut child = tar(directory, "--extract")
        .stdin(Stdio::piped())
        .spawn()
        .context(|| "run tar")?;
    let copied = child
        .stdin
        .take()
        .map(|mut input| io::copy(archive, &mut input))
        .transpose();
    copied.context(|| "unpack the volumes").and(wait(child, 0))?;
    data::sync_disk(directory)
}
