//! Compares Keelson's own images with what they are built from. A power cut can leave their files empty, and containerd
//! never looks again.

use super::Built;
use crate::host::containerd::ctr;
use crate::state::data::delete;
use crate::state::layout::Layout;
use keelson_stdx::failure::{Context, Failure, Result};
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

/// Whether containerd has the image's manifest, configuration and layer whole. Damaged ones are removed, so that an import
/// writes them again.
pub(super) fn has_blobs(layout: &Layout, image: &Built, manifest_digest: &str) -> Result<bool> {
    let folder = layout
        .containerd_root()
        .join("io.containerd.content.v1.content/blobs/sha256");
    let mut is_whole = true;
    for digest in [manifest_digest, &image.config_digest, &image.layer_digest] {
        let path = folder.join(digest);
        let content = fs::read(&path).unwrap_or_default();
        // Comparing is cheaper than hashing.
        let mismatch = if content == image.layer {
            None
        } else {
            delete::Mismatch::find(&content, digest)
        };
        let Some(mismatch) = mismatch else {
            is_whole &= digest != manifest_digest || String::from_utf8_lossy(&content).contains(&image.config_digest);
            continue;
        };
        is_whole = false;
        // It fails for a blob that containerd does not know.
        let _ = ctr(layout, &["content", "remove", &format!("sha256:{digest}")]);
        delete::damaged_blob(&mismatch, &path)?;
    }
    Ok(is_whole)
}

/// The folder into which containerd has unpacked the image's only layer.
fn unpacked(layout: &Layout, image: &Built) -> Result<PathBuf> {
    let (view, layer) = (
        format!("keelson-{}", rand::random::<u64>()),
        format!("sha256:{}", image.layer_digest),
    );
    let mounts = ctr(layout, &["snapshots", "view", "--mounts", &view, &layer])?;
    // Nothing refers to the view, so containerd may have collected it already.
    let _ = ctr(layout, &["snapshots", "remove", &view]);
    let mounts: serde_json::Value = serde_json::from_str(&mounts).context(|| "read the mounts of a layer")?;
    let source = mounts[0]["Source"]
        .as_str()
        .map(PathBuf::from)
        .filter(|path| path.is_absolute());
    source.ok_or_else(|| Failure::new(format!("containerd does not say where {layer} is")))
}

/// Writes the files of the unpacked layer again that differ. Returns whether there were any.
pub(super) fn restore_files(layout: &Layout, image: &Built) -> Result<bool> {
    // The layers of other snapshotters are no plain directories.
    if crate::host::containerd::database::snapshotter(layout).is_none() {
        return Ok(false);
    }
    let folder = unpacked(layout, image)?;
    let restore = || -> std::io::Result<bool> {
        if is_same(&image.layer, &folder)? {
            return Ok(false);
        }
        tracing::warn!(image = image.tag, "repairing damaged files of an image");
        let mut archive = tar::Archive::new(&image.layer[..]);
        archive.set_preserve_permissions(true);
        archive.unpack(&folder).map(|()| true)
    };
    restore().context(|| format!("repair {} in {}", image.tag, folder.display()))
}

fn is_same(layer: &[u8], folder: &Path) -> std::io::Result<bool> {
    for entry in tar::Archive::new(layer).entries()? {
        let mut entry = entry?;
        let path = folder.join(entry.path()?);
        let mut content = Vec::new();
        entry.read_to_end(&mut content)?;
        let is_same = match entry.link_name()? {
            Some(target) => fs::read_link(&path).is_ok_and(|found| found == target),
            None if entry.header().entry_type().is_dir() => path.is_dir(),
            None => fs::read(&path).is_ok_and(|found| found == content),
        };
        if !is_same {
            return Ok(false);
        }
    }
    Ok(true)
}
